package simulation

// A late node has evicted records after their upload, which the rollback of the bucket has undone.

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// lateEviction selects a variant of evictThenRollBack.
type lateEviction struct {
	emptied   bool // late has also evicted "third", and "discarded" at offset 3
	unnoticed bool // its stamps and its recorded commits miss the rollback
	shared    bool // c is the first replica, and is as late
}

// evictThenRollBack leaves all nodes down. Only the others have "second" at offset 1, and all have "third" after it.
func (w *world) evictThenRollBack(configs settings, e lateEviction, late, b, c *machine) *partition {
	replicas, evicting := []*machine{b, c, late}, []*machine{late}
	if e.shared {
		replicas, evicting = []*machine{c, b, late}, []*machine{late, c}
	}
	p := w.createOn("t", configs, replicas...)
	if e.shared {
		w.elect(p, b)
	}
	write := func(value string) {
		w.connect(p).write(keyed(value, value))
		w.awaitCopies(value, w.machines...)
	}
	roll := func() {
		for _, m := range evicting {
			w.must(checked(m.broker().ReplicaByID(p.id().Topic, p.index))(w).Roll(w.ctx))
		}
	}
	write("first")
	b.upload(p)
	write("second")
	roll()
	write("third")
	w.sleep(lease) // for the replicas
	revertWitness := w.saveWitness(late)
	older, start, keep := w.stores().clone(), tiers.Offset(2), "1" // which keeps the active segment
	// After a pass of the cleaner, late would evict that one too.
	if configs["cleanup.policy"] == "compact" {
		w.must(b.configure(p, settings{"min.compaction.lag.ms": "3600000"}))
	}
	if e.emptied {
		write("discarded")
		roll()
		start, keep = 4, "0"
	}
	b.upload(p)
	w.must(b.configure(p, settings{"local.retention.bytes": keep}))
	w.awaitEqual("the eviction", func() any { return late.localStart(p) }, start)
	w.sleep(lease) // for the stamps
	if e.shared {
		w.equal(c.localStart(p), start)
		older.disks[c.id-1] = w.stores().clone().disks[c.id-1]
	}
	w.rollBackAllBut(late, older)
	w.restoreDatabase(older.database)
	if e.unnoticed {
		revertWitness()
	}
	return p
}

func TestLateFollowerCopiesWhatTheBucketNoLongerHas(t *testing.T) {
	for name, configs := range map[string]settings{
		"classic": nil, "compacted": {"cleanup.policy": "compact"}, "object-first": {"diskless.enable": "true"},
	} {
		for _, emptied := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", emptied ", emptied), func(t *testing.T) {
				directed(t, func(w *world, late, b, c *machine) {
					p := w.evictThenRollBack(configs, lateEviction{emptied: emptied}, late, b, c)
					w.startNodes(b, c)
					for _, value := range []string{"fourth", "fifth"} {
						w.connect(p).write(keyed(value, value))
					}
					w.startNodes(late)
					w.elect(p, late)
					w.wantValues(p, "first", "second", "third", "fourth", "fifth")
					w.uploadAll(p, 5)
				})
			})
		}
	}
}

func TestLateLeaderRestoresWhatItHasEvictedOfACompactedLog(t *testing.T) {
	directed(t, func(w *world, late, b, c *machine) {
		p := w.evictThenRollBack(settings{"cleanup.policy": "compact"}, lateEviction{}, late, b, c)
		w.startNodes(late)
		w.must(late.electIn("t")) // it would wait for the others
		w.awaitLeader(p)
		w.startNodes(b, c)
		w.awaitInSync(p, late, b, c)
		w.must(w.storeElection(p, late, false))
		w.retry("accepting the loss", func() error { return late.admin().Reopen(w.ctx, "t", 0, true) })
		w.wantValues(p, "first", "second", "third")
	})
}

// leadWithAHole makes late the leader of a compacted log whose offset 1 it has evicted. No stamp shows why.
func (w *world) leadWithAHole(shared bool, late, b, c *machine) *partition {
	variant := lateEviction{unnoticed: true, shared: shared}
	p := w.evictThenRollBack(settings{"cleanup.policy": "compact"}, variant, late, b, c)
	w.startNodes(late)
	w.requireNoCertainRollback(late)
	w.must(w.storeElection(p, late, true))
	w.awaitLeader(p)
	return p
}

