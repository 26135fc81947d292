package partition

// Record-level reads and appends, for callers without a Kafka client.

import (
	"context"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

type (
	// Record is a record with its offset. A nil key or value is null.
	Record = batch.Record
	// RecordHeader is a header of a record.
	RecordHeader = batch.RecordHeader
)

// Draft holds validated records that have not been appended yet.
type Draft struct {
	owner   *Owner
	batches []draftBatch
}

type draftBatch struct {
	data  []byte
	count int
}

// maxRecordOverhead and maxHeaderOverhead are upper bounds on the encoding overhead of a record and
// of a record header.
const (
	maxRecordOverhead = 40
	maxHeaderOverhead = 10
)

// Draft encodes records, in order, into as few batches as max.message.bytes allows, and validates
// them as Append does. It ignores the records' offsets.
func (o *Owner) Draft(rs []Record) (Draft, error) {
	if err := o.checkOpen("append"); err != nil && !o.holdsAppends() {
		return Draft{}, err
	}
	d, c := Draft{owner: o}, *o.config.Load()
	for len(rs) > 0 {
		n := fitting(rs, c.draftBytes())
		some := slices.Clone(rs[:n])
		for i := range some {
			some[i].Offset = tiers.Offset(i)
		}
		rs = rs[n:]
		b, err := batch.Builder{ProducerID: -1}.Build(some)
		if err != nil {
			return Draft{}, tiers.E(tiers.Other, "append", o.place, "%w", err)
		}
		if err := checkDraft(b, c, o.deps.Now(), o.place); err != nil {
			return Draft{}, err
		}
		d.batches = append(d.batches, draftBatch{b, n})
	}
	return d, nil
}

// fitting returns how many records fit into a batch of at most limit bytes, but at least one.
func fitting(rs []Record, limit int64) int {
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

// Append writes the draft and returns each record's offset once all in-sync replicas have it. After
// an error, it returns the offsets of the written prefix. The other records were not written,
// unless the error is TimedOut or ReplicasTimedOut. A Draft can be appended only once.
func (d Draft) Append(ctx context.Context) ([]tiers.Offset, error) {
	var offsets []tiers.Offset
	for _, b := range d.batches {
		res, err := d.owner.Append(ctx, AppendRequest{Batch: b.data, AllowZstd: true, All: true})
		if err != nil {
			return offsets, err
		}
		for i := range b.count {
			offsets = append(offsets, res.Base+tiers.Offset(i))
		}
	}
	return offsets, nil
}
