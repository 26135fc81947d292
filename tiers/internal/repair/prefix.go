package repair

// A remote segment can end with records that an election has discarded. No repair reproduces it, because the replicas
// have truncated those records, and a new upload would claim them for this lineage. Its replacement has only the
// offsets before them. Lookups would prefer the longer segment, so that one loses its row at the same time.

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
)

var errHeld = errors.New("the damaged segment ends with discarded records, which a repair would delete: " +
	"first lift the topic's legal hold, or run `strandline topic resume-deletion`")

// servedPart returns row without its discarded end. ok is false if that end is not known yet, or must be kept.
func (p *Pass) servedPart(
	ctx context.Context, v *view.View, row tiers.RemoteSegment,
) (part tiers.RemoteSegment, ok bool, _ error) {
	_, end := remoteindex.SafeRange(row, v.Readable())
	if end == row.End {
		return row, true, nil
	}
	if remoteindex.Classify(row, v.Readable()) != remoteindex.Partial && !endsTheLog(v, end) {
		return row, false, nil
	}
	if p.Held && row.State == tiers.CopyFinished {
		if _, err := p.Cache.Bucket().Stat(ctx, remote.SegmentKey(row)); !errors.Is(err, remote.ErrNotFound) {
			return row, false, cmp.Or[error](err, tiers.E(tiers.Conflict, opVerify, v.Place, "%w", errHeld))
		}
	}
	row.End, row.Epochs = end, plan.SegmentLineage(row.Epochs, row.Base, end)
	return row, true, nil
}

// endsTheLog reports whether the leader's next record gets offset o, so that any later ones in a segment are discarded.
func endsTheLog(v *view.View, o tiers.Offset) bool { return v.WAL == nil && o == v.End }

// abortedWithin removes the transactions whose markers are outside of a range.
func abortedWithin(aborted []local.AbortedTxn, r local.Range) []local.AbortedTxn {
	return slices.DeleteFunc(aborted, func(a local.AbortedTxn) bool { return a.Last < r.From || a.Last >= r.To })
}
