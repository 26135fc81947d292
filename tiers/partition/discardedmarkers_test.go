package partition

// Markers that the bucket has, or has recorded, and that a later leader's log lacks (R26).

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/local"
)

// writeTransaction appends one record and its marker.
func (d *driven) writeTransaction(txn Transaction, sequence int32, commit bool) {
	d.t.Helper()
	if err := d.together(batchCall(txn, sequence, "a"), markerCall(txn, commit)); err != nil {
		d.t.Fatal(err)
	}
}

func loadProducers(t *testing.T, snapshot []byte) *local.Producers {
	t.Helper()
	producers, err := local.LoadProducers("", snapshot, time.Time{})
	if err != nil {
		t.Fatal(err)
	}
	return producers
}

// discardAnAbort uploads [0,4), whose producer 9 aborts offset 1 with the marker at 3. A later leader replaces the
// offsets from 2 on by its own marker and a committed transaction of that producer, and uploads those.
func discardAnAbort(t *testing.T) *driven {
	t.Helper()
	w, first := newWorld(t), Transaction{ProducerID: 9, Serial: 1}
	d := w.drive()
	d.fill(1)
	d.together(batchCall(first, 0, "aborted"))
	d.writeTransaction(first, 1, false)
	d.roll()
	d.runAll()
	w.id.Epoch, w.rows.epoch = 2, 2
	d.replaceTail(2, 0)
	d.end()
	w.restart(func() {})
	d = w.drive()
	d.roll()
	d.together(markerCall(first, false))
	d.writeTransaction(Transaction{ProducerID: 9, Serial: 2}, 1, true)
	d.roll()
	d.runAll()
	d.dropLocal(5)
	return d
}

// Compaction removes the records of these transactions.
func TestDiscardedAbortCoversNoLaterTransaction(t *testing.T) {
	d := discardAnAbort(t)
	got, err := d.reader.Aborted(t.Context(), d.latest(), 0, 5)
	want := []local.AbortedTxn{{ProducerID: 9, First: 1, Last: 2, LastStable: 3}}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("the aborted transactions are %+v (%v), want %+v", got, err, want)
	}
	d.end()
}

// A rewrite of the served part gets this snapshot.
func TestProducersBeforeADiscardedEnd(t *testing.T) {
	d := discardAnAbort(t)
	v := d.latest()
	piece, _ := v.Index.Find(0, v.Whole())
	snapshot, err := d.reader.ProducersAfter(t.Context(), piece)
	if open := loadProducers(t, snapshot).Undecided(); err != nil || len(open) != 1 || open[0].OpenFrom != 1 {
		t.Errorf("after %+v, the open transactions are %+v (%v), want one from offset 1", piece, open, err)
	}
	d.end()
}

// The new leader's log ends where the upload does, which has recorded the commit.
func TestLeaderRepeatsTheCommitThatAnUploadRecords(t *testing.T) {
	w, txn := newWorld(t), Transaction{ProducerID: 9, Serial: 1}
	d := w.drive()
	d.together(batchCall(txn, 0, "a"))
	d.roll()
	d.together(markerCall(txn, true))
	d.runAll()
	w.id.Epoch, w.rows.epoch = 2, 2
	d.replaceTail(1, 0)
	d.end()
	w.restart(func() {})
	d = w.drive()
	d.wantStable(2, 2)
	request := readAt(0)
	request.Isolation = ReadCommitted
	if res, err := d.Read(t.Context(), request); err != nil || len(res.Aborted) != 0 {
		t.Errorf("the aborted transactions are %v: %v", res.Aborted, err)
	}
	d.end()
}

