package simulation

// Under release 0.6.0, a follower whose discarded records reached its leader's log start kept them below that offset.
// A rollback that undoes the trim must not bring them back.

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// batchesIn returns the batches of a segment file from an offset on.
func (m *machine) batchesIn(name string, from tiers.Offset) (batches []byte) {
	for rest := checked(fsys.ReadFile(m.currentDisk(), name))(m.w); ; {
		h, err := batch.Parse(rest)
		if err != nil || h.Size() > int64(len(rest)) {
			return batches
		}
		if h.BaseOffset >= from {
			batches = append(batches, rest[:h.Size()]...)
		}
		rest = rest[h.Size():]
	}
}

// followAsReleased gives a crashed replica, whose log ends at its leader's log start, what 0.6.0 would have fetched.
func (m *machine) followAsReleased(leader *machine, logStart tiers.Offset) {
	w, last := m.w, slices.Max(m.glob("*-0/h1/*.log"))
	records := m.batchesIn(last, 0)
	for _, name := range leader.glob("*-0/h1/*.log") {
		records = append(records, leader.batchesIn(name, logStart)...)
	}
	file := checked(m.currentDisk().OpenFile(last, os.O_RDWR, 0))(w)
	defer file.Close()
	checked(file.WriteAt(records, 0))(w)
	w.must(file.Sync())
}

// hideDivergence leaves c with a discarded record at offset 1, below the log start 2. The replacement comes from a,
// which then calls beforeTrim.
func (w *world) hideDivergence(p *partition, a, c *machine, beforeTrim func()) {
	w.crashNodes(slices.DeleteFunc(slices.Clone(w.machines), func(m *machine) bool { return m == c })...)
	checked(w.produceOn(c, p, acksLeader, "discarded"))(w)
	w.sleep(lease)
	w.failOver(p, a, c)
	w.produce(p, "replacement")
	beforeTrim()
	w.produce(p, "kept")
	w.trimOverDivergence(p, a, c)
}

// trimOverDivergence trims the log of a to offset 2, where that of the crashed c ends, and starts the nodes
// that are not to stay down.
func (w *world) trimOverDivergence(p *partition, a, c *machine, down ...*machine) {
	checked(w.awaitLeader(p).DeleteRecords(w.ctx, 2))(w)
	c.followAsReleased(a, 2)
	w.startNodes(slices.DeleteFunc(w.stoppedMachines(), func(m *machine) bool { return slices.Contains(down, m) })...)
	w.awaitEqual("the trim of c", func() any { return c.localStart(p) }, tiers.Offset(2))
	w.await("c to be in sync", func() bool { return c.inSync(p.row()) })
	w.require(c.stores("discarded"), "the divergence was not hidden")
}

func (w *world) stoppedMachines() []*machine {
	return slices.DeleteFunc(slices.Clone(w.machines), func(m *machine) bool { return m.running() != nil })
}

// resumeAfterRollback starts all nodes. Unless they are left to notice the rollback, a recovery on m comes first.
func (w *world) resumeAfterRollback(noticed bool, m *machine) {
	if noticed {
		w.startNodes(w.machines...)
	} else {
		w.recoverAndStartAll(m)
	}
}

// wantNoRevival requires a leader to serve no discarded record, even while it awaits the true one.
func (w *world) wantNoRevival(p *partition) {
	w.require(w.awaitLeader(p).View().Lineage.EpochFor(1) == w.awaitLeader(p).View().Lineage.EpochFor(2),
		"offset 1 has the epoch of the discarded record: %s", w.awaitLeader(p).View().Lineage)
}

func TestHiddenDivergenceYieldsToAnotherReplica(t *testing.T) {
	for _, leads := range []bool{true, false} {
		for _, remote := range []string{"true", "false"} {
			t.Run(fmt.Sprintf("leads %t, tiered %s", leads, remote), func(t *testing.T) {
				directed(t, func(w *world, a, _, c *machine) {
					p := w.createOn("t", settings{"min.insync.replicas": "1", "remote.storage.enable": remote}, c, a)
					w.produce(p, "old")
					w.awaitInSync(p, a, c)
					older := w.stores().clone()
					w.hideDivergence(p, a, c, func() {})
					longer, shorter := a, c
					if leads {
						longer, shorter = c, a
					}
					w.elect(p, longer)
					w.stopNodes(shorter)
					w.produce(p, "last")
					w.restoreSharedStores(older)
					forgetTrims(a, c)
					w.recoverAndStartAll(a)
					w.wantNoRevival(p)
					w.sleep(time.Minute)
					w.wantFromEachLeader(p, []*machine{c, a, c}, atOffsets(0, "old", "replacement", "kept", "last"))
					w.require(c.stores("discarded"), "the record was not set aside")
				})
			})
		}
	}
}

