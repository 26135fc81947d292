package repair

// A remote segment can end with records that an election has discarded. No repair reproduces it, because the replicas
// have truncated those records, and a new upload would claim them for this lineage. Its replacement has only the
// offsets before them. Lookups would prefer the longer segment, so that one loses its row at the same time.

import (
	"context"
	"errors"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
)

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
			return row, false, err
		}
	}
	row.End, row.Epochs = end, plan.SegmentLineage(row.Epochs, row.Base, end)
	return row, true, nil
}

// endsTheLog reports whether the leader's next record gets offset o, so that any later ones in a segment are discarded.
func endsTheLog(v *view.View, o tiers.Offset) bool { return v.WAL == nil && o == v.End }

// repairPrefix uploads part, the offsets that a damaged segment serves, in its place.
func (p *Pass) repairPrefix(ctx context.Context, v *view.View, part tiers.RemoteSegment) error {
	sources := []Source{Bucket(v, p.Cache)}
	// The rules of completeFromDisks apply, except that no checksum can prove a copy.
	if part.Base >= v.OutdatedEnd {
		sources = append(sources, Disk(v))
	}
	if !v.Compacted && (part.Generation == 0 || p.accept) {
		sources = append(sources, p.Replicas...)
	}
	r := absent(v, local.Range{From: part.Base, To: part.End}, sources...)
	r.lineage = part.Epochs
	found, err := r.salvage(ctx, nil)
	if err != nil || len(found.lost) > 0 && (!p.accept || v.WAL != nil && part.End > v.WALStart) {
		return err
	}
	return p.replace(ctx, v, part, r, found, "replaced the remote segment by one without its discarded records")
}
