package partition

import (
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/wal"
)

func batchCall(t Transaction, sequence int32, value string) *appendCall {
	b := build(batch.Builder{ProducerID: t.ProducerID, ProducerEpoch: t.Epoch, BaseSequence: sequence, Transactional: true}, 1000, value)
	h, _ := batch.Parse(b)
	return &appendCall{data: b, header: h, txn: &t}
}

func markerCall(t Transaction, commit bool) *appendCall {
	m := local.Marker{ProducerID: t.ProducerID, Epoch: t.Epoch, CoordinatorEpoch: t.Serial, Commit: commit}
	b, h, _ := markerBatch(m, time.UnixMilli(1000))
	return &appendCall{data: b, header: h, txn: &t, abort: !commit}
}

// together runs calls in one step. Only the last may fail, and its error is returned.
func (d *driven) together(calls ...*appendCall) error {
	d.t.Helper()
	d.step(func(s *state) { s.onAppend(calls, d.commitOverlapped) })
	for _, c := range calls[:len(calls)-1] {
		if c.err != nil {
			d.t.Fatal(c.err)
		}
	}
	return calls[len(calls)-1].err
}

func (d *driven) wantStable(stable, end tiers.Offset) {
	d.t.Helper()
	if v := d.View(); v.LastStable != stable || v.LogEnd != end {
		d.t.Fatalf("the last stable offset is %d and the log end %d, want %d and %d", v.LastStable, v.LogEnd, stable, end)
	}
}

// KAFKA-14884: the abort falls between the verification of a batch and its append.
func TestX1BatchLosesTheRaceWithItsMarker(t *testing.T) {
	d, first := newWorld(t).drive(), Transaction{ProducerID: 9, Serial: 1}
	wantKind(t, d.together(markerCall(first, false), batchCall(first, 0, "late")), tiers.InvalidTxnState)
	d.wantStable(1, 1)
	d.end()
}

// KAFKA-19446: a repeated marker arrives during the next transaction, here after the serial wraps.
func TestX2RepeatedMarkerEndsNothing(t *testing.T) {
	d := newWorld(t).drive()
	first, second := Transaction{ProducerID: 9, Serial: 1<<31 - 1}, Transaction{ProducerID: 9}
	err := d.together(batchCall(first, 0, "a"), markerCall(first, true), batchCall(second, 1, "b"), markerCall(first, true))
	if open, ok := d.OpenTransaction(9, 0); err != nil || !ok || open != second {
		t.Fatalf("the marker returned %v, and the open transaction is %+v, %t", err, open, ok)
	}
	d.wantStable(2, 3)
	d.end()
}

func TestX4LastStableOffsetWaitsForTheReplicatedMarker(t *testing.T) {
	c, first := newCluster(t, 2), Transaction{ProducerID: 9, Serial: 1}
	leader := c.nodes[nodeA]
	leader.together(batchCall(first, 0, "a"))
	c.sync(nodeB)
	leader.together(markerCall(first, true))
	leader.wantStable(0, 2)
	c.sync(nodeB)
	leader.wantStable(2, 2)
	c.end()
}

// The abort marker of the first transaction is lost in an unclean election. The next transaction adds
// the partition before or after that election.
func TestX7OrphanDoesNotJoinTheNextTransaction(t *testing.T) {
	for _, joinsFirst := range []bool{false, true} {
		c, lost := newCluster(t, 2), Transaction{ProducerID: 9, Serial: 1}
		next := Transaction{ProducerID: 9, Serial: 2, JoinedIn: c.nodes[nodeA].id.Epoch, JoinedAt: 2}
		c.nodes[nodeA].together(batchCall(lost, 0, "aborted"))
		c.sync(nodeB)
		c.elect(nodeB)
		leader := c.nodes[nodeB]
		if !joinsFirst {
			next.JoinedIn, next.JoinedAt = leader.id.Epoch, 0
		}
		leader.together(batchCall(next, 1, "committed"))
		leader.together(batchCall(next, 2, "committed"), markerCall(next, true))
		c.sync(nodeA)
		r := readAt(0)
		r.Isolation = ReadCommitted
		got, err := leader.Read(t.Context(), r)
		if want := []local.AbortedTxn{{ProducerID: 9, First: 0, Last: 1, LastStable: 2}}; err != nil || !slices.Equal(got.Aborted, want) {
			t.Errorf("the aborted transactions are %+v (%v), want %+v", got.Aborted, err, want)
		}
		c.end()
	}
}

// The log has lost the first transaction with its marker, and a stale decision repeats that marker.
func TestX2StaleMarkerDoesNotEndALaterTransaction(t *testing.T) {
	for _, epoch := range []int16{0, 1} {
		c := newCluster(t, 2)
		first := Transaction{ProducerID: 9, Serial: 1}
		if epoch == 0 { // otherwise the producer's epoch tells them apart
			first.Before = c.nodes[nodeA].id.Epoch + 1
		}
		c.elect(nodeB)
		leader := c.nodes[nodeB]
		next := Transaction{ProducerID: 9, Epoch: epoch, Serial: 2, JoinedIn: leader.id.Epoch}
		leader.together(batchCall(next, 0, "open"), markerCall(first, true))
		c.sync(nodeA)
		leader.wantStable(0, 1)
		c.end()
	}
}