// The corrupt batch may be transactional. It must not pass for an empty one in the copy of the segment's rest.
func TestHiddenDivergenceInACorruptSegment(t *testing.T) {
	directed(t, func(w *world, a, _, c *machine) {
		p := w.createOld(settings{}, c, a)
		older := w.stores().clone()
		w.hideDivergence(p, a, c, func() {})
		w.elect(p, c)
		w.must(w.awaitLeader(p).Roll(w.ctx))
		w.stopNodes(a)
		w.produce(p, "last")
		w.restoreSharedStores(older)
		forgetTrims(a, c)
		c.corruptValue("kept")
		w.recoverAndStartAll(a)
		w.sleep(time.Minute)
		w.must(containing(checked(a.conditions())(w), "cannot tell which transactions were aborted"))
		w.must(a.admin().Reopen(w.ctx, "t", 0, true))
		w.wantFromEachLeader(p, []*machine{c, a}, atOffsets(0, "old"), atOffsets(2, "kept", "last"))
		w.require(a.stores("replacement"), "the record was not set aside")
	})
}

// a has neither a record nor an epoch of the trimmed offsets, so only its upload shows the election.
func TestHiddenDivergenceYieldsToTheBucket(t *testing.T) {
	directed(t, func(w *world, a, _, c *machine) {
		p := w.createOld(settings{}, c, a)
		var older stores
		w.hideDivergence(p, a, c, func() {
			a.upload(p)
			older = w.stores().clone()
		})
		w.elect(p, c)
		w.elect(p, a)
		a.upload(p)
		w.produce(p, "later")
		checked(w.awaitLeader(p).DeleteRecords(w.ctx, 3))(w)
		w.await("the deletion", func() bool { return !a.stores("kept") })
		w.elect(p, c)
		w.stopNodes(a)
		w.produce(p, "last")
		w.restoreSharedStores(older)
		forgetTrims(a, c)
		w.recoverAndStartAll(c)
		w.wantNoRevival(p)
		w.wantFromEachLeader(p, []*machine{c, a}, atOffsets(0, "old", "replacement", "kept", "later", "last"))
	})
}

// No copy has the record that replaced the discarded one, but a remembers its epoch.
func TestHiddenDivergenceWithoutTheTrueRecordIsALoss(t *testing.T) {
	directed(t, func(w *world, a, _, c *machine) {
		p := w.createOld(settings{}, c, a)
		older := w.stores().clone()
		w.hideDivergence(p, a, c, func() { a.upload(p) })
		w.await("the deletion", func() bool { return !a.stores("replacement") })
		w.elect(p, c)
		w.stopNodes(a)
		w.produce(p, "last")
		w.restoreSharedStores(older)
		forgetTrims(c)
		w.recoverAndStartAll(a)
		w.wantNoRevival(p)
		w.sleep(time.Minute)
		w.must(containing(checked(a.conditions())(w), "offsets [1,2) of t-0 are unreadable"))
		w.acceptDamage(p)
		w.wantFromEachLeader(p, []*machine{a, c, a}, atOffsets(0, "old"), atOffsets(2, "kept", "last"))
	})
}

