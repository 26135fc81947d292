package partition

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// replicateKeeping is replicate with one batch per fetch. It fails if the ISR gets smaller than
// inSync, or if no follower stores the last record.
func (r *replicatedTable) replicateKeeping(inSync int) {
	r.t.Helper()
	last := r.leader().View().LogEnd - 1
	followers := slices.DeleteFunc(r.replicas(), func(n tiers.NodeID) bool { return n == r.leads })
	for range 30 {
		for _, n := range followers {
			r.fetchBatch(n)
			if !slices.ContainsFunc(followers, func(n tiers.NodeID) bool { return slices.Contains(r.onDisk(n), last) }) {
				r.t.Fatalf("only the leader stores offset %d", last)
			}
		}
		r.leader().step((*state).onTick)
		if r.leader().runAllWithPasses(); len(r.first.rows.inSync) < inSync {
			r.t.Fatalf("the ISR shrank to %v", r.first.rows.inSync)
		}
	}
}

func (r *replicatedTable) wantLeaderLog(text string, times int) {
	r.t.Helper()
	if log := r.leader().w.noise.String(); strings.Count(log, text) != times {
		r.t.Fatalf("want %q %d times in:\n%s", text, times, log)
	}
}

func TestFollowersCopyInTurnInANewLeaderEpoch(t *testing.T) {
	for _, restart := range []bool{false, true} {
		t.Run(fmt.Sprint("restart=", restart), func(t *testing.T) {
			r := newErasedTable(t)
			r.setTiered(false)
			r.runLeader(func() bool { return r.leader().View().excisions.Required > 0 })
			for _, n := range r.replicas() {
				if restart {
					r.crash(n, (*mem.FS).KillCopy)
				}
			}
			r.elect(1)
			r.replicateKeeping(2)
			r.wantDisabled()
		})
	}
}

func TestFollowerStaysInSyncIfAnEarlierCopyIsElected(t *testing.T) {
	r := newErasedTable(t)
	r.setTiered(false)
	r.runLeader(func() bool { return r.nodes[2].View().excisions.Reached > 0 })
	r.failOver(2, 1)
	r.leader().runAllWithPasses()
	r.wantISR(2, 3)
	r.wantOffsets(0, 1, 6)
}

func TestPostponedDeletionDoesNotAffectFollowers(t *testing.T) {
	r := newErasedTable(t)
	r.leader().w.config.MinInSync = 3
	r.setTiered(false)
	r.runLeader(r.bucketIsEmpty)
	r.wantLeaderLog("lower min.insync.replicas", 1)
	r.setTiered(true)
	r.elect(1)
	r.replicateKeeping(3)
}

func TestDeletionThatWaitsForAFollowerIsLogged(t *testing.T) {
	r := newErasedTable(t)
	r.failOver(1, 3)
	r.setTiered(false)
	r.runLeader(r.bucketIsEmpty)
	r.wantLeaderLog("waiting until all replicas are in sync", 1)
}

func TestDisablingRemoteStorageWithoutRewritesKeepsFollowers(t *testing.T) {
	r := newReplicatedTable(t, true, false)
	r.write("a=1 b=1 | c=1")
	r.wait(1)
	r.setTiered(false)
	if r.bucketIsEmpty() {
		t.Fatal("the leader uploaded nothing")
	}
	if n := r.runLeader(r.bucketIsEmpty); n != 3 || !r.bucketIsEmpty() || r.leader().View().excisions.Required != 0 {
		t.Fatalf("the smallest ISR had %d replicas, and the bucket has %v", n, r.first.rows.list())
	}
}

func TestFetchInFlightDoesNotUndoARevocation(t *testing.T) {
	r := newErasedTable(t)
	r.setTiered(false)
	inFlight, _ := r.leader().progress.Latest(2)
	r.runLeader(func() bool { return len(r.first.rows.inSync) == 2 })
	r.round(2) // node 2 discards its log
	r.leader().progress.Update(inFlight)
	r.leader().step(func(s *state) { s.isr.collectProgress(s) })
	r.leader().runAllWithPasses()
	r.wantISR(1, 3)
}

// newTableWithTwoMissedExcisions returns a partition whose followers have the level that an earlier
// release stored if the finish step reached only node 2, which now leads.
func newTableWithTwoMissedExcisions(t *testing.T) *replicatedTable {
	t.Helper()
	r := newReplicatedTable(t, false, true)
	r.deleteKey(true)
	r.compact(1)
	r.write("c=1 d=1")
	level := r.leader().View().excisions.Required - 1
	for _, n := range []tiers.NodeID{1, 3} {
		if err := r.nodes[n].s.local.SetErasureCheckpoint(excisionLevels{level, level}); err != nil {
			t.Fatal(err)
		}
	}
	r.elect(2)
	return r
}

func TestFollowersDiscardTheirLogsInTurn(t *testing.T) {
	r := newTableWithTwoMissedExcisions(t)
	r.replicateKeeping(1)
	r.wantISR(1, 2, 3)
	r.wantOnDisks(1, 3, 4)
	r.wantLeaderLog("follower must discard its log", 2)
}

func TestOfflineFollowerLosesItsTurnToDiscard(t *testing.T) {
	r := newTableWithTwoMissedExcisions(t)
	r.sync(1, 3)
	r.leader().runAllWithPasses()
	r.round(1) // node 1 discards its log and goes offline
	r.down = 1
	r.wait(2)
	r.wantISR(2, 3)
}
