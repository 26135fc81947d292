package partition

// Validation of produced batches: every check that needs no partition state.

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// check validates a batch against the topic's settings, on the caller's goroutine. It replaces
// r.Batch with the batch to store, and returns that batch's header.
func (o *Owner) check(ctx context.Context, r *AppendRequest, now time.Time) (batch.Header, error) {
	c := *o.config.Load()
	h, err := checkAppend(*r, c, o.place)
	if err != nil {
		return h, err
	}
	var d *batch.Decoder
	if h.Codec() == batch.None && c.Compression.Target(batch.None) == batch.None {
		d = batch.NewDecoder(0) // no codec state is needed, so there is no reason to wait
	} else {
		var done func()
		if d, done, err = o.deps.Disk.Inspector(ctx); err != nil {
			return h, tiers.E(tiers.TimedOut, "append", o.place, "the batch was not written: %w", err)
		}
		defer done()
	}
	r.Batch, err = d.Validate(r.Batch, batch.Validation{
		Rules: c.recordRules(now), Compression: c.Compression, MaxBytes: c.MaxMessageBytes, MaxDecompressed: c.MaxDecompressedBytes,
	})
	if err != nil {
		return h, tiers.E(tiers.Other, "append", o.place, "%w", err)
	}
	return batch.Parse(r.Batch)
}

// checkDraft validates an uncompressed batch that this node built. Append compresses it.
func checkDraft(b []byte, c Config, now time.Time, place string) error {
	if _, err := checkAppend(AppendRequest{Batch: b}, c, place); err != nil {
		return err
	}
	if _, err := batch.NewDecoder(0).Validate(b, batch.Validation{Rules: c.recordRules(now)}); err != nil {
		return tiers.E(tiers.Other, "append", place, "%w", err)
	}
	return nil
}

// draftBytes is the size up to which a draft fills a batch. It leaves space for the framing
// that the topic's codec adds to incompressible records.
func (c Config) draftBytes() int64 {
	if c.Compression.Target(batch.None) == batch.None {
		return c.MaxMessageBytes
	}
	return c.MaxMessageBytes - c.MaxMessageBytes/64 - 64
}

// checkAppend validates the batch header in Kafka's order: first the batch itself, then its codec
// and attributes.
func checkAppend(r AppendRequest, c Config, place string) (batch.Header, error) {
	h, err := batch.Check(r.Batch, batch.Limits{MaxBytes: c.MaxMessageBytes})
	if err != nil {
		return h, tiers.E(tiers.Other, "append", place, "%w", err)
	}
	switch {
	case h.Codec() == batch.Zstd && !r.AllowZstd:
		return h, tiers.E(tiers.UnsupportedCompression, "append", place, "zstd compression requires Produce version 7 or later (KIP-110)")
	case h.Transactional():
		// Without a transaction coordinator no marker would be written, and the last stable
		// offset and uploads would stall here.
		return h, tiers.E(tiers.InvalidRequest, "append", place, "transactional batches are not supported")
	case h.LogAppendTime():
		return h, tiers.E(tiers.InvalidTimestamp, "append", place, "producers may not set the LogAppendTime timestamp type: set message.timestamp.type on the topic")
	}
	return h, nil
}

// recordRules returns the topic's constraints on each record.
func (c Config) recordRules(now time.Time) batch.Rules {
	rules := batch.Rules{Keys: c.Keyed}
	if c.TimestampBefore > 0 && !c.LogAppendTime {
		rules.Oldest = now.Add(-c.TimestampBefore).UnixMilli()
	}
	if c.TimestampAfter > 0 && !c.LogAppendTime {
		rules.Newest = now.Add(c.TimestampAfter).UnixMilli()
	}
	return rules
}