// The same with c as the follower, which cannot copy a's log until that loss is accepted. If it is stopped meanwhile,
// the accepted loss must not make its log pass for the leader's.
func TestDivergedFollowerCopiesTheLogAfterAnAcceptedLoss(t *testing.T) {
	for _, stopped := range []bool{false, true} {
		t.Run(fmt.Sprint("stopped ", stopped), func(t *testing.T) {
			directed(t, func(w *world, a, b, c *machine) {
				p := w.createOld(settings{}, c, a)
				older := w.stores().clone()
				w.hideDivergence(p, a, c, func() { a.upload(p) })
				w.await("the deletion", func() bool { return !a.stores("replacement") })
				w.stopNodes(c)
				w.produce(p, "last")
				w.restoreSharedStores(older)
				forgetTrims(c)
				if stopped {
					w.applyRecover(recoverOn(a, nil))
					w.own.setLost(false)
					w.startNodes(a, b)
					w.must(a.electIn("t"))
				} else {
					w.startNodes(a, b, c)
				}
				w.sleep(time.Minute)
				w.acceptDamage(p)
				w.startNodes(w.stoppedMachines()...)
				w.wantFromEachLeader(p, []*machine{a, c, a}, atOffsets(0, "old"), atOffsets(2, "kept", "last"))
				w.require(c.stores("discarded"), "the log was not set aside")
			})
		})
	}
}

// Only c has the first record, and no copy has the second. a can take the first only by uploading it.
func TestDivergedFollowerKeepsTheOnlyCopyForItsLeader(t *testing.T) {
	for name, configs := range map[string]settings{
		"untiered":  {"remote.storage.enable": "false"},
		"paused":    {"remote.log.copy.disable": "true"},
		"compacted": {"cleanup.policy": "compact,delete"},
	} {
		t.Run(name, func(t *testing.T) {
			directed(t, func(w *world, a, _, c *machine) {
				p, older := w.createEmpty(cmp.Or(configs["remote.storage.enable"], "true"), c, a)
				w.produce(p, "old")
				w.hideDivergence(p, a, c, func() { w.must(w.awaitLeader(p).Roll(w.ctx)) })
				w.produce(p, "more")
				w.stopNodes(c)
				checked(w.awaitLeader(p).DeleteRecords(w.ctx, 3))(w)
				w.await("the deletion", func() bool { return !a.stores("replacement") })
				w.produce(p, "last")
				w.restoreSharedStores(older)
				forgetTrims(c)
				w.applyRecover(recoverOn(a, nil))
				w.own.setLost(false)
				w.startInTurn(0, 1)
				w.must(a.configure(p, configs))
				w.startNodes(c)
				w.sleep(time.Minute)
				if name != "compacted" {
					w.must(containing(checked(a.conditions())(w), "turn on uploads"))
					w.must(a.configure(p, settings{"remote.storage.enable": "true", "remote.log.copy.disable": "false"}))
					w.verifyDeeply(p)
				}
				w.passStatus(func(string) bool { return true })
				w.wantFromEachLeader(p, []*machine{c, a}, atOffsets(0, "old"), atOffsets(2, "kept", "more", "last"))
				w.require(c.stores("discarded"), "the log was not set aside")
			})
		})
	}
}

// The trim ends c's wait, and removes the leader's epochs that showed its divergence.
func TestDivergedFollowerCopiesTheLogAfterATrim(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p, older := w.createEmpty("false", c, a)
		w.produce(p, "old")
		w.hideDivergence(p, a, c, func() {})
		w.stopNodes(c)
		w.produce(p, "lost")
		w.trimAllAndRollBack(p, a, c, older)
		w.startNodes(a, b, c)
		w.sleep(time.Minute)
		w.equal(c.glob("*-0.before-*"), "[]")
		checked(w.awaitLeader(p).DeleteRecords(w.ctx, 4))(w)
		w.awaitInSync(p, a, c)
		w.require(c.stores("discarded"), "the log was not set aside")
	})
}

// c is elected without the only replica that shows its divergence.
func TestHiddenDivergenceAwaitsAStoppedReplica(t *testing.T) {
	for _, accepts := range []bool{false, true} {
		t.Run(fmt.Sprint("accepts ", accepts), func(t *testing.T) {
			directed(t, func(w *world, a, _, c *machine) {
				p := w.createOld(settings{}, c, a)
				older := w.stores().clone()
				w.hideDivergence(p, a, c, func() {})
				w.restoreSharedStores(older)
				forgetTrims(a, c)
				w.applyRecover(recoverOn(c, nil))
				w.own.setLost(false)
				w.startInTurn(2, 1)
				w.rejected(c.electIn("t"), "no other copy confirms the trimmed records")
				if !accepts {
					w.startInTurn(0)
					w.must(c.admin().Reopen(w.ctx, "t", 0, false))
					w.wantNoRevival(p)
					w.wantFromEachLeader(p, []*machine{a, c}, atOffsets(0, "old", "replacement", "kept"))
					return
				}
				w.must(c.admin().Reopen(w.ctx, "t", 0, true))
				w.produce(p, "last")
				c.upload(p)
				c.evictAll(p)
				w.startInTurn(0)
				w.wantFromEachLeader(p, []*machine{c, a, c}, atOffsets(0, "old"), atOffsets(2, "kept", "last"))
				w.require(c.stores("discarded") && a.stores("replacement"), "the records were not set aside")
			})
		})
	}
}

