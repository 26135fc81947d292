package trash

import (
	"context"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// storeNine stores a segment with the offsets 0 to 8, in three batches.
func storeNine(t *testing.T, b *Bin) tiers.RemoteSegment {
	t.Helper()
	epochs := tiers.Lineage{{}}
	w := &segmentWriter{bin: b, original: &remote.SegmentMeta{
		Segment: tiers.RemoteSegment{Gen: 1, Epochs: epochs}, Lineage: epochs,
	}}
	for base := tiers.Offset(0); base < 9; base += 3 {
		h, _ := batch.Parse(batch.Gap(base, base+3, 0))
		encoded, _ := w.rewriter.Rewrite(h, []batch.Record{{Offset: base}, {Offset: base + 1}, {Offset: base + 2}})
		w.pending = append(w.pending, encoded...)
	}
	if err := w.flush(t.Context(), 9); err != nil {
		t.Fatal(err)
	}
	return w.stored[0]
}

func TestRewriteKeepsExactlyTheOtherRemovedRecords(t *testing.T) {
	const withoutMeta = "without the metadata object"
	garbledOffset := memory.Fault{Ops: memory.OpRead, Key: ".log", Flip: true, FlipAt: 7}
	for name, c := range map[string]struct {
		limit, segments int
		faults          []memory.Fault
	}{
		"in one segment":           {rewriteBytes, 1, nil},
		"in several segments":      {1, 3, nil},
		"after a garbled download": {1, 3, []memory.Fault{garbledOffset}},
		withoutMeta:                {1, 3, nil},
	} {
		t.Run(name, func(t *testing.T) {
			bucket := memory.New()
			b := New(Options{Bucket: bucket})
			b.host.Checks.Claim = func(context.Context) error { return nil }
			original := storeNine(t, b)
			for _, f := range c.faults {
				bucket.Add(f)
			}
			others := 2 // the objects of the original
			if name == withoutMeta && bucket.Delete(t.Context(), remote.MetaKey(original)) == nil {
				others--
			}
			e := Erasure{RemoteSegment: original, keepBelow: 8}
			for _, at := range []int64{1, 3, 4, 5} {
				e.Drop.Add(at)
			}
			rewrites, err := b.rewrite(t.Context(), e, c.limit)
			if err != nil || len(rewrites) != c.segments || len(bucket.Keys("")) != others+2*c.segments {
				t.Fatalf("%+v in %q: %v", rewrites, bucket.Keys(""), err)
			}
			m := Manifest{Gen: 1, To: 9, Pieces: []Piece{pieceOf(original, 0, 9)}}
			m.replace(original.ID, rewrites)
			m, err = decodeManifest(m.Range, m.encode())
			if err != nil || len(m.Gaps()) > 0 || m.Pieces[c.segments] != pieceOf(original, 8, 9) {
				t.Fatalf("%+v: %v", m, err)
			}
			var got []tiers.Offset
			err = m.Log(bucket).Read(t.Context(), 0, 8, func(b batch.Batch, _ bool) error {
				return batch.NewDecoder(0).Records(b.Bytes, func(r batch.Record) bool {
					got = append(got, r.Offset)
					return true
				})
			})
			if err != nil || !slices.Equal(got, []tiers.Offset{0, 2, 6, 7}) {
				t.Errorf("the rewrite has the offsets %v: %v", got, err)
			}
		})
	}
}

func TestRewriteStoresNoSegmentBelowTheRemovedRecords(t *testing.T) {
	b := New(Options{Bucket: memory.New()})
	original := storeNine(t, b)
	e := Erasure{RemoteSegment: original, keepFrom: 6, keepBelow: 9}
	e.Drop.Add(1)
	e.Drop.Add(7)
	rewrites, err := b.rewrite(t.Context(), e, 1)
	// After an interruption, Objects finds the original through that base offset.
	if err != nil || len(rewrites) != 1 || rewrites[0].Base != original.Base {
		t.Fatalf("%+v: %v", rewrites, err)
	}
	var got []tiers.Offset
	err = b.Scan(t.Context(), Object{RemoteSegment: rewrites[0]}, func(next batch.Batch) error {
		return batch.NewDecoder(0).Records(next.Bytes, func(r batch.Record) bool {
			got = append(got, r.Offset)
			return true
		})
	})
	if err != nil || !slices.Equal(got, []tiers.Offset{6, 8}) {
		t.Errorf("the rewrite has the offsets %v: %v", got, err)
	}
}
