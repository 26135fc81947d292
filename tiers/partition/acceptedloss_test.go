package partition

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

// lossList is a LossRecord of one partition.
type lossList struct{ all []AcceptedLoss }

func (l *lossList) AcceptedLosses(context.Context, Identity) ([]AcceptedLoss, error) {
	return l.all, nil
}

func (l *lossList) RecordLosses(_ context.Context, _ Identity, losses []AcceptedLoss) error {
	l.all = append(l.all, losses...)
	return nil
}

// followerWith adds a running replica outside the ISR that has d's batches at some offsets, and accepts any loss.
func (w *world) followerWith(d *driven, offsets ...tiers.Offset) {
	var batches [][]byte
	for _, o := range offsets {
		page, err := d.ReadDisk(w.t.Context(), local.Range{From: o, To: o + 1})
		if err != nil {
			w.t.Fatal(err)
		}
		batches = append(batches, slices.Clone(page.Records))
	}
	end := slices.Max(offsets) + 1
	read := func(ctx context.Context, _ tiers.NodeID, _ Identity, want local.Range) (page DiskPage, _ error) {
		if want.From < end {
			page.Segment.To = end
		}
		for _, b := range batches {
			if h, _ := batch.Parse(b); h.BaseOffset >= want.From && h.Next() <= want.To {
				page.Records = append(page.Records, b...)
			}
		}
		return page, ctx.Err()
	}
	w.id.Node, w.id.Leader = nodeA, nodeA
	w.id.Replicas, w.id.InSync = []tiers.NodeID{nodeA, nodeB}, []tiers.NodeID{nodeA}
	w.tweak = func(d *Deps) { d.ReadReplica, d.ReplicaEnd, d.Losses, d.AcceptLoss = read, end, new(lossList), true }
}

// editClosedLog changes a file of a partition whose process has stopped.
func (w *world) editClosedLog(name string, edit func([]byte) []byte) {
	w.t.Helper()
	b, err := fsys.ReadFile(w.fs, historyDir+name)
	if err == nil {
		err = fsys.WriteFileAtomic(w.fs, historyDir+name, edit(b), 0o600)
	}
	if err != nil {
		w.t.Fatal(err)
	}
}

func wantValues(t *testing.T, o *Owner, want string) {
	t.Helper()
	if got := fmt.Sprint(readAll(t, o, ReadUncommitted)); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestReplicaStaysClosedUntilItHasDroppedAnAcceptedLoss(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	d.must(one("0"), one("1"), one("2"))
	d.end()
	w.id.Leader, w.id.Replicas, w.id.InSync = w.id.Node, []tiers.NodeID{w.id.Node}, []tiers.NodeID{w.id.Node}
	loss := AcceptedLoss{Offsets: local.Range{From: 1, To: 2}, Epoch: w.id.Epoch}
	w.tweak = func(d *Deps) { d.Losses = &lossList{[]AcceptedLoss{loss}} }
	w.useFaults().Add(fsys.Fault{Name: firstLog + ".", Err: errDisk})
	if _, err := openState(t.Context(), w.id, w.config, w.deps(nil)); !strings.Contains(fmt.Sprint(err), "was accepted") {
		t.Fatalf("got %v", err)
	}
	d = w.drive()
	wantValues(t, d.Owner, "map[0:0 2:2]")
	d.end()
}

func TestAcceptingALostTailKeepsTheSegmentsAfterAnEarlierGap(t *testing.T) {
	w := copied(t)
	w.restart(w.lose)
	for id, row := range w.rows.byID {
		if row.Base == 0 {
			delete(w.rows.byID, id)
		}
	}
	w.tweak = func(d *Deps) { d.Acknowledged, d.AcceptLoss = 6, true }
	d := w.drive()
	if v := d.View(); v.LogStart != 2 || v.LogEnd != 6 {
		t.Errorf("%+v", v.Watermarks)
	}
	d.end()
}

// The follower has lost the abort marker too, but has the producer's next transaction.
func TestTransactionBeforeAGapIsNotCommittedByTheMarkerAfterIt(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	first, second := Transaction{ProducerID: 9, Serial: 1}, Transaction{ProducerID: 9, Serial: 2}
	calls := []*appendCall{
		batchCall(first, 0, "aborted"), markerCall(first, false), batchCall(second, 1, "kept"), markerCall(second, true),
	}
	for _, c := range calls {
		if err := d.together(c); err != nil {
			t.Fatal(err)
		}
	}
	w.followerWith(d, 0, 2, 3)
	d.end()
	w.restart(func() { w.editClosedLog(firstLog, func(b []byte) []byte { return b[:len(calls[0].data)] }) })
	d = w.drive()
	read := readAt(0)
	read.Isolation = ReadCommitted
	got, err := d.Read(t.Context(), read)
	if err != nil || len(got.Aborted) != 1 || got.Aborted[0].Last != 1 || got.View.LastStable != 4 {
		t.Errorf("aborted %+v in %+v: %v", got.Aborted, d.View().Watermarks, err)
	}
	d.end()
}

func TestAcceptingTheLossOfAMergedSegmentTakesWhatAFollowerHas(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	d.must(one("0"), one("1"))
	d.roll()
	d.runAll()
	w.followerWith(d, 1)
	d.dropLocal(2)
	d.end()
	w.restart(func() {
		for id, row := range w.rows.byID {
			row.Generation = 1
			w.rows.byID[id] = row
			if err := w.bucket.Delete(t.Context(), remote.SegmentKey(row), remote.MetaKey(row)); err != nil {
				t.Fatal(err)
			}
		}
	})
	o := w.open()
	defer w.close(o)
	if _, err := o.Verify(t.Context(), 0, false); err != nil {
		t.Fatal(err)
	}
	if err := o.AcceptLoss(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantValues(t, o, "map[1:1]")
}

// No checksum covers the epoch of a batch. Taken on trust, a lower one would hide the later epochs in the bucket.
func TestCorruptEpochOfTheFirstLocalBatchHidesNoEvictedRecord(t *testing.T) {
	w := copied(t)
	w.restart(func() {})
	d := w.drive()
	d.must(one("6"))
	d.roll()
	d.runAll()
	d.must(one("7"), one("8"))
	d.dropLocal(7)
	d.end()
	w.restart(func() {
		w.editClosedLog("00000000000000000007.log", func(b []byte) []byte { batch.Stamp(b, 7, 1); return b })
	})
	d = w.drive()
	got, err := d.Read(t.Context(), readAt(6))
	if err != nil || values(t, got.Records)[6] != "6" {
		t.Errorf("offset 6 cannot be read with the epochs %s: %v", d.View().Lineage, err)
	}
	d.end()
}
