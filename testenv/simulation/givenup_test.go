package simulation

// An operator can end the wait for a node to which partitions may have moved. That gives up the logs of that node
// alone, and only once their partitions have gone on (N14).

import (
	"context"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// Nothing is written between the recoveries, so no offset shows that the operator has given up the last node's records.
func TestSecondRecoveryRevivesNoLogThatWasGivenUp(t *testing.T) {
	for _, step := range []string{"remove", "elect"} {
		for _, second := range []string{"bucket", "database"} {
			t.Run(step+","+second, func(t *testing.T) {
				cluster.playEachStorage(t, func(w *world, configs settings) {
					w.start()
					a, b, c := w.machines[0], w.machines[1], w.machines[2]
					p := w.loseMove(configs, "both")
					w.startInTurn(0, 1)
					if step == "remove" {
						w.must(a.admin().RemoveNode(w.ctx, c.id))
					} else {
						w.must(a.electIn("t"))
					}
					w.sleep(time.Minute)
					backup := w.round()
					w.crashNodes(a, b)
					w.loseAndRecover(a, second, backup)
					w.startInTurn(2, 0, 1)
					w.equal(p.row().Replicas, []tiers.NodeID{1})
					w.produce(p, "next")
					w.wantValues(p, "old", "next")
					w.wantSetAside(c, "new")
				})
			})
		}
	}
}

func TestDatabaseThatIsLostRightAfterAnElectionRevivesNoLog(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := w.loseMove(settings{}, "both")
		w.startInTurn(0, 1)
		slow, release := context.WithTimeout(w.ctx, time.Second)
		defer release()
		w.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "cluster/snapshot/", Sticky: true, Hold: slow.Done()})
		w.must(a.electIn("t"))
		w.crashNodes(a, b)
		w.loseAndRecover(a, "database", nil)
		w.startInTurn(2, 0, 1)
		w.equal(p.row().Replicas, []tiers.NodeID{1})
	})
}

// Otherwise the next recovery would give up the log, although the partition has never gone on without it.
func TestElectionOutlastsACallerThatLeavesAfterItsDecision(t *testing.T) {
	directed(t, func(w *world, a, _, _ *machine) {
		p := w.loseMove(settings{}, "both")
		w.startInTurn(0, 1)
		slow, release := context.WithTimeout(w.ctx, 2*time.Second)
		defer release()
		w.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "cluster/snapshot/", Sticky: true, Hold: slow.Done()})
		ctx, leave := context.WithCancel(w.ctx)
		defer time.AfterFunc(time.Second, leave).Stop()
		w.must(a.broker().Cluster().ElectUnclean(ctx, p.id())[p.id()])
		w.require(ctx.Err() != nil, "the election has not waited for the snapshot")
		w.wantValues(p, "old")
	})
}

func TestOutageOfTheBucketBlocksNoElectionWithoutAnAwaitedNode(t *testing.T) {
	directed(t, func(w *world, a, _, _ *machine) {
		p := w.loseMove(settings{}, "both")
		w.startInTurn(0, 1)
		w.bucket.Add(memory.Fault{Ops: memory.OpPut, Sticky: true, Err: remote.ErrDenied})
		w.must(a.electIn("t"))
		a.awaitLogged("the next snapshot will")
		w.bucket.Clear()
		w.wantValues(p, "old")
	})
}

func TestOutageOfTheBucketBlocksNoRemovalOfAnAwaitedNode(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		w.loseMove(settings{}, "both")
		w.startInTurn(0, 1)
		cut(bucket)(w, a)
		cut(bucket)(w, b)
		w.must(a.admin().RemoveNode(w.ctx, c.id))
		a.awaitLogged("the next snapshot will")
	})
}

// The election goes without the second node. The others have answered without their volumes.
func TestElectionGivesUpOnlyTheAwaitedNodes(t *testing.T) {
	cluster.playEachStorage(t, func(w *world, configs settings) {
		w.start()
		a, b, c := w.machines[0], w.machines[1], w.machines[2]
		p := w.loseMove(configs, "both")
		mount := w.unmount(a, c)
		w.startInTurn(0, 2)
		w.must(a.electIn("t"))
		w.sleep(time.Minute)
		w.stopNodes(a, c)
		mount(a)
		mount(c)
		w.wipeNodes(b)
		w.startInTurn(0, 2, 1)
		w.wantRecovered(p, c, "old", "new")
	})
}

func TestRemovedNodeThatReturnsBeforeTheElectionKeepsItsLog(t *testing.T) {
	for _, loss := range []string{"both", "missed rollback"} {
		t.Run(loss, func(t *testing.T) {
			directed(t, func(w *world, a, _, c *machine) {
				p := w.loseMove(settings{}, loss)
				w.startInTurn(0)
				w.must(a.admin().RemoveNode(w.ctx, c.id))
				w.startInTurn(2, 1)
				w.produce(p, "next")
				w.wantValues(p, "old", "new", "next")
			})
		})
	}
}

// The partition has had a leader, and awaits its replicas again in the same database.
func TestLaterWaitRevivesNoLogThatWasGivenUp(t *testing.T) {
	for _, loss := range []string{"disk", "rollback"} {
		t.Run(loss, func(t *testing.T) {
			directed(t, func(w *world, a, b, c *machine) {
				p := w.loseMove(settings{}, "both")
				w.startInTurn(0, 1)
				w.must(a.admin().RemoveNode(w.ctx, c.id))
				w.awaitLeader(p)
				w.sleep(time.Minute)
				if loss == "disk" {
					w.stopNodes(a, b)
					w.wipeNodes(a)
					w.applyRecover(recoverOn(a, nil))
				} else {
					older := w.stores().clone()
					w.sleep(time.Minute)
					w.restoreSharedStores(older)
				}
				w.startInTurn(0, 2, 1)
				w.equal(p.row().Replicas, []tiers.NodeID{1})
				w.wantSetAside(c, "new")
			})
		})
	}
}
