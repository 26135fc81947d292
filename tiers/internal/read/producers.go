package read

import (
	"context"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/opentxn"
)

// ProducersAfter returns the producer snapshot at the end of a piece, for a segment that replaces it.
func (rd *Reader) ProducersAfter(ctx context.Context, p remoteindex.Piece) ([]byte, error) {
	s, err := rd.OpenSegment(ctx, p.Segment)
	if err != nil {
		return nil, err
	}
	v := rd.Latest()
	if v.Err != nil {
		return nil, v.Err
	}
	if p.End < p.Segment.End {
		return rd.openTxns(v).SnapshotAt(ctx, p.End)
	}
	return rd.openTxns(v).Recorded(p.Segment, s.meta.Producers), nil
}

// AbortedLater returns the aborted transactions that have records in a piece of s, and no marker in that segment. known
// is false if damage or a hole hides the outcome of one.
func (rd *Reader) AbortedLater(
	ctx context.Context, p remoteindex.Piece, s Segment,
) (_ []local.AbortedTxn, known bool, _ error) {
	v, drop := rd.Latest.Pin()
	defer drop()
	if v.Files == nil {
		return nil, false, v.Err
	}
	log := rd.openTxns(v)
	log.Removing = true // a merge drops the snapshot of s
	aborts, err := log.Aborts(ctx, namedBy(v, p, s.meta.Producers), p.End)
	if fault.InObject(err) {
		return nil, false, nil
	}
	return aborts, true, err
}

// openTxns returns the Log of v, whose Scan needs v to be pinned.
func (rd *Reader) openTxns(v *view.View) opentxn.Log {
	log := opentxn.Cached(rd.Cache, v.Index, v.Whole())
	log.Sealed, log.Scans, log.ScanEnd = v.Sealed, &rd.scans, v.HighWatermark
	// The leader would hold back the last stable offset for a transaction that it knows to be open.
	log.Abandoned = func(first, stop tiers.Offset) bool { return first < v.LastStable && stop >= v.HighWatermark }
	log.Scan = func(ctx context.Context, offsets local.Range, visit func(batch.Batch) error) error {
		return rd.scan(ctx, v, offsets, visit)
	}
	return log
}

// scan visits the committed batches that overlap some offsets. It fails at a hole.
func (rd *Reader) scan(ctx context.Context, v *view.View, offsets local.Range, visit func(batch.Batch) error) error {
	const pageBytes = 64 << 10
	for offsets.From < min(offsets.To, v.HighWatermark) {
		if offsets.From < v.LocalReadStart() && !v.Uploaded(offsets.From, offsets.From+1) {
			return tiers.E(tiers.StorageFailed, "read", rd.Place, "the outcome of a transaction is unknown, because the "+
				"records from offset %d on are missing: see `strandline status`", offsets.From)
		}
		res, err := rd.readTiers(ctx, v, Request{From: offsets.From, MaxBytes: pageBytes, MinOne: true}, v.HighWatermark)
		if err != nil || len(res.Records) == 0 {
			return err
		}
		for b, err := range batch.Split(res.Records) {
			if err != nil || b.BaseOffset >= offsets.To {
				return err
			}
			if err := visit(b); err != nil {
				return err
			}
			offsets.From = b.Next()
		}
	}
	return nil
}
