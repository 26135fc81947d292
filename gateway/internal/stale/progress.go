package stale

import (
	"context"
	"iter"
	"math"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/wal"
)

// ProgressOf returns how far the writes of a database and its bucket have come. clean means that a single node has
// stopped cleanly: any later upload follows a new snapshot, so the rows need not be read.
func ProgressOf(ctx context.Context, b remote.Bucket, s control.Store, clean bool) (p compare.Progress, _ error) {
	err := control.ScanState(ctx, s, func(st control.State, rows iter.Seq2[tiers.RemoteSegment, error]) error {
		p.Snapshots, p.Revision = st.Snapshots, int64(st.Rev)
		if clean {
			p.Uploaded = math.MaxInt64
			return nil
		}
		for row, err := range rows {
			if err != nil {
				return err
			}
			p.Uploaded = max(p.Uploaded, row.CreatedAt.UnixMilli())
		}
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
		p.Commits, err = wal.LastPublished(ctx, b)
	}
	return p, err
}