// c is the next leader, but has the same hole.
func TestAcceptingAHoleNamesTheReplicaThatCanFillIt(t *testing.T) {
	directed(t, func(w *world, late, b, c *machine) {
		p := w.leadWithAHole(true, late, b, c)
		w.startNodes(b, c)
		w.awaitInSync(p, late, b, c)
		w.must(w.storeElection(p, late, false))
		w.connect(p).write(keyed("fourth", "fourth"))
		w.must(w.awaitLeader(p).Roll(w.ctx))
		w.await("the upload", func() bool { return w.awaitLeader(p).Uploaded(2, 4) })
		advice := []string{
			"node 2 has records", "`strandline cluster drain 1` and `strandline cluster drain 3`,",
			"`strandline topic roll t/0` and `strandline topic copy t/0`",
		}
		w.retry("the advice", func() error {
			found, _ := late.admin().Verify(w.ctx, "t", 0, admin.Verify{}) // an error leaves no findings
			return containing(found.Unreadable, advice...)
		})
		refusal := late.admin().Reopen(w.ctx, "t", 0, true)
		w.must(containing(refusal, append(advice, "[1,2) were not given up", "nodes [2]")...))
		for _, m := range []*machine{late, c} {
			checked(m.admin().Drain(w.ctx, m.id))(w)
		}
		w.must(late.admin().Roll(w.ctx, "t", 0))
		w.must(late.admin().Copy(w.ctx, "t", 0, true))
		checked(late.admin().Undrain(w.ctx, late.id))(w)
		w.elect(p, late)
		w.wantValues(p, "first", "second", "third", "fourth")
	})
}

func TestAcceptingALostPrefixNamesTheReplicaThatHasIt(t *testing.T) {
	directedAfter(t, intercepting(tapFetches), func(w *world, a, b, _ *machine) {
		p := w.createOn("t", settings{"cleanup.policy": "compact", "remote.storage.enable": "false"}, a, b)
		for _, value := range []string{"first", "second"} {
			w.connect(p).write(keyed(value, value))
			w.must(w.awaitLeader(p).Roll(w.ctx))
		}
		restartWithout := func(pattern string) {
			w.stopNodes(a)
			for _, name := range a.glob(pattern) {
				w.must(a.currentDisk().RemoveAll(name))
			}
			w.startNodes(a)
		}
		restartWithout("*-0/h1/00000000000000000000.*")
		w.elect(p, a)
		b.muted.Store(true)
		w.stopNodes(b)
		w.awaitInSync(p, a)
		w.startNodes(b)
		w.retry("the refusal", func() error {
			found, _ := a.admin().Verify(w.ctx, "t", 0, admin.Verify{}) // an error leaves no findings
			return containing(found.Unreadable, "node 2 has records there and is not in sync")
		})
		w.rejected(a.admin().Reopen(w.ctx, "t", 0, true), "is not in sync")
		b.muted.Store(false)
		w.awaitInSync(p, a, b)
		w.must(containing(a.admin().Reopen(w.ctx, "t", 0, true), "node 2 has records", "drain 1`, check", "moved out"))
		checked(a.admin().Drain(w.ctx, a.id))(w)
		restartWithout("*-0")
		checked(a.admin().Undrain(w.ctx, a.id))(w)
		w.elect(p, a)
		w.wantValues(p, "first", "second")
	})
}

func TestAcceptingAHoleKeepsTheCopyOfAReplicaThatCannotLead(t *testing.T) {
	directedAfter(t, intercepting(tapFetches), func(w *world, late, b, c *machine) {
		p := w.leadWithAHole(false, late, b, c)
		b.muted.Store(true)
		w.startNodes(b)
		w.await("b's log", func() bool { _, err := b.broker().ReplicaByID(p.id().Topic, p.index); return err == nil })
		w.retry("accepting the loss", func() error { return late.admin().Reopen(w.ctx, "t", 0, true) })
		b.muted.Store(false)
		w.wantSetAside(b, "second")
		w.elect(p, b)
		w.wantRecords(p, atOffsets(0, "first"), atOffsets(2, "third"))
	})
}

// lostPrefix leaves a as the leader of an untiered log without its first segments, and b in sync.
func (w *world) lostPrefix(segments int, a, b *machine) *partition {
	p := w.createOn("t", settings{"remote.storage.enable": "false", "min.insync.replicas": "1"}, a, b)
	for _, value := range []string{"first", "second", "third"} {
		w.produce(p, value)
		w.must(w.awaitLeader(p).Roll(w.ctx))
	}
	w.stopNodes(a)
	for base := range segments {
		for _, name := range a.glob(fmt.Sprintf("*-0/h1/%020d.*", base)) {
			w.must(a.currentDisk().Remove(name))
		}
	}
	return p
}

// b has lost the second record too, so a cannot extend its log back to the first.
func TestAcceptingALostPrefixSparesWhatTheLeaderCannotCopy(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := w.lostPrefix(2, a, b)
		b.corruptValue("second")
		w.startNodes(a)
		w.elect(p, a)
		w.retry("the refusal", func() error {
			return containing(a.admin().Reopen(w.ctx, "t", 0, true), "node 2 has records", "cannot add", "drain 1`")
		})
		checked(a.admin().Drain(w.ctx, a.id))(w)
		w.verifyDeeply(p)
		w.stopNodes(a)
		w.must(a.currentDisk().RemoveAll(a.glob("*-0")[0]))
		w.startNodes(a)
		w.acceptDamage(p)
		checked(a.admin().Undrain(w.ctx, a.id))(w)
		w.elect(p, a)
		w.wantRecords(p, atOffsets(0, "first"), atOffsets(2, "third"))
	})
}

