package repair

// A segment with an accepted loss has the offsets and the leader epochs of the original, so a replica that was
// stopped at the time cannot tell that its intact copy differs. The bucket therefore gets that segment as a rewrite,
// whose local copies every replica stops serving and evicts, as after a compaction or an erasure (CMP-K10).

import (
	"context"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/scanner"
)

// asRewrite returns row with the generation of a rewrite, and whether that has changed it. A rewrite must contain
// the other rewrites that it overlaps, because a rebuild retires them (CMP-K7).
func (p *Pass) asRewrite(v *view.View, row tiers.RemoteSegment) (_ tiers.RemoteSegment, changed bool) {
	if len(p.Replicas) == 0 || view.IsGap(row) { // view.Gaps recognizes those
		return row, false
	}
	for other := range v.Index.All() {
		if other.Generation > 0 && other.Base < row.End && row.Base < other.End {
			return row, false
		}
	}
	row.Generation = 1
	return row, true
}

// GaveUp notes offsets that were given up on disk or in the WAL, and reach the bucket in an ordinary upload.
func (p *Pass) GaveUp(lost ...local.Range) { p.givenUp = append(p.givenUp, lost...) }

// Unpublished returns the uploaded segments with such offsets that are no rewrites yet.
func (p *Pass) Unpublished() (rows []tiers.RemoteSegment) {
	v := p.Latest()
	for row := range v.Index.All() {
		overlaps := func(r local.Range) bool { return r.From < row.End && row.Base < r.To }
		if !slices.ContainsFunc(p.givenUp, overlaps) || !v.ServesRow(row) {
			continue
		}
		if _, changed := p.asRewrite(v, row); changed {
			rows = append(rows, row)
		}
	}
	return rows
}

// Publish uploads such a segment again, as a rewrite. No compaction may run meanwhile, because the copy could
// outrank its result.
func (p *Pass) Publish(ctx context.Context, row tiers.RemoteSegment) (err error) {
	v, drop := p.Latest.Pin()
	defer drop()
	if v.Err != nil {
		return v.Err
	}
	row, changed := p.asRewrite(v, row)
	if !changed || !v.ServesRow(row) {
		return nil
	}
	r := segmentRecords{
		ReaderAt: scanner.Open(ctx, p.Cache.Bucket(), row), size: row.Size,
		offsets: local.Range{From: row.Base, To: row.End}, lineage: v.Lineage, indexed: true,
	}
	if r.aborted, err = p.abortedIn(ctx, row); err != nil {
		return err
	}
	return p.replace(ctx, v, row, r, salvaged{}, "uploaded the segment as a rewrite, which outdates its local copies")
}