// The first leader has recorded an abort at offset 5. The second has its own at 3, which compaction removes in the end.
func TestCompactionKeepsTheTransactionAfterADiscardedAbort(t *testing.T) {
	onTier(t, "remote", func(r *cleanRig) {
		ctx := r.t.Context()
		r.config.Local.SegmentBytes = 1 << 20
		r.restart()
		big := strings.Repeat("x", 600<<10) // so that compaction does not join the segments
		mark := func(serial int32, commit bool) {
			c := markerCall(Transaction{ProducerID: 9, Serial: serial}, commit)
			c.done = make(chan struct{})
			r.must(r.o.do(ctx, "append", func(s *state) { s.onAppend([]*appendCall{c}, r.o.commitOverlapped) }))
			r.must(c.err)
		}
		r.write("a=" + big)
		r.writeAs(batch.Builder{ProducerID: 9, Transactional: true}, "t=aborted")
		r.must(r.o.Roll(ctx))
		r.write("b=" + big + " x=1 y=1")
		mark(1, false)
		r.must(r.o.CopyAll(ctx))
		r.must(r.o.do(ctx, "truncate", func(s *state) { r.must(s.local.TruncateTo(3)) }))
		r.id.Epoch, r.rows.epoch = 2, 2
		r.restart()
		mark(1, false)
		r.writeAs(batch.Builder{ProducerID: 9, Transactional: true, BaseSequence: 1}, "t2=committed")
		mark(2, true)
		r.write("| c=1 |")
		for range 4 {
			r.compact()
			time.Sleep(2 * time.Hour)
			r.write("c=2 |")
		}
		if !slices.ContainsFunc(r.records(), func(rec batch.Record) bool { return rec.Offset == 4 }) {
			r.t.Error("the committed record at offset 4 is gone")
		}
	})
}

// The new leader of a sealed log lacks one offset, which may have had the marker of either transaction.
func TestLossAfterTheDiskAbortsMoreTransactionsThanItHasOffsets(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		first, second := Transaction{ProducerID: 8, Serial: 1}, Transaction{ProducerID: 9, Serial: 1}
		r.lead(0, nodeA, nodeB)
		r.must(r.a.together(batchCall(first, 0, "committed"), batchCall(second, 0, "aborted")))
		r.sync(nodeB)
		r.lead(1, nodeA)
		r.must(r.a.together(markerCall(second, false)))
		r.a.roll()
		r.must(r.a.together(markerCall(first, true)))
		r.switchTo(seal.Phase2)
		maps.DeleteFunc(r.first.rows.byID, func(_ tiers.SegmentID, s tiers.RemoteSegment) bool { return s.Base < 3 })
		r.appoint(r.epoch+1, nodeB)
		r.b.w.tweak = func(d *Deps) { d.AcceptLoss = true }
		r.crash(nodeB, (*mem.FS).KillCopy)
		time.Sleep(time.Minute) // the WAL publishes its entries
		r.b.step(func(*state) {})
		for _, end := range []tiers.Offset{2, 3} { // as for a fetch, and for compaction
			got, err := r.b.reader.Aborted(r.t.Context(), r.b.latest(), 0, end)
			r.must(err)
			r.equal(got, "[{8 0 1 0} {9 1 1 0}]")
		}
		r.equal(r.b.View().LastStable, r.b.View().LogEnd)
	})
}

// The lost tail begins with an epoch of one offset, and no record follows it.
func TestLostTailNeedsNoOffsetsForItsMarkers(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	a := batchCall(Transaction{ProducerID: 8, Serial: 1}, 0, "a")
	b := batchCall(Transaction{ProducerID: 9, Serial: 1}, 0, "b")
	d.together(a, b)
	for _, value := range []string{"of the first epoch", "of the second"} {
		d.must(one(value))
		d.end()
		w.id.Epoch++
		w.rows.epoch = w.id.Epoch
		w.restart(func() {})
		d = w.drive()
	}
	d.end()
	w.restart(func() { w.editClosedLog(firstLog, func(log []byte) []byte { return log[:len(a.data)+len(b.data)] }) })
	w.id.Leader, w.id.Node = nodeA, nodeA
	w.id.Replicas, w.id.InSync = []tiers.NodeID{nodeA, nodeB}, []tiers.NodeID{nodeA}
	w.tweak = func(d *Deps) { d.AcceptLoss, d.Acknowledged, d.Losses = true, 4, new(lossList) }
	o := w.open()
	defer w.close(o)
	if end := o.View().LogEnd; end != 4 {
		t.Errorf("the log ends at offset %d, want 4", end)
	}
}