func TestAcceptingALostPrefixAwaitsAReplicaWhoseLogIsOffline(t *testing.T) {
	var hook atomic.Pointer[func() error]
	directedAfter(t, intercepting(hookOpens(2, &hook)), func(w *world, a, b, _ *machine) {
		p := w.lostPrefix(1, a, b)
		w.startNodes(a)
		w.awaitInSync(p, a, b)
		w.stopNodes(b)
		repair := w.startUnopenable(b, &hook)
		w.retry("the refusal", func() error {
			return containing(a.admin().Reopen(w.ctx, "t", 0, true), "node 2 may have records", "cannot be read")
		})
		repair()
		w.awaitInSync(p, a, b)
		checked(w.awaitLeader(p).Verify(w.ctx, 0, false))(w)
		w.wantValues(p, "first", "second", "third")
	})
}

// A trim would delete the copy too.
func TestAcceptingAHoleAtTheLogStartKeepsTheCopyOfAReplica(t *testing.T) {
	directedAfter(t, intercepting(tapFetches), func(w *world, late, b, c *machine) {
		p := w.leadWithAHole(false, late, b, c)
		checked(w.awaitLeader(p).DeleteRecords(w.ctx, 1))(w)
		b.muted.Store(true)
		w.startNodes(b)
		w.await("b's log", func() bool { _, err := b.broker().ReplicaByID(p.id().Topic, p.index); return err == nil })
		w.retry("accepting the loss", func() error { return late.admin().Reopen(w.ctx, "t", 0, true) })
		b.muted.Store(false)
		w.wantSetAside(b, "second")
	})
}

// The log ends at offset 4, inside a batch of the history that has continued.
func TestEmptiedObjectFirstLogForgetsALostHistory(t *testing.T) {
	for _, unnoticed := range []bool{false, true} {
		t.Run(fmt.Sprint("unnoticed ", unnoticed), func(t *testing.T) {
			directed(t, func(w *world, late, b, c *machine) {
				variant := lateEviction{emptied: true, unnoticed: unnoticed}
				p := w.evictThenRollBack(settings{"diskless.enable": "true"}, variant, late, b, c)
				w.startNodes(b, c)
				w.connect(p).write(keyed("4", "fourth"), keyed("5", "fifth"))
				w.startNodes(late)
				w.awaitCopies("fifth", late)
				w.equal(late.glob("*-0.before-*"), []string(nil))
			})
		})
	}
}

func TestEmptiedObjectFirstLogAwaitsAnUnreadableSegment(t *testing.T) {
	directed(t, func(w *world, late, b, c *machine) {
		variant := lateEviction{emptied: true, unnoticed: true}
		p := w.evictThenRollBack(settings{"diskless.enable": "true"}, variant, late, b, c)
		w.startNodes(b, c)
		w.connect(p).write(keyed("4", "fourth"), keyed("5", "fifth"))
		w.bucket.Add(memory.Fault{Ops: memory.OpRead, Key: "topics/", Sticky: true, Err: remote.ErrDenied})
		w.startNodes(late)
		w.retry("the advice", func() error { return containing(checked(late.conditions())(w), "restore the segment") })
		w.bucket.Clear()
		w.awaitCopies("fifth", late)
	})
}

// No disk has the first record, so the follower waits until the leader has given it up.
func TestEmptiedObjectFirstLogLetsItsLeaderAcceptALoss(t *testing.T) {
	directed(t, func(w *world, late, b, c *machine) {
		variant := lateEviction{emptied: true, unnoticed: true}
		p := w.evictThenRollBack(settings{"diskless.enable": "true"}, variant, late, b, c)
		w.startNodes(b, c)
		w.connect(p).write(keyed("4", "fourth"), keyed("5", "fifth"))
		w.awaitCopies("fifth", b, c)
		w.elect(p, b)
		w.must(b.configure(p, settings{"local.retention.bytes": "1"})) // which keeps the active segment
		w.awaitEqual("the eviction", func() any { return b.localStart(p) }, tiers.Offset(1))
		w.crashNodes(c)
		w.must(w.bucket.Delete(w.ctx, w.bucket.Keys("topics/")...))
		w.startNodes(late)
		w.retry("the advice", func() error { return containing(checked(late.conditions())(w), "restore the segment") })
		w.acceptDamage(p)
		w.awaitCopies("fifth", late)
		w.elect(p, late)
		w.wantRecords(p, atOffsets(1, "second", "third", "fourth", "fifth"))
	})
}

