package repair

import (
	"context"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
)

// FuzzPage checks that a repair covers each offset once with a valid batch, whatever a replica sends.
func FuzzPage(f *testing.F) {
	f.Add(slices.Concat(batch.Gap(0, 2, 1), batch.Gap(2, 9, 1)), int64(9))
	f.Add(slices.Concat(batch.Gap(3, 4, 1), batch.Gap(4, 12, 1)), int64(2))
	f.Add(batch.Gap(0, 9, 1)[:40], int64(-1))
	f.Fuzz(func(t *testing.T, records []byte, segmentEnd int64) {
		v := &view.View{Lineage: tiers.Lineage{{Epoch: 1}}}
		r := absent(v, local.Range{To: 9}, func(context.Context, local.Range) (Page, error) {
			return Page{Records: slices.Clone(records), Segment: local.Range{To: tiers.Offset(segmentEnd)}}, nil
		})
		var next tiers.Offset
		_, err := r.salvage(t.Context(), func(b []byte) error {
			h, err := batch.Parse(b)
			if h.BaseOffset != next || !batch.VerifyCRC(b) {
				t.Fatalf("at offset %d: %+v", next, h)
			}
			next = h.Next()
			return err
		})
		if err != nil || next != 9 {
			t.Errorf("the output ends at %d: %v", next, err)
		}
	})
}
