package partition

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// newErasedTable returns a tiered partition whose leader has removed keys a and b. The followers
// still store them. The first remote segment is not a rewrite, and offset 6 is not uploaded.
func newErasedTable(t *testing.T) *replicatedTable {
	t.Helper()
	r := newReplicatedTable(t, true, true)
	for _, m := range r.nodes {
		m.w.config.Local.SegmentBytes = 250 // the cleaner does not merge these segments
	}
	r.failOver(1, 0)
	r.write("x=1,y=1 | a=1,b=1 a,b=erase | z=1")
	r.compact(1)
	r.compact(1)
	r.wantOffsets(0, 1, 6)
	return r
}

// setTiered enables remote storage, or disables it with remote.log.delete.on.disable=true.
func (r *replicatedTable) setTiered(on bool) {
	for _, m := range r.nodes {
		m.w.config.Remote, m.w.config.Retention.ForgetRemote = on, !on
		m.configure(func(c *Config) { *c = m.w.config })
	}
}

// runLeader runs the leader's jobs one at a time, and replicates whenever there is none. It stops
// when done returns true or after maxLeaderSteps, and returns the smallest ISR size that it saw.
func (r *replicatedTable) runLeader(done func() bool) (smallestISR int) {
	smallestISR = len(r.first.rows.inSync)
	for i := 0; i < maxLeaderSteps && !done(); i++ {
		if l := r.leader(); len(l.jobs) > 0 {
			l.serve(l.take(l.jobs[0].point().Name))
		} else {
			l.step((*state).onTick)
			r.now = r.now.Add(time.Hour)
			r.catchUp(1 << 20)
		}
		smallestISR = min(smallestISR, len(r.first.rows.inSync))
	}
	return smallestISR
}

const maxLeaderSteps = 50

func (r *replicatedTable) bucketIsEmpty() bool { return len(r.first.rows.list()) == 0 }

// wantDisabled completes the deletion, and checks that every replica can lead with the same records.
func (r *replicatedTable) wantDisabled() {
	r.t.Helper()
	if r.runLeader(r.bucketIsEmpty); !r.bucketIsEmpty() {
		r.t.Fatalf("the bucket still has %v", r.first.rows.list())
	}
	if inSync := r.first.rows.inSync; len(inSync) != len(r.replicas()) {
		r.t.Fatalf("the ISR is %v", inSync)
	}
	r.wantEveryLeader()
}

func (r *replicatedTable) wantEveryLeader() {
	r.t.Helper()
	for _, n := range r.replicas() {
		r.failOver(n, 0)
		r.wantOffsets(0, 1, 6)
	}
}

func TestDisablingRemoteStorageUpdatesRunningFollowers(t *testing.T) {
	for _, evicted := range []bool{false, true} {
		t.Run(fmt.Sprint("evicted=", evicted), func(t *testing.T) {
			r := newErasedTable(t)
			for i := 0; evicted && i < 3; i++ {
				r.wait(2)
			}
			if start := r.nodes[2].View().LocalLogStart; evicted != (start > 0) {
				t.Fatalf("the follower's local log starts at %d", start)
			}
			r.setTiered(false)
			if n := r.runLeader(r.bucketIsEmpty); n < 2 {
				t.Fatalf("the ISR shrank to %d replica", n)
			}
			r.wantDisabled()
		})
	}
}

func TestDisablingRemoteStorageUpdatesAnOfflineFollower(t *testing.T) {
	r := newErasedTable(t)
	r.failOver(1, 3)
	r.setTiered(false)
	if n := r.runLeader(r.bucketIsEmpty); n < 2 {
		t.Fatalf("the ISR shrank to %d replica", n)
	}
	r.crash(3, (*mem.FS).SyncedCopy)
	r.down = 0
	r.wantDisabled()
}

func TestDisablingRemoteStorageUpdatesAReassignedFollower(t *testing.T) {
	r := newErasedTable(t)
	r.unassigned = 3
	r.failOver(1, 0)
	r.setTiered(false)
	r.wantDisabled()
	r.assignAgain()
	r.wantEveryLeader()
}

func TestDisablingRemoteStorageKeepsMinInSyncReplicas(t *testing.T) {
	r := newErasedTable(t)
	r.leader().w.config.MinInSync = 3
	r.setTiered(false)
	before := r.first.rows.list()
	if n, after := r.runLeader(r.bucketIsEmpty), r.first.rows.list(); n != 3 || !slices.Equal(after, before) {
		t.Fatalf("the smallest ISR had %d replicas, and the bucket has %v of %v", n, after, before)
	}
	r.leader().configure(func(c *Config) { c.MinInSync = 2 })
	r.wantDisabled()
}

