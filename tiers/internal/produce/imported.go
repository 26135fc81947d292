package produce

import (
	"context"
	"fmt"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
)

// CheckImported validates batches that were copied from another log, stamps them with the leader
// epoch, and returns the offsets that they cover. The topic's limits on sizes, timestamps and keys do
// not apply, because the other log has already accepted the records.
func CheckImported(
	ctx context.Context, disk *local.Disk, place string, batches []byte, epoch tiers.LeaderEpoch,
) (base, next tiers.Offset, err error) {
	const op = "import"
	d, done, err := disk.Inspector(ctx)
	if err != nil {
		return 0, 0, tiers.E(tiers.TimedOut, op, place, "nothing was written: %w", err)
	}
	defer done()
	base, next = tiers.NoOffset, tiers.NoOffset
	for b, err := range batch.Split(batches) {
		if err != nil {
			return 0, 0, tiers.E(tiers.InvalidRecord, op, place, "malformed batch: %v", err)
		}
		if base == tiers.NoOffset {
			base, next = b.BaseOffset, b.BaseOffset
		}
		if err := checkImported(d, b, next); err != nil {
			return 0, 0, tiers.E(tiers.InvalidRecord, op, place, "the batch at offset %d is invalid: %v",
				b.BaseOffset, err)
		}
		batch.Stamp(b.Bytes, b.BaseOffset, epoch)
		next = b.Next()
	}
	return base, next, nil
}

func checkImported(d *batch.Decoder, b batch.Batch, expected tiers.Offset) error {
	switch {
	case b.BaseOffset != expected:
		return fmt.Errorf("the previous batch ends at offset %d", expected)
	case b.Header != b.WithoutProducer():
		return fmt.Errorf("it belongs to producer %d or to a transaction", b.ProducerID)
	case b.Count == 0 && len(b.Bytes) > batch.HeaderSize:
		return fmt.Errorf("it has %d bytes but no records", len(b.Bytes))
	}
	last, ordered := tiers.NoOffset, true
	err := d.Timestamps(b.Bytes, func(offset tiers.Offset, _ int64) bool {
		last, ordered = offset, offset > last
		return ordered
	})
	if err == nil && !ordered {
		return fmt.Errorf("the record at offset %d is out of order", last)
	}
	return err
}
