package repair

import (
	"bytes"
	"context"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
)

// The replica has the records before the loss, but sends no producer snapshot.
func TestAcceptedLossAbortsAnOpenTransactionWithoutASnapshot(t *testing.T) {
	disk := newHost(t, 0, data(0, 7, "committed"), marker(1, true), data(2, 7, "undecided"), nil).disk()
	replica := func(ctx context.Context, want local.Range) (Page, error) {
		page, err := disk(ctx, want)
		page.Producers = nil
		return page, err
	}
	p, v := &Pass{Replicas: []Source{replica}}, newHost(t, 5).view()
	r := absent(v, local.Range{To: 5}, replica)
	checked(p.restoreAborts(t.Context(), v, tiers.RemoteSegment{End: 5}, &r, checked(r.salvage(t.Context(), nil))))
	if want := []local.AbortedTxn{{ProducerID: 7, First: 2, Last: 3}}; !slices.Equal(r.aborted, want) {
		t.Errorf("the aborted transactions are %v, want %v", r.aborted, want)
	}
}

// lossBesideOpenTransactions returns the records of a lost segment [from,5). The replica lacks its last offset, before
// which three transactions are open.
func lossBesideOpenTransactions(t *testing.T, from tiers.Offset) (segmentRecords, salvaged, error) {
	t.Helper()
	replica := newHost(t, 0, data(0, 7, "a"), data(1, 8, "b"), data(2, noProducer, "c"), data(3, 9, "d")).disk()
	p, v := &Pass{Replicas: []Source{replica}}, newHost(t, 5).view()
	r := absent(v, local.Range{From: from, To: 5}, replica)
	row := tiers.RemoteSegment{Base: from, End: 5}
	found, err := p.restoreAborts(t.Context(), v, row, &r, checked(r.salvage(t.Context(), nil)))
	return r, found, err
}

func TestAcceptedLossGivesUpTheTransactionsThatGetNoMarker(t *testing.T) {
	r, found, err := lossBesideOpenTransactions(t, 0)
	if want := []local.AbortedTxn{{ProducerID: 7, First: 0, Last: 4}}; err != nil || !slices.Equal(r.aborted, want) {
		t.Errorf("the aborted transactions are %v (%v), want %v", r.aborted, err, want)
	}
	want := []local.Range{{From: 1, To: 2}, {From: 3, To: 4}, {From: 4, To: 5}}
	if !slices.Equal(found.lost, want) {
		t.Errorf("the lost offsets are %v, want %v", found.lost, want)
	}
	var kept []tiers.Offset
	checked(r.salvage(t.Context(), func(b []byte) error {
		if h := checked(batch.Parse(b)); !h.IsGap() {
			kept = append(kept, h.BaseOffset)
		}
		return nil
	}))
	if want := []tiers.Offset{0, 2, 4}; !slices.Equal(kept, want) {
		t.Errorf("the segment keeps the offsets %v, want %v", kept, want)
	}
}

func TestAcceptedLossLeavesNoEarlierTransactionWithoutAMarker(t *testing.T) {
	if _, _, err := lossBesideOpenTransactions(t, 2); tiers.KindOf(err) != tiers.Conflict {
		t.Errorf("the error is %v, want a refusal", err)
	}
}

// No copy has the transaction index. The corrupt batch was the marker of the third transaction.
func TestAcceptedLossDerivesTheIndexFromTheIntactMarkers(t *testing.T) {
	content := slices.Concat(data(0, 7, "aborted"), marker(1, false), data(2, 7, "committed"), marker(3, true),
		data(4, 7, "undecided"), marker(5, false))
	content[len(content)-1] ^= 1
	p, v := new(Pass), newHost(t, 6).view()
	r := segmentRecords{
		ReaderAt: bytes.NewReader(content), size: int64(len(content)), offsets: local.Range{To: 6}, lineage: v.Lineage,
	}
	checked(p.restoreAborts(t.Context(), v, tiers.RemoteSegment{End: 6}, &r, checked(r.salvage(t.Context(), nil))))
	want := []local.AbortedTxn{{ProducerID: 7, First: 0, Last: 1, LastStable: 2}, {ProducerID: 7, First: 4, Last: 5}}
	if !r.indexed || !slices.Equal(r.aborted, want) {
		t.Errorf("the aborted transactions are %v, want %v", r.aborted, want)
	}
}
