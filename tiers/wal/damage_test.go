package wal

import (
	"bytes"
	"testing"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

func TestOnlyThePartThatWasGivenUpIsSkipped(t *testing.T) {
	withRig(t, func(r *rig) {
		w := r.start()
		l := r.lead(w, switched(0))
		for i, p := range []*Pending{r.send(l, plain, "a"), r.send(l, plain, "b"), r.send(l, plain, "c")} {
			r.acked(p, tiers.Offset(100+10*i))
		}
		l = r.loseMachine(w).Attach(switched(0))
		r.must(r.bucket.Delete(r.Context(), r.bucket.Keys(dataPrefix)...))
		_, err := l.Verify(r.Context(), false)
		if err != nil || len(l.Damage()) != 1 {
			r.Fatalf("want one damaged range: %v, %v", l.Damage(), err)
		}
		l.GiveUpPart(l.Damage()[0], seal.Range{From: 110, End: 120})
		for _, from := range []tiers.Offset{100, 120} {
			_, err := l.Read(r.Context(), ReadRequest{From: from, End: 130, MinOne: true})
			r.wantKind(err, tiers.StorageFailed)
		}
		got, err := l.Read(r.Context(), ReadRequest{From: 110, End: 130, MinOne: true})
		if !bytes.Equal(got, batch.Gap(110, 120, switched(0).Seal.Epoch)) {
			r.Fatalf("want an empty batch for [110,120): %x, %v", got, err)
		}
	})
}