func TestAbortMarkerIsAlwaysSynced(t *testing.T) {
	d, first := newWorld(t).drive(), Transaction{ProducerID: 9, Serial: 1}
	d.configure(func(c *Config) { c.Ack = AckOS })
	d.together(batchCall(first, 0, "a"), markerCall(first, false))
	if synced := d.s.local.Flushed(); synced != 2 {
		t.Errorf("the log is synced up to offset %d, want 2", synced)
	}
	d.end()
}

// The switch completes on a replica that has the records of a transaction, but not its abort marker.
func TestX7MarkerIsLostInPhase1(t *testing.T) {
	lost := seal.Range{From: 1, End: 3}
	for name, override := range map[string]func(*sealRig){
		"force phase 2": func(r *sealRig) {
			r.must(r.transition(func(p *seal.Partition) error { return p.ForcePhase2([]seal.Range{lost}, true) }))
		},
		"reseal": func(r *sealRig) {
			r.must(r.transition(func(p *seal.Partition) error { return p.Reseal(lost.From) }))
			closed := wal.Partition{ID: r.first.id.ID, Gen: r.first.id.Gen, Seal: r.first.id.Seal, LeaderEpoch: r.epoch}
			r.must(r.first.wal.CloseForReseal(r.t.Context(), closed))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withSealRig(t, func(r *sealRig) {
				first := Transaction{ProducerID: 9, Serial: 1}
				r.lead(0, nodeA, nodeB)
				r.must(r.a.together(batchCall(first, 0, "aborted")))
				r.sync(nodeB)
				r.lead(1, nodeA)
				r.must(r.a.together(markerCall(first, false), markerCall(Transaction{ProducerID: 8}, true)))
				r.switchTo(seal.Pending)
				r.advance()
				override(r)
				r.lead(r.epoch, nodeB)
				time.Sleep(time.Minute) // the WAL publishes its entries
				r.b.step(func(*state) {})
				read := readAt(0)
				read.Isolation = ReadCommitted
				got, err := r.b.Read(t.Context(), read)
				r.must(err)
				r.equal(len(got.Aborted), 1)
				r.equal([]tiers.Offset{got.Aborted[0].First, got.Aborted[0].Last}, "[0 1]")
				r.equal(got.View.LastStable, got.View.LogEnd)
			})
		})
	}
}

func TestLookupsByTimeFindAMarkerInEitherTier(t *testing.T) {
	d, txn := newWorld(t).drive(), Transaction{ProducerID: 9, Serial: 1}
	marker := markerCall(txn, true)
	m := local.Marker{ProducerID: txn.ProducerID, CoordinatorEpoch: txn.Serial, Commit: true}
	marker.data, marker.header, _ = markerBatch(m, time.UnixMilli(2000))
	if err := d.together(batchCall(txn, 0, "a"), marker); err != nil {
		t.Fatal(err)
	}
	lookUp := func(tier string) {
		for _, ts := range []int64{MaxTimestamp, 1500} {
			at, err := d.ListOffset(t.Context(), ts, ReadCommitted, tiers.NoEpoch)
			if err != nil || at.Offset != 1 || at.Timestamp != 2000 {
				t.Errorf("timestamp %d %s: %+v, %v", ts, tier, at, err)
			}
		}
	}
	lookUp("on disk")
	d.roll()
	d.runAll()
	d.dropLocal(2)
	lookUp("in the bucket")
	d.end()
}

// A read of committed records looks for outcomes in later segments, but its own segment has recorded them too.
func TestFailedLookupOfAbortsIsNoDamageOfTheSegmentThatIsRead(t *testing.T) {
	w, txn := newWorld(t), Transaction{ProducerID: 9, Serial: 1}
	d := w.drive()
	for _, call := range []*appendCall{batchCall(txn, 0, "a"), markerCall(txn, false)} {
		if err := d.together(call); err != nil {
			t.Fatal(err)
		}
		d.roll()
	}
	d.runAll()
	d.dropLocal(2)
	w.discard(t, remote.MetaKey(w.rowAt(t, 1)))
	request := readAt(0)
	request.Isolation = ReadCommitted
	if res, err := d.Read(t.Context(), request); err != nil || len(res.Aborted) != 1 {
		t.Errorf("the aborted transactions are %v: %v", res.Aborted, err)
	}
	if found := d.Damage(); len(found) != 1 || found[0].From != 1 {
		t.Errorf("got %+v, want only the segment with the marker", found)
	}
	d.end()
}