// An unclean election has restored the earlier epoch, so the discarded record has the later one. Without the epochs
// that a has kept, nothing tells this history from the opposite one.
func TestHiddenDivergenceWithTheLaterEpoch(t *testing.T) {
	for _, forgets := range []bool{false, true} {
		t.Run(fmt.Sprint("forgets ", forgets), func(t *testing.T) {
			directed(t, func(w *world, a, _, c *machine) {
				p := w.createOld(settings{}, a, c)
				older := w.stores().clone()
				w.stopNodes(c)
				w.produce(p, "restored")
				w.failOver(p, c, a)
				checked(w.produceOn(c, p, acksLeader, "discarded"))(w)
				w.sleep(lease)
				w.failOver(p, a, c)
				w.produce(p, "kept")
				w.trimOverDivergence(p, a, c)
				w.elect(p, c)
				w.stopNodes(a)
				w.produce(p, "last")
				w.restoreSharedStores(older)
				forgetTrims(c)
				want := atOffsets(0, "old", "restored")
				if forgets {
					forgetTrims(a)
				}
				w.recoverAndStartAll(a)
				if forgets {
					w.sleep(time.Minute)
					w.must(containing(checked(a.conditions())(w), "offsets [1,2); node 1 has records there"))
					w.must(a.admin().Reopen(w.ctx, "t", 0, true))
					want = want[:1]
				}
				w.wantFromEachLeader(p, []*machine{c, a, c}, want, atOffsets(2, "kept", "last"))
				w.require(c.stores("discarded") && a.stores("restored"), "a record was deleted")
			})
		})
	}
}

// b has no trimmed record and leads first, so it has no epochs with which c could compare its own.
func TestLeaderThatHasKeptATrimConfirmsNoEpochs(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("t", settings{"min.insync.replicas": "1", "remote.storage.enable": "false"}, c, a, b)
		w.produce(p, "old")
		w.awaitInSync(p, a, b, c)
		older := w.stores().clone()
		w.hideDivergence(p, a, c, func() {})
		w.stopNodes(b)
		w.wipeNodes(b)
		w.startNodes(b)
		w.sleep(time.Minute)
		w.elect(p, b)
		w.stopNodes(a, c)
		w.produce(p, "last")
		w.restoreSharedStores(older)
		forgetTrims(a, c)
		w.recoverAndStartAll(a)
		w.awaitInSync(p, a, b, c)
		w.equal(w.awaitLeader(p).View().LogStart, 2)

		w.sleep(time.Minute)
		w.stopNodes(a, b) // c then leads, and undoes the trim again when it starts
		w.stopNodes(c)
		w.startNodes(a, b, c)
		w.equal(w.awaitLeader(p).Identity().Node, c.nodeID())
		w.equal(w.awaitLeader(p).View().LogStart, 0)
		w.wantNoRevival(p)
	})
}

// a has kept its trim, but remembers the epochs below its log start.
func TestHiddenDivergenceYieldsToAReplicaThatHasKeptItsTrim(t *testing.T) {
	directed(t, func(w *world, a, _, c *machine) {
		p, older := w.createEmpty("true", c, a)
		w.produce(p, "old")
		w.hideDivergence(p, a, c, func() { a.upload(p) })
		w.await("the deletion", func() bool { return !a.stores("replacement") })
		w.elect(p, c)
		w.stopNodes(a)
		w.produce(p, "last")
		w.restoreSharedStores(older)
		forgetTrims(c)
		w.recoverAndStartAll(a)
		w.wantNoRevival(p)
	})
}
