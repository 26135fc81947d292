package control

import (
	"context"
	"slices"

	"github.com/strandline-io/strandline/tiers/remote"
)

// reportLateSnapshots adds to rep.Ignored the last snapshot of each generation that continued after the
// next one began. That happens for a moment when a running node is replaced, and without end when a copy
// is rebuilt while it still receives the original's objects. A generation inherits the revision and the
// snapshot count, so in a single history the first never falls and the second always rises. Modification
// times prove nothing, because a copy has its own.
func reportLateSnapshots(ctx context.Context, b remote.Bucket, names []snapshotName, rep *JournalReport) error {
	for i := 1; i < len(names); i++ {
		last, next := names[i-1], names[i]
		if last.generation == next.generation || last.generation >= rep.SnapshotGeneration {
			continue
		}
		var counts [2]int64 // 0 if the snapshot is corrupt or has no count
		for k, n := range []snapshotName{last, next} {
			st, _, _, err := readSnapshot(ctx, b, n, outlineOnly)
			if err != nil {
				return claimError("read journal", b, err)
			}
			counts[k] = st.Snapshots
		}
		if last.rev > next.rev || counts[1] > 0 && counts[0] >= counts[1] {
			rep.Ignored = append(rep.Ignored, last.key())
		}
	}
	return nil
}

// late reports whether a change was written by a node that had been replaced.
func (c changeName) late(gens []start) bool {
	return slices.ContainsFunc(gens, func(g start) bool { return g.generation > c.generation && c.rev > g.rev })
}
