// Package produce validates and builds the batches that are appended to a partition. It has every
// check that needs no partition state, and runs on the producer's goroutine.
package produce

import (
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
)

// Rules holds the topic settings that a batch must satisfy. See partition.Config.
type Rules struct {
	Place                                 string // names the partition in errors
	MaxMessageBytes, MaxDecompressedBytes int64
	TimestampBefore, TimestampAfter       time.Duration
	LogAppendTime, Keyed                  bool
	Compression                           batch.Compression
	Transactional                         bool // the coordinator will end the batch's transaction
}

// Check validates the batch *b, replaces it with the batch to store, and returns that batch's header.
func (c Rules) Check(ctx context.Context, disk *local.Disk, b *[]byte, allowZstd bool, now time.Time) (batch.Header, error) {
	h, err := c.checkHeader(*b, allowZstd)
	if err != nil {
		return h, err
	}
	var d *batch.Decoder
	if h.Codec() == batch.None && c.Compression.Target(batch.None) == batch.None {
		d = batch.NewDecoder(0) // no codec state is needed, so there is no reason to wait
	} else {
		var done func()
		if d, done, err = disk.Inspector(ctx); err != nil {
			return h, tiers.E(tiers.TimedOut, "append", c.Place, "the batch was not written: %w", err)
		}
		defer done()
	}
	*b, err = d.Validate(*b, batch.Validation{
		Rules: c.recordRules(now), Compression: c.Compression, MaxBytes: c.MaxMessageBytes, MaxDecompressed: c.MaxDecompressedBytes,
	})
	if err != nil {
		return h, tiers.E(tiers.Other, "append", c.Place, "%w", err)
	}
	return batch.Parse(*b)
}

// checkDraft validates an uncompressed batch that this node built. Append compresses it.
func (c Rules) checkDraft(b []byte, now time.Time) error {
	if _, err := c.checkHeader(b, false); err != nil {
		return err
	}
	if _, err := batch.NewDecoder(0).Validate(b, batch.Validation{Rules: c.recordRules(now)}); err != nil {
		return tiers.E(tiers.Other, "append", c.Place, "%w", err)
	}
	return nil
}

// draftBytes is the size up to which a draft fills a batch. It leaves space for the framing
// that the topic's codec adds to incompressible records.
func (c Rules) draftBytes() int64 {
	if c.Compression.Target(batch.None) == batch.None {
		return c.MaxMessageBytes
	}
	return c.MaxMessageBytes - c.MaxMessageBytes/64 - 64
}

// checkHeader validates the batch header in Kafka's order: first the batch itself, then its codec
// and attributes.
func (c Rules) checkHeader(b []byte, allowZstd bool) (batch.Header, error) {
	h, err := batch.Check(b, batch.Limits{MaxBytes: c.MaxMessageBytes})
	if err != nil {
		return h, tiers.E(tiers.Other, "append", c.Place, "%w", err)
	}
	switch {
	case h.Codec() == batch.Zstd && !allowZstd:
		return h, tiers.E(tiers.UnsupportedCompression, "append", c.Place, "zstd compression requires Produce version 7 or later (KIP-110)")
	case h.Transactional() && !c.Transactional:
		return h, tiers.E(tiers.InvalidRequest, "append", c.Place, "a transactional batch needs a transactional ID")
	case h.LogAppendTime():
		return h, tiers.E(tiers.InvalidTimestamp, "append", c.Place, "producers may not set the LogAppendTime timestamp type: set message.timestamp.type on the topic")
	}
	return h, nil
}

// recordRules returns the topic's constraints on each record.
func (c Rules) recordRules(now time.Time) batch.Rules {
	rules := batch.Rules{Keys: c.Keyed}
	if c.TimestampBefore > 0 && !c.LogAppendTime {
		rules.Oldest = now.Add(-c.TimestampBefore).UnixMilli()
	}
	if c.TimestampAfter > 0 && !c.LogAppendTime {
		rules.Newest = now.Add(c.TimestampAfter).UnixMilli()
	}
	return rules
}

// Built is a batch and its number of records.
type Built struct {
	Data  []byte
	Count int
}

// maxRecordOverhead and maxHeaderOverhead are upper bounds on the encoding overhead of a record and
// of a record header.
const (
	maxRecordOverhead = 40
	maxHeaderOverhead = 10
)

// fitting returns how many records fit into a batch of at most limit bytes, but at least one.
func fitting(rs []batch.Record, limit int64) int {
	size := int64(batch.HeaderSize)
	for i, r := range rs {
		size += int64(maxRecordOverhead + len(r.Key) + len(r.Value))
		for _, h := range r.Headers {
			size += int64(maxHeaderOverhead + len(h.Key) + len(h.Value))
		}
		if size > limit && i > 0 {
			return i
		}
	}
	return len(rs)
}

// Build encodes records, in order, into as few valid batches as the size limit allows.
func (c Rules) Build(rs []batch.Record, now time.Time) (out []Built, _ error) {
	for len(rs) > 0 {
		n := fitting(rs, c.draftBytes())
		some := slices.Clone(rs[:n])
		for i := range some {
			some[i].Offset = tiers.Offset(i)
		}
		rs = rs[n:]
		b, err := batch.Builder{ProducerID: -1}.Build(some)
		if err != nil {
			return nil, tiers.E(tiers.Other, "append", c.Place, "%w", err)
		}
		if err := c.checkDraft(b, now); err != nil {
			return nil, err
		}
		out = append(out, Built{b, n})
	}
	return out, nil
}
