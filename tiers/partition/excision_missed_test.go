package partition

import (
	"fmt"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// replicate lets the followers fetch and the leader update the ISR, several times. It fails if a
// follower discards its log while it can be elected.
func (r *replicatedTable) replicate() {
	r.t.Helper()
	for range 5 {
		for _, n := range r.replicas() {
			if n == r.leads {
				continue
			}
			before := r.nodes[n].View().LogEnd
			r.round(n)
			if r.nodes[n].View().LogEnd < before && slices.Contains(r.first.rows.inSync, n) {
				r.t.Fatalf("node %d discarded its log while it was in the ISR", n)
			}
		}
		r.leader().runAllWithPasses()
	}
}

func (r *replicatedTable) wantISR(want ...tiers.NodeID) {
	r.t.Helper()
	if got := slices.Sorted(slices.Values(r.first.rows.inSync)); !slices.Equal(got, want) {
		r.t.Fatalf("the ISR is %v, want %v", got, want)
	}
}

func TestRestoredFollowerLeavesTheISRAndCopiesTheLog(t *testing.T) {
	r := newReplicatedTable(t, false, true)
	r.write("a=1 b=1")
	backup := r.nodes[3].w.fs.SyncedCopy()
	r.write("a=erase |")
	r.compact(1)
	r.crash(3, func(*mem.FS) *mem.FS { return backup })
	r.elect(1) // node 3 stays in the ISR, as it does if all nodes restart together
	r.replicate()
	r.wantISR(1, 2, 3)
	r.failOver(3, 0)
	r.check()
}

func TestLaterExcisionDoesNotHideAMissedOne(t *testing.T) {
	r := newReplicatedTable(t, false, true)
	r.write("a=1 b=1")
	backup := r.nodes[3].w.fs.SyncedCopy()
	r.write("a=erase |")
	r.compact(1)
	r.write("c=erase |")
	r.crash(3, func(*mem.FS) *mem.FS { return backup })
	r.elect(1)
	r.sync(2, 3)
	if res := r.leader().compact(); res.Err != nil || res.Deferred != 1 {
		t.Errorf("the pass did not wait for node 3 to leave the ISR and copy the log: %+v", res)
	}
	r.replicate()
	r.compact(1)
	r.wantOnDisks(1)
}

func TestFollowerRestoredDuringAnEpochCopiesTheLog(t *testing.T) {
	r := newReplicatedTable(t, false, true)
	r.write("a=1 b=1")
	backup := r.nodes[3].w.fs.SyncedCopy()
	r.write("a=erase |")
	r.compact(1)
	r.down = 3
	r.write("c=1")
	r.wait(1)
	r.wantISR(1, 2)
	r.crash(3, func(*mem.FS) *mem.FS { return backup })
	r.replicate()
	r.wantISR(1, 2, 3)
	r.wantOnDisks(1, 3)
}

func TestFollowerThatRejoinsTheISRKeepsItsLog(t *testing.T) {
	r := newReplicatedTable(t, false, true)
	r.deleteKey(true)
	r.compact(1)
	r.nodes[3].step(func(s *state) { s.excisions = excisionState{} }) // as after a reopen with a corrupt checkpoint
	r.down = 3
	r.write("c=1")
	r.now = r.now.Add(2 * replicaLag)
	r.round(2) // the leader starts to remove node 3 from the ISR
	r.sync(3)
	r.leader().run("insync.change")
	r.wantISR(1, 2)
	r.round(3) // the leader is adding node 3 again
	r.leader().run("insync.change")
	r.wantISR(1, 2, 3)
	r.wantOnDisks(1, 3)
}

func TestMissedFinishStepDiscardsNothing(t *testing.T) {
	for _, down := range []tiers.NodeID{0, 1, 3} {
		t.Run(fmt.Sprint("down=", down), func(t *testing.T) {
			r := newReplicatedTable(t, false, true)
			r.deleteKey(true)
			r.interruptExcision(3, ErasureFinish, false) // only node 2 finishes
			r.failOver(2, down)
			first, third := r.nodes[1].View().History, r.nodes[3].View().History
			r.replicate()
			r.wantISR(1, 2, 3)
			if r.nodes[1].View().History != first || r.nodes[3].View().History != third {
				t.Fatal("a replica that had removed the records discarded its log")
			}
		})
	}
}

func TestLeaderWaitsBeforeItRetriesAnISRChange(t *testing.T) {
	r := newReplicatedTable(t, false, false)
	r.write("a=1")
	leader := r.leader()
	leader.progress.Revoke(Member{Node: 3, Epoch: leader.life(3)}, 1)
	leader.step(func(*state) {})
	r.first.rows.failNext("set-in-sync", 1, false, errUnreachable)
	leader.run("insync.change")
	if at := leader.s.isr.nextDeadline(leader.s); !at.After(r.now) {
		t.Fatalf("the loop spins until the retry, because its next deadline is %v", at)
	}
}

func TestCopyMadeBeforeTheFinishStepStaysInTheISR(t *testing.T) {
	r := newReplicatedTable(t, false, true)
	r.deleteKey(true)
	r.interruptExcision(3, ErasureFinish, false) // only node 2 finishes
	r.failOver(1, 3)
	r.crash(3, func(*mem.FS) *mem.FS { return mem.New() })
	r.down = 0
	r.catchUp(1 << 20)
	r.failOver(2, 0)
	r.leader().runAllWithPasses()
	r.wantISR(1, 2, 3)
}
