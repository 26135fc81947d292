package stale

import (
	"context"
	"iter"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/wal"
)

// ProgressOf returns how far the writes of a database and its bucket have come.
func ProgressOf(ctx context.Context, b remote.Bucket, s control.Store) (p compare.Progress, _ error) {
	err := control.ScanState(ctx, s, func(st control.State, _ iter.Seq2[tiers.RemoteSegment, error]) error {
		p.Snapshots = st.Snapshots
		return nil
	})
	if err != nil {
		return p, err
	}
	checkpoint, entries, err := readWAL(ctx, s)
	if err != nil {
		return p, err
	}
	if p.Commits, err = wal.LastStored(checkpoint, entries); err == nil && p.Commits == 0 { // as after a rebuild
		p.Commits, _, err = wal.LastPublished(ctx, b)
	}
	return p, err
}
