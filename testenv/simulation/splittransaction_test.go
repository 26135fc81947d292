package simulation

// A repair can take the records and the marker of one transaction from different replicas (R24).

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/tiers"
)

// divergeInATransaction leaves a as the leader, with a transaction that begins at offset 1. b has stopped after that
// record, and c has crashed with a discarded one in its place.
func (w *world) divergeInATransaction(a, b, c *machine, tiered string) (_ *partition, _ *txnProducer, older stores) {
	p, _ := w.createEmpty(tiered, c, a, b)
	w.produce(p, "old")
	if tiered == "true" {
		w.uploadAll(p, 1)
	}
	pr, older := w.patientProducer(), w.stores().clone()
	w.crashNodes(a, b)
	checked(w.produceOn(c, p, acksLeader, "discarded"))(w)
	w.sleep(lease)
	w.failOver(p, a, c)
	w.startNodes(b)
	w.awaitInSync(p, a, b)
	pr.begin(false, p)
	w.sleep(lease)
	w.stopNodes(b)
	return p, pr, older
}

// trimAllAndRollBack leaves the leader with only two new records. The diverged replica forgets its trims.
func (w *world) trimAllAndRollBack(p *partition, leader, diverged *machine, older stores) {
	w.must(w.awaitLeader(p).Roll(w.ctx))
	w.produce(p, "later", "last")
	checked(w.awaitLeader(p).DeleteRecords(w.ctx, w.awaitLeader(p).View().LogEnd-1))(w)
	w.await("the deletion", func() bool { return len(leader.glob("*-0/h1/*.log*")) == 1 })
	w.restoreSharedStores(older)
	forgetTrims(diverged)
}

// recoverWithALateReplica recovers and repairs. If the second node is late, the leader has an offset before it starts.
func (w *world) recoverWithALateReplica(p *partition, late bool, repaired tiers.Offset) {
	a, c := w.machines[0], w.machines[2]
	w.applyRecover(recoverOn(a, nil))
	w.own.setLost(false)
	if late {
		w.startNodes(a, c)
		w.must(a.electIn("t"))
		w.await("the repair", func() bool {
			_, restored := w.keysAfterRepair(p)[repaired]
			return restored
		})
	}
	w.startNodes(w.stoppedMachines()...)
	w.sleep(lease)
	w.verifyDeeply(p)
}

// Only b has the record, and only c the marker. Before that, c has the aborted transaction of another producer, whose
// index entry says that no earlier one is open.
func TestTransactionFromTwoReplicasKeepsItsOutcome(t *testing.T) {
	for _, test := range []struct {
		tiered        string
		commits, late bool
	}{
		{tiered: "true"},
		{tiered: "true", late: true},
		{tiered: "true", late: true, commits: true},
		{tiered: "false"},
		{tiered: "false", late: true},
		{tiered: "false", commits: true},
	} {
		t.Run(fmt.Sprintf("%+v", test), func(t *testing.T) {
			directed(t, func(w *world, a, b, c *machine) {
				other := w.patientProducerOf("other")
				p, first, older := w.divergeInATransaction(a, b, c, test.tiered)
				other.begin(false, p)
				w.eventually("the abort", func() error { return other.end(false) })
				w.awaitEqual("the marker", func() any { return w.awaitLeader(p).View().HighWatermark }, 4)
				w.eventually("the end", func() error { return first.end(test.commits) })
				w.awaitEqual("the marker", func() any { return w.awaitLeader(p).View().LastStable }, 5)
				w.produce(p, "kept")
				w.trimOverDivergence(p, a, c, b)
				w.stopNodes(c)
				w.trimAllAndRollBack(p, a, c, older)
				w.recoverWithALateReplica(p, test.late, 5)
				want := []tiers.Offset{0, 5, 6, 7}
				if test.commits {
					want = slices.Insert(want, 1, 1)
				}
				w.equal(slices.Sorted(maps.Keys(w.committedKeys("t"))), want)
				w.awaitInSync(p, a, b, c)
				for _, leader := range []*machine{b, c, a} {
					w.elect(p, leader)
					w.verifyDeeply(p)
					w.equal(slices.Sorted(maps.Keys(w.committedKeys("t"))), want)
				}
			})
		})
	}
}

// No copy has the marker, so the snapshot of the records from c must show that the transaction is still open.
func TestTransactionBeforeAHoleStaysUndecided(t *testing.T) {
	for _, late := range []bool{false, true} {
		t.Run(fmt.Sprint("late ", late), func(t *testing.T) {
			directed(t, func(w *world, a, b, c *machine) {
				p, pr, older := w.divergeInATransaction(a, b, c, "true")
				w.produce(p, "between")
				w.trimOverDivergence(p, a, c, b)
				w.stopNodes(c)
				w.eventually("the abort", func() error { return pr.end(false) })
				w.awaitEqual("the marker", func() any { return w.awaitLeader(p).View().LastStable }, 4)
				w.trimAllAndRollBack(p, a, c, older)
				w.recoverWithALateReplica(p, late, 2)
				w.equal(slices.Sorted(maps.Keys(w.keys("t"))), []tiers.Offset{0, 1, 2, 4, 5})
				_, exposed := w.committedKeys("t")[1]
				w.equal(exposed, false)
				w.acceptDamage(p)
				w.equal(slices.Sorted(maps.Keys(w.committedKeys("t"))), []tiers.Offset{0, 2, 4, 5})
			})
		})
	}
}

// For c, the aborted transaction begins with its discarded record. The true log has a committed one in between.
func TestDiscardedTransactionHidesNoCommittedRecord(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOld(settings{}, c, a, b)
		pr, older := w.patientProducer(), w.stores().clone()
		w.crashNodes(a, b)
		w.awaitInSync(p, c)
		pr.begin(false, p)
		checked(w.produceOn(c, p, acksLeader, "discarded", "discarded too"))(w)
		w.sleep(lease)
		w.failOver(p, a, c)
		w.startNodes(b)
		w.awaitInSync(p, a, b)
		end := func(commit bool, marker tiers.Offset) {
			w.eventually("the end", func() error { return pr.end(commit) })
			w.awaitEqual("the marker", func() any { return w.awaitLeader(p).View().LastStable }, marker+1)
		}
		end(false, 1)
		pr.sequence[p] = 0 // its first batch is lost
		pr.begin(true, p)
		end(true, 3)
		w.sleep(lease)
		w.stopNodes(b)
		pr.begin(false, p)
		end(false, 5)
		checked(w.awaitLeader(p).DeleteRecords(w.ctx, 4))(w)
		c.followAsReleased(a, 4)
		w.startNodes(c)
		w.awaitEqual("the trim of c", func() any { return c.localStart(p) }, tiers.Offset(4))
		w.stopNodes(c)
		w.trimAllAndRollBack(p, a, c, older)
		w.recoverWithALateReplica(p, true, 4)
		w.equal(slices.Sorted(maps.Keys(w.committedKeys("t"))), []tiers.Offset{0, 2, 6, 7})
	})
}
