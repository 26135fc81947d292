package repair

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func untiered(v *view.View) { v.Tiered = false }

// wantAborted requires the local log to know that offset 0 was aborted.
func (h *testHost) wantAborted(t *testing.T) {
	t.Helper()
	if got := checked(h.log.Snapshot().Aborted(0, 1)); len(got) != 1 {
		t.Errorf("the aborted transactions are %v", got)
	}
}

// Compaction can have removed a commit marker between the record and an abort marker.
func TestReplayPairsNoMarkerAcrossARemovedBatch(t *testing.T) {
	for name, c := range map[string]struct {
		later [][]byte
		want  []local.AbortedTxn
	}{
		"adjacent":       {[][]byte{marker(1, false)}, []local.AbortedTxn{{ProducerID: 7, Last: 1, LastStable: 2}}},
		"a missing one":  {later: [][]byte{marker(2, false)}},
		"an emptied one": {later: [][]byte{batch.Gap(1, 2, 1), marker(2, false)}},
	} {
		state := &replay{Producers: checked(local.LoadProducers("", nil, time.Time{})), decoder: batch.NewDecoder(0)}
		for _, b := range slices.Insert(c.later, 0, data(0, 7, "v")) {
			must(state.add(b))
		}
		if !slices.Equal(state.aborted, c.want) {
			t.Errorf("%s: got %v, want %v", name, state.aborted, c.want)
		}
	}
}

func TestRepairIndexesAnActiveSegmentThatGrows(t *testing.T) {
	h, replica := newHost(t, 1, marker(1, false)), newHost(t, 0, data(0, 7, "aborted"), nil).disk()
	h.tune = untiered
	must(h.restoreFrom(t.Context(), func(ctx context.Context, want local.Range) (Page, error) {
		h.append(data(h.log.LogEnd(), noProducer, "traffic"))
		return replica(ctx, want)
	}))
	h.wantAborted(t)
}

func TestRepairIndexesASegmentThatBeginsWithinAnother(t *testing.T) {
	h := newHost(t, 2, data(2, noProducer, "b"), marker(3, false), nil)
	h.put(t.Context(), tiers.RemoteSegment{Base: 1, End: 3}, data(1, noProducer, "a"), data(2, noProducer, "b"))
	must(h.restoreFrom(t.Context(), newHost(t, 0, data(0, 7, "aborted"), nil).disk()))
	h.wantAborted(t)
}

// The replica has not been compared with its leader, but only its index can pair the record with the marker.
func TestRepairKeepsAnAbortThatItCannotDerive(t *testing.T) {
	h := newHost(t, 3, data(3, noProducer, "later"))
	h.tune = untiered
	replica := newHost(t, 0, data(0, 7, "aborted"), batch.Gap(1, 2, 1), marker(2, false), nil).disk()
	must(h.restoreFrom(t.Context(), func(ctx context.Context, want local.Range) (Page, error) {
		page, err := replica(ctx, want)
		page.ForgottenBelow = 3
		return page, err
	}))
	h.wantAborted(t)
}

func TestRepairAwaitsATransactionThatTheLogDoesNotKnow(t *testing.T) {
	h, replica := newHost(t, 1, data(1, noProducer, "later")), newHost(t, 0, data(0, 7, "open"), nil).disk()
	h.tune = untiered
	if err := h.restoreFrom(t.Context(), replica); tiers.KindOf(err) != tiers.Conflict || h.log.LocalLogStart() != 1 {
		t.Fatalf("the log starts at offset %d: %v", h.log.LocalLogStart(), err)
	}
	h.append(marker(2, false))
	must(h.restoreFrom(t.Context(), replica))
	h.wantAborted(t)
}

// The local segment has missed the rewrite of the remote one, which has the marker.
func TestRepairIndexesARewrittenSegmentWithoutItsErasedRecords(t *testing.T) {
	h := newHost(t, 1, marker(1, false), data(2, noProducer, "erased"), data(3, noProducer, "kept"), nil)
	h.put(t.Context(), tiers.RemoteSegment{Base: 1, End: 4, Generation: 1},
		marker(1, false), data(3, noProducer, "kept"))
	h.tune = func(v *view.View) { v.Compacted, v.OutdatedEnd = true, 4 }
	must(h.restoreFrom(t.Context(), newHost(t, 0, data(0, 7, "aborted"), nil).disk()))
	row, _ := h.index.ByEpochOffset(1, 1)
	if !row.HasAborted || bytes.Contains(h.uploaded[1], []byte("erased")) {
		t.Errorf("the segment %+v has %q", row, h.uploaded[1])
	}
}

func TestRepairReadsACompactedSegmentOnce(t *testing.T) {
	const gaps = 200
	h, batches := newHost(t, 2*gaps+2), [][]byte{marker(1, true)}
	for i := range tiers.Offset(gaps) {
		batches = append(batches, data(2*i+3, noProducer, strings.Repeat("v", 1000)))
	}
	h.put(t.Context(), tiers.RemoteSegment{Base: 1, End: 2*gaps + 2, Generation: 1}, batches...)
	h.tune = func(v *view.View) { v.Compacted = true }
	must(h.restoreFrom(t.Context(), newHost(t, 0, data(0, 7, "committed"), nil).disk()))
	if reads := len(h.bucket.Calls(memory.OpRead, "")); reads > 10 || h.uploaded[0] == nil {
		t.Errorf("%d reads have restored %q", reads, h.uploaded[0])
	}
}

func TestRepairOfADiskWithoutTransactionsNeedsNoBucket(t *testing.T) {
	h := newHost(t, 2, data(2, noProducer, "c"))
	h.put(t.Context(), tiers.RemoteSegment{End: 1}, data(0, noProducer, "a"))
	h.tune = func(v *view.View) { v.Leads = false }
	h.bucket.Add(memory.Fault{Sticky: true})
	err := h.restoreFrom(t.Context(), newHost(t, 1, data(1, noProducer, "b"), nil).disk())
	if err != nil || h.log.LocalLogStart() != 1 {
		t.Errorf("the log starts at offset %d: %v", h.log.LocalLogStart(), err)
	}
}