func TestDisablingRemoteStorageKeepsFollowersIfTheLeaderIsOutdated(t *testing.T) {
	r := newErasedTable(t)
	r.failOver(2, 0)
	r.setTiered(false)
	if n := r.runLeader(r.bucketIsEmpty); n != 3 {
		t.Fatalf("the ISR shrank to %d replicas", n)
	}
	r.wantOffsets(0, 1, 6)
	r.failOver(1, 0)
	r.wantDisabled()
}

func TestDisablingRemoteStorageSurvivesAFailoverAtEveryStep(t *testing.T) {
	for steps, finished := 0, false; !finished; steps++ {
		for _, next := range []tiers.NodeID{2, 3} {
			r := newErasedTable(t)
			r.setTiered(false)
			left := steps
			r.runLeader(func() bool { left--; return left < 0 })
			finished = r.bucketIsEmpty() || steps > maxLeaderSteps
			if !slices.Contains(r.first.rows.inSync, next) {
				continue
			}
			r.elect(next)
			r.runLeader(r.bucketIsEmpty)
			r.wantOffsets(0, 1, 6)
			r.failOver(1, 0)
			r.wantDisabled()
		}
	}
}

func TestDisablingRemoteStorageSurvivesAFailoverDuringTheDeletion(t *testing.T) {
	r := newErasedTable(t)
	r.setTiered(false)
	marked := 0
	r.first.rows.fault = func(op string) (bool, error) {
		if marked += int(count(op == "delete-started")); op == "delete-started" && marked > 1 {
			return false, errUnreachable
		}
		return false, nil
	}
	if r.runLeader(func() bool { return marked > 1 }); marked < 2 {
		t.Fatal("the deletion did not start")
	}
	r.wantEveryLeader()
}

func TestDisablingRemoteStorageAgainUpdatesFollowersAgain(t *testing.T) {
	r := newErasedTable(t)
	r.setTiered(false)
	r.runLeader(func() bool { return r.nodes[2].View().excisions.Reached > 0 })
	r.setTiered(true)
	for range 3 {
		r.wait(1)
		r.wait(2)
	}
	if r.nodes[2].View().LocalLogStart == 0 {
		t.Fatal("the follower did not evict its copy")
	}
	r.setTiered(false)
	r.wantDisabled()
}

// evictedTable returns a table whose followers have evicted their outdated segments, so that only
// node 1 and the bucket have offsets 0 and 1.
func evictedTable(t *testing.T) *replicatedTable {
	t.Helper()
	r := newErasedTable(t)
	for range 3 {
		r.wait(2)
	}
	if start := r.nodes[2].View().LocalLogStart; start <= 1 {
		t.Fatalf("the follower's local log starts at %d", start)
	}
	return r
}

func TestDisablingRemoteStorageKeepsRecordsThatANewLeaderHasEvicted(t *testing.T) {
	r := evictedTable(t)
	r.setTiered(false)
	r.failOver(2, 0)
	r.runLeader(r.bucketIsEmpty)
	r.wantOffsets(0, 1, 6)
	r.failOver(1, 0)
	r.wantDisabled()
}

// wantOnlyLocalRecords completes the deletion, and checks that it included the evicted offsets.
func (r *replicatedTable) wantOnlyLocalRecords() {
	r.t.Helper()
	r.runLeader(r.bucketIsEmpty)
	if start := r.leader().View().LogStart; start != 6 || !r.bucketIsEmpty() {
		r.t.Fatalf("the log starts at %d, and the bucket has %v", start, r.first.rows.list())
	}
}

// The operator confirms the deletion of the records that the current leader does not have on disk.
func TestDisablingRemoteStorageDeletesRecordsThatTheLeaderHasEvicted(t *testing.T) {
	r := evictedTable(t)
	r.failOver(2, 0)
	r.setTiered(false)
	r.wantOnlyLocalRecords()
}

func TestDisablingRemoteStorageResumesOnTheNodeThatCompacted(t *testing.T) {
	r := evictedTable(t)
	l := r.leader()
	l.w.config.Retention = keep(func(c *Retention) { c.Local.Bytes = 0 })
	r.setTiered(true)
	r.runLeader(func() bool { return l.View().LocalLogStart == 6 })
	r.setTiered(false)
	r.failOver(1, 0)
	r.wantOnlyLocalRecords()
}
