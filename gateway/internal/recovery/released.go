package recovery

import (
	"context"
	"iter"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/wal"
)

// hasReleased reports whether an older bucket may have records in objects that the database has released since: in
// its WAL, or in the sources of a rewritten segment. The disks cannot replace such a segment either, unless they have
// exactly the same rewrite.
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
			replaces := row.Generation > 0 || row.Base < r.End && r.From < row.End
			found = found || live && replaces && !present[row.ID]
		}
		return nil
	})
	return found, err
}
