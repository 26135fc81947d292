package simulation

// A log with a hidden divergence has the transaction state of the discarded history. It has no outcome for a
// transaction of the true records, so it must not serve those.

import (
	"fmt"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers/fsys"
)

// hiddenTransaction is a partition whose true record at offset 1 belongs to a transaction. c has a discarded one there.
type hiddenTransaction struct {
	*world
	p     *partition
	a, c  *machine
	older stores
}

// hideTransaction aborts the transaction at offset 2, or leaves it open. If a rolls, the trim deletes its offset 0.
func (w *world) hideTransaction(a, c *machine, tiered string, aborts, rolls bool) hiddenTransaction {
	p, _ := w.createEmpty(tiered, c, a)
	w.produce(p, "old")
	pr, older := w.patientProducer(), w.stores().clone()
	w.crashNodes(a)
	checked(w.produceOn(c, p, acksLeader, "discarded"))(w)
	w.sleep(lease)
	w.failOver(p, a, c)
	if rolls {
		w.must(w.awaitLeader(p).Roll(w.ctx))
	}
	pr.begin(false, p)
	if aborts {
		w.eventually("the abort", func() error { return pr.end(false) })
		w.awaitEqual("the marker", func() any { return w.awaitLeader(p).View().LastStable }, 3)
	} else {
		w.produce(p, "between")
	}
	w.produce(p, "kept")
	w.trimOverDivergence(p, a, c)
	return hiddenTransaction{w, p, a, c, older}
}

// undoTrim rolls the stores back. The given replica has the longer log, so it leads afterwards.
func (h hiddenTransaction) undoTrim(leader *machine, forgetful ...*machine) {
	shorter := h.c
	if leader == h.c {
		h.elect(h.p, h.c)
		shorter = h.a
	}
	h.stopNodes(shorter)
	h.produce(h.p, "last")
	h.restoreSharedStores(h.older)
	forgetTrims(forgetful...)
}

// wantNoAbortedRecord requires that of each replica as the leader.
func (h hiddenTransaction) wantNoAbortedRecord() {
	for _, leader := range []*machine{h.c, h.a} {
		h.awaitInSync(h.p, h.a, h.c)
		h.elect(h.p, leader)
		h.verifyDeeply(h.p)
		committed := h.committedKeys("t")
		_, aborted := committed[1]
		_, kept := committed[3]
		h.require(kept && !aborted, "%s serves the offsets of %v", leader.name, committed)
	}
}

func TestHiddenDivergenceExposesNoAbortedRecord(t *testing.T) {
	for _, leads := range []bool{false, true} {
		t.Run(fmt.Sprint("leads ", leads), func(t *testing.T) {
			directed(t, func(w *world, a, _, c *machine) {
				h := w.hideTransaction(a, c, "false", true, false)
				h.undoTrim(map[bool]*machine{false: a, true: c}[leads], a, c)
				w.recoverAndStartAll(a)
				w.passStatus(func(string) bool { return leads })
				h.wantNoAbortedRecord()
			})
		})
	}
}

// The log of c has no transactional batch, so only a knows of the transaction.
func TestHiddenDivergenceExposesNoUndecidedRecord(t *testing.T) {
	directed(t, func(w *world, a, _, c *machine) {
		h := w.hideTransaction(a, c, "false", false, false)
		h.undoTrim(c, a, c)
		w.recoverAndStartAll(a)
		w.sleep(time.Minute)
		w.must(containing(checked(a.conditions())(w), "cannot tell which transactions were aborted"))
		w.must(a.admin().Reopen(w.ctx, "t", 0, true))
		w.awaitInSync(h.p, a, c)
		w.wantRecords(h.p, atOffsets(2, "between", "kept", "last"))
	})
}

// c's disk stops at each rename or link of a segment in turn, until c rejoins before that one.
func TestDivergedFollowerCopiesTheLogAfterACrash(t *testing.T) {
	for skip, interrupted := 0, true; interrupted && !t.Failed(); skip++ {
		var disks failingDisks
		directedAfter(t, intercepting(disks.intercept), func(w *world, a, b, c *machine) {
			h := w.hideTransaction(a, c, "true", true, false)
			h.undoTrim(a, a, c)
			w.applyRecover(recoverOn(a, nil))
			w.own.setLost(false)
			w.startNodes(b, c) // no leader is elected without a
			stop := fsys.Fault{Kinds: fsys.OpRename | fsys.OpLink, Name: ".log", Skip: skip, Sticky: true}
			hits := disks[c.id-1].Load().Add(stop)
			w.startNodes(a)
			w.sleep(3 * lease)
			interrupted = hits() > 0
			w.crashNodes(c)
			w.startNodes(c)
			w.passStatus(func(string) bool { return false })
			w.awaitInSync(h.p, a, c)
			w.equal(c.localStart(h.p), 0) // only a new copy has the true records
			h.wantNoAbortedRecord()
		})
	}
}

// a has deleted its first segment, and only c has offset 0. c cannot begin a new copy until a has taken that record.
func TestDivergedFollowerAwaitsTheRepairOfItsLeader(t *testing.T) {
	for _, tiered := range []string{"false", "true"} {
		for _, noticed := range []bool{false, true} {
			t.Run(fmt.Sprintf("tiered %s, noticed %t", tiered, noticed), func(t *testing.T) {
				directed(t, func(w *world, a, _, c *machine) {
					h := w.hideTransaction(a, c, tiered, true, true)
					w.await("the deletion", func() bool { return !a.stores("old") })
					h.undoTrim(a, c)
					w.resumeAfterRollback(noticed, a)
					w.sleep(time.Minute)
					w.verifyDeeply(h.p)
					w.passStatus(func(string) bool { return false })
					h.wantNoAbortedRecord()
					w.equal(w.consume(h.p, 1)[:1], atOffsets(0, "old"))
				})
			})
		}
	}
}

// The bucket has the aborted record, and only c has its marker, for which c knows no transaction.
func TestMarkerFromADivergedFollowerExposesNoAbortedRecord(t *testing.T) {
	directed(t, func(w *world, a, _, c *machine) {
		p, pr := w.createOld(settings{}, c, a), w.patientProducer()
		w.crashNodes(a)
		checked(w.produceOn(c, p, acksLeader, "discarded"))(w)
		w.sleep(lease)
		w.failOver(p, a, c)
		pr.begin(false, p)
		w.must(w.awaitLeader(p).Roll(w.ctx))
		w.eventually("the abort", func() error { return pr.end(false) })
		w.awaitEqual("the upload", func() any { return w.awaitLeader(p).View().RemoteEnd }, 2)
		h := hiddenTransaction{w, p, a, c, w.stores().clone()}
		w.produce(p, "kept")
		w.trimOverDivergence(p, a, c)
		w.stopNodes(c)
		a.upload(p)
		w.produce(p, "later")
		checked(w.awaitLeader(p).DeleteRecords(w.ctx, 4))(w)
		w.await("the deletion", func() bool { return !a.stores("kept") })
		w.restoreSharedStores(h.older)
		forgetTrims(c)
		w.recoverAndStartAll(a)
		w.passStatus(func(string) bool { return false })
		h.wantNoAbortedRecord()
	})
}
