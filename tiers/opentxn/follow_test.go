package opentxn

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

// followed is a log whose segment [0,2) leaves the transaction at offset 1 open. The next segment does not know that.
type followed struct {
	later   []batch.Batch
	visited []tiers.Offset
	budget  int // the batches that a scan visits before it times out
}

func (f *followed) log() Log {
	next := tiers.RemoteSegment{ID: tiers.SegmentID{1}, Base: 2, End: 2 + tiers.Offset(len(f.later))}
	return Log{
		Scans: new(Scans), Abandoned: func(_, _ tiers.Offset) bool { return true },
		Find: func(o tiers.Offset) (remoteindex.Piece, bool) {
			return remoteindex.Piece{Segment: next, From: o, End: next.End}, o < next.End
		},
		Meta: func(context.Context, tiers.RemoteSegment) (*remote.SegmentMeta, error) {
			return &remote.SegmentMeta{Segment: next, Producers: load(nil).Snapshot()}, nil
		},
		Scan: func(_ context.Context, offsets local.Range, visit func(batch.Batch) error) error {
			for i, b := range f.later[offsets.From-2:] {
				if f.budget > 0 && i == f.budget {
					return context.DeadlineExceeded
				}
				f.visited = append(f.visited, b.BaseOffset)
				if err := visit(b); err != nil {
					return err
				}
			}
			return nil
		},
	}
}

func (f *followed) add(b []byte, err error) *followed {
	if err != nil {
		panic(err)
	}
	batch.Stamp(b, 2+tiers.Offset(len(f.later)), 0)
	h, _ := batch.Parse(b)
	f.later = append(f.later, batch.Batch{Header: h, Bytes: b})
	return f
}

func (f *followed) record(producer int64, epoch int16) *followed {
	return f.add(batch.Builder{ProducerID: producer, ProducerEpoch: epoch, Transactional: true}.Build([]batch.Record{{}}))
}

func (f *followed) marker(producer int64, commit bool) *followed {
	return f.add(local.Marker{ProducerID: producer, Epoch: 1, Commit: commit}.Batch(time.Time{}))
}

// openAtOffset1 returns that first segment, as a rewrite would leave it.
func openAtOffset1() Named {
	h := new(followed).record(7, 0).later[0].Header
	h.BaseOffset = 1
	open := Unended{}
	open.Add(h)
	return Named{Segment: tiers.RemoteSegment{End: 2}, Served: 2, Snapshot: open.AddTo(load(nil).Snapshot())}
}

func TestTransactionWithoutAnOutcomeIsFollowedToItsMarker(t *testing.T) {
	for name, test := range map[string]struct {
		log  *followed
		last tiers.Offset // 0 if it is committed
	}{
		"aborted":             {new(followed).marker(8, true).record(7, 0).marker(7, false), 4},
		"committed":           {new(followed).marker(8, false).marker(7, true).marker(7, false), 0},
		"given up":            {new(followed).record(8, 0).add(batch.Gap(3, 4, 0), nil).marker(7, true), 2},
		"by a later producer": {new(followed).record(8, 0).record(7, 1).marker(7, true), 2},
		"without a marker":    {new(followed).record(8, 0).marker(8, true), 3},
	} {
		var want []local.AbortedTxn
		if test.last > 0 {
			want = []local.AbortedTxn{{ProducerID: 7, First: 1, Last: test.last}}
		}
		got, err := test.log.log().Aborts(t.Context(), openAtOffset1(), 2)
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %v (%v), want %v", name, got, err, want)
		}
	}
}

func TestSearchForAMarkerContinuesAfterATimeout(t *testing.T) {
	f := (&followed{budget: 2}).record(8, 0).record(8, 0).record(8, 0).marker(7, false)
	log := f.log()
	_, err := log.Aborts(t.Context(), openAtOffset1(), 2)
	if undecided, ok := errors.AsType[UndecidedError](err); !ok || undecided.From != 1 {
		t.Errorf("the first search returned %v", err)
	}
	for range 2 {
		got, err := log.Aborts(t.Context(), openAtOffset1(), 2)
		if len(got) != 1 || err != nil {
			t.Errorf("got %v (%v)", got, err)
		}
	}
	if want := []tiers.Offset{2, 3, 4, 5, 5}; !slices.Equal(f.visited, want) {
		t.Errorf("the searches have read the offsets %v, want %v", f.visited, want)
	}
}
