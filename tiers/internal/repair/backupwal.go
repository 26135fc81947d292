package repair

import (
	"cmp"
	"context"
	"io"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

func overlapsAny(ranges []local.Range, r local.Range) bool {
	return slices.ContainsFunc(ranges, func(d local.Range) bool { return d.From < r.To && r.From < d.To })
}

// restoreWAL lets the leader take the batches of damaged WAL objects from a stream, as it would from a replica.
// Compaction and erasure stop where the WAL starts, so neither has changed them.
func (p *Pass) restoreWAL(
	ctx context.Context, v *view.View, stream io.Reader, first *remote.SegmentMeta, removed Removals,
) error {
	offsets, damage := local.Range{From: first.Segment.Base, To: first.Segment.End}, givenUp(p.WALDamage())
	row := tiers.RemoteSegment{Base: offsets.From, End: offsets.To, Epochs: v.Lineage}
	var records []byte
	_, err := readSegments(stream, first, row, offsets, removed, func(h batch.Header, b []byte) error {
		r := local.Range{From: h.BaseOffset, To: h.Next()}
		if damage.covers(r) && batch.VerifyCRC(b) && !givenUp(removed.GivenUp).covers(r) {
			records = append(records, b...)
		}
		return nil
	})
	if err != nil {
		return tiers.E(tiers.InvalidRequest, opRestore, v.Place, "%w", err)
	}
	err = p.RepairWAL(ctx, func(_ context.Context, want local.Range) (Page, error) {
		rest := records
		for h, b := range (Page{Records: records}).batches {
			if h.Next() > want.From {
				return Page{Records: rest, Segment: offsets}, nil
			}
			rest = rest[len(b):]
		}
		return Page{}, nil
	})
	left := p.WALDamage()
	switch now := p.Latest(); {
	case err != nil || now.Err != nil:
		return cmp.Or(err, now.Err)
	case !overlapsAny(left, offsets):
		return nil
	case now.LocalLogEnd >= left[0].To:
		return tiers.E(tiers.Conflict, opRestore, v.Place, "the records are back on disk, but replace the damaged "+
			"objects only once the earlier offsets are repaired or given up; then run `strandline verify`")
	}
	return tiers.E(tiers.Conflict, opRestore, v.Place, "the write-ahead log is restored in order, and no copy has "+
		"offset %d; accepting that loss also gives up the later damaged offsets", max(left[0].From, p.Latest().LocalLogEnd))
}