func TestEmptiedObjectFirstLogStaysAfterAPowerFailure(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("t", settings{"diskless.enable": "true", "local.retention.bytes": "0"}, a, b)
		w.connect(p).write(keyed("first", "first"))
		w.awaitCopies("first", a, b)
		w.must(checked(b.broker().ReplicaByID(p.id().Topic, p.index))(w).Roll(w.ctx))
		w.uploadWAL(p)
		w.awaitEqual("the eviction", func() any { return a.localStart(p) + b.localStart(p) }, tiers.Offset(2))
		w.restartDatabase(a, b, c)
		w.startNodes(a, b, c)
		w.produce(p, "later")
		w.awaitCopies("later", a, b)
		w.require(!strings.Contains(a.logged()+b.logged(), "rebuilt the local log"), "a log was created again")
	})
}

// A new log would need the lost segment, so that the partition could not open.
func TestEmptiedObjectFirstLogStaysIfTheBucketCannotReplaceIt(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("t", settings{"diskless.enable": "true", "local.retention.bytes": "0"}, a)
		w.produce(p, "lost")
		w.uploadWAL(p)
		w.awaitEqual("the eviction", func() any { return a.localStart(p) }, tiers.Offset(1))
		lost, other := w.bucket.Keys("topics/"), w.createOn("other", nil, a)
		a.uploadEach(other, "the newest upload, without which no node starts")
		w.restartDatabase(a, b, c)
		for _, key := range lost {
			w.must(w.bucket.Delete(w.ctx, key))
		}
		w.startNodes(a, b, c)
		w.produce(p, "later")
	})
}

// lateBehindAHole rolls back the database and the bucket under two replicas, and starts the leader. The bucket then has
// only offset 0 of four. The replicas have evicted the records below their starts, and the follower lacks the last one
// if it has evicted none.
func (w *world) lateBehindAHole(leader, follower *machine, start, followerStart tiers.Offset) (*partition, []string) {
	p, values := w.createOn("t", nil, leader, follower), numbered("value", 4)
	leader.uploadEach(p, values[0])
	w.sleep(lease) // for the replicas
	older := w.stores().clone()
	for next := tiers.Offset(2); next <= 4; next++ {
		if next == 4 && followerStart == 0 {
			w.sleep(lease) // for the stamps
			w.crashNodes(follower)
			w.awaitInSync(p, leader)
		}
		w.produce(p, values[next-1])
		if next == start {
			leader.upload(p)
		}
		if next == followerStart {
			w.must(checked(follower.broker().ReplicaByID(p.id().Topic, p.index))(w).Roll(w.ctx))
		}
	}
	w.must(leader.configure(p, settings{"local.retention.bytes": "1"})) // which keeps the active segment
	w.awaitEqual("the eviction", func() any { return leader.localStart(p) }, start)
	w.sleep(lease) // for the stamps
	w.crashNodes(leader)
	if followerStart > 0 {
		w.awaitInSync(p, follower)
		w.must(follower.admin().Copy(w.ctx, "t", 0, true))
		w.awaitEqual("its eviction", func() any { return follower.localStart(p) }, followerStart)
	}
	w.crashNodes(slices.DeleteFunc(slices.Clone(w.machines), func(m *machine) bool { return m.release != nil })...)
	w.bucket = older.bucket
	w.restoreDatabase(older.database)
	w.startNodes(leader)
	w.must(leader.electIn("t")) // it would wait for the follower
	w.awaitLeader(p)
	return p, values
}

// A new copy would have to start after the segment with offset 1, which is lost.
func TestLateFollowerThatCannotStartAgainKeepsItsLog(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p, _ := w.lateBehindAHole(a, b, 2, 3)
		w.startNodes(b)
		w.awaitInSync(p, a, b)
		w.equal(b.glob("*-0.before-*"), []string(nil))
	})
}

func TestLateFollowerSuppliesWhatALateLeaderHasEvicted(t *testing.T) {
	for _, behind := range []bool{false, true} { // it must then start again, but only after the repair
		directed(t, func(w *world, a, b, _ *machine) {
			p, values := w.lateBehindAHole(a, b, 3, 0)
			if behind {
				w.must(a.configure(p, settings{"local.retention.bytes": "0"}))
				w.must(w.awaitLeader(p).Roll(w.ctx))
				w.awaitEqual("the eviction", func() any { return a.localStart(p) }, tiers.Offset(4))
			}
			w.startNodes(b)
			w.await("the repair", func() bool {
				_, err := w.awaitLeader(p).Verify(w.ctx, 0, false)
				return err == nil && len(w.awaitLeader(p).Damage()) == 0
			})
			w.awaitInSync(p, a, b)
			w.wantValues(p, values...)
		})
	}
}
