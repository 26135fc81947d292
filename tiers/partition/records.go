package partition

// Record-level reads and appends, for callers without a Kafka client.

import (
	"context"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/produce"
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
	batches []produce.Built
}

// Draft encodes records, in order, into as few batches as max.message.bytes allows, and validates
// them as Append does. It ignores the records' offsets.
func (o *Owner) Draft(rs []Record) (Draft, error) {
	if err := o.checkOpen("append"); err != nil && !o.holdsAppends() {
		return Draft{}, err
	}
	batches, err := o.rules().Build(rs, o.deps.Now())
	if err != nil {
		return Draft{}, err
	}
	return Draft{o, batches}, nil
}

// Append writes the draft and returns each record's offset once all in-sync replicas have it. After
// an error, it returns the offsets of the written prefix. The other records were not written,
// unless the error is TimedOut or ReplicasTimedOut. A Draft can be appended only once.
func (d Draft) Append(ctx context.Context) ([]tiers.Offset, error) {
	var offsets []tiers.Offset
	for _, b := range d.batches {
		res, err := d.owner.Append(ctx, AppendRequest{Batch: b.Data, AllowZstd: true, All: true})
		if err != nil {
			return offsets, err
		}
		for i := range b.Count {
			offsets = append(offsets, res.Base+tiers.Offset(i))
		}
	}
	return offsets, nil
}
