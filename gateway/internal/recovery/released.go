package recovery

import (
	"context"
	"iter"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/wal"
)

// hasReleased reports whether an older bucket may have records in objects that the database has released since: in
// its WAL, in the sources of a rewritten segment, or in a segment that a later leader has uploaded again. The disks
// cannot replace a rewritten segment either, unless they have exactly the same rewrite.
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
	missing := map[tiers.PartitionID][]seal.Range{}
	err = control.ScanState(ctx, s.store, func(_ control.State, rows iter.Seq2[tiers.RemoteSegment, error]) error {
		for row, err := range rows {
			if err != nil {
				return err
			}
			r := released[row.Partition]
			live := row.State == tiers.CopyFinished && row.Gen == partitions[row.Partition].Gen
			replaces := row.Generation > 0 || row.Base < r.End && r.From < row.End
			if live && present[row.ID] {
				delete(present, row.ID)
			} else if live {
				found = found || replaces
				missing[row.Partition] = extend(missing[row.Partition], seal.Range{From: row.Base, End: row.End})
			}
		}
		return nil
	})
	if err != nil || found || len(missing) == 0 || len(present) == 0 {
		return found, err
	}
	err = b.eachSegment(ctx, func(name remote.SegmentName, _ string) {
		begins := func(r seal.Range) bool { return r.From <= name.Base && name.Base < r.End }
		unlisted := name.Meta && present[name.ID] && name.Gen == partitions[name.Partition].Gen
		found = found || unlisted && slices.ContainsFunc(missing[name.Partition], begins)
	})
	return found, err
}
