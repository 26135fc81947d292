package recovery

import (
	"context"
	"iter"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/wal"
)

// hasReleased reports whether a bucket has records only in its WAL, while the database expects them in a segment.
func (s *Survey) hasReleased(ctx context.Context, b *surveyed) (found bool, _ error) {
	commits, err := wal.Recover(ctx, b)
	if err != nil {
		return false, unreachable(b.url, err)
	}
	partitions, released := partitionsOf(s.state), map[tiers.PartitionID]seal.Range{}
	for id, p := range partitions {
		published, _ := commits.Bounds(id, p.Gen)
		r := seal.Range{From: max(published.From, p.LogStart), End: min(published.End, s.inWAL[id].From)}
		if r.From < r.End {
			released[id] = r
		}
	}
	if len(released) == 0 {
		return false, nil
	}
	present, err := b.segments(ctx)
	if err != nil {
		return false, err
	}
	err = control.ScanState(ctx, s.store, func(_ control.State, rows iter.Seq2[tiers.RemoteSegment, error]) error {
		for row, err := range rows {
			if err != nil {
				return err
			}
			r := released[row.Partition]
			live := row.State == tiers.CopyFinished && row.Gen == partitions[row.Partition].Gen
			found = found || live && row.Base < r.End && r.From < row.End && !present[row.ID]
		}
		return nil
	})
	return found, err
}
