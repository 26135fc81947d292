package simulation

// A late node has evicted records after their upload, which the rollback of the bucket has undone.

import (
	"fmt"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/tiers"
)

// evictThenRollBack leaves all nodes down. Only the others have "second" and "third" at offsets 1 and 2, except that
// late keeps the latter unless emptied is set. It has then also evicted "discarded" at offset 3.
func (w *world) evictThenRollBack(configs settings, emptied bool, late, b, c *machine) *partition {
	p := w.createOn("t", configs, b, c, late)
	write := func(value string) {
		w.connect(p).write(keyed(value, value))
		w.awaitCopies(value, w.machines...)
	}
	roll := func() { w.must(checked(late.broker().ReplicaByID(p.id().Topic, p.index))(w).Roll(w.ctx)) }
	write("first")
	b.upload(p)
	write("second")
	roll()
	write("third")
	w.sleep(lease)                                                 // for the replicas
	older, start, keep := w.stores().clone(), tiers.Offset(2), "1" // which keeps the active segment
	if emptied {
		write("discarded")
		roll()
		start, keep = 4, "0"
	}
	b.upload(p)
	w.must(b.configure(p, settings{"local.retention.bytes": keep}))
	w.awaitEqual("the eviction", func() any { return late.localStart(p) }, start)
	w.sleep(lease) // for the stamps
	w.rollBackAllBut(late, older)
	w.restoreDatabase(older.database)
	return p
}

func TestLateFollowerCopiesWhatTheBucketNoLongerHas(t *testing.T) {
	for name, configs := range map[string]settings{
		"classic": nil, "compacted": {"cleanup.policy": "compact"}, "object-first": {"diskless.enable": "true"},
	} {
		for _, emptied := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", emptied ", emptied), func(t *testing.T) {
				directed(t, func(w *world, late, b, c *machine) {
					p := w.evictThenRollBack(configs, emptied, late, b, c)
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
		p := w.evictThenRollBack(settings{"cleanup.policy": "compact"}, false, late, b, c)
		w.startNodes(late)
		w.must(w.storeElection(p, late, true))
		w.awaitLeader(p)
		w.startNodes(b, c)
		w.awaitInSync(p, late, b, c)
		w.must(w.storeElection(p, late, false))
		w.retry("accepting the loss", func() error { return late.admin().Reopen(w.ctx, "t", 0, true) })
		w.wantValues(p, "first", "second", "third")
	})
}

// The log ends at offset 4, inside a batch of the history that has continued.
func TestEmptiedObjectFirstLogForgetsALostHistory(t *testing.T) {
	directed(t, func(w *world, late, b, c *machine) {
		p := w.evictThenRollBack(settings{"diskless.enable": "true"}, true, late, b, c)
		w.startNodes(b, c)
		w.connect(p).write(keyed("4", "fourth"), keyed("5", "fifth"))
		w.startNodes(late)
		w.awaitCopies("fifth", late)
		w.equal(late.glob("*-0.before-*"), []string(nil))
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
	w.retry("the election", func() error { return w.storeElection(p, leader, true) })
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
