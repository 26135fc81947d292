package partition

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/internal/read"
)

var errUnreachable = errors.New("the node is unreachable")

func (r *replicatedTable) fetchBatch(n tiers.NodeID) {
	r.t.Helper()
	if err := r.take(n, r.sendFetch(n, 1)); err != nil {
		r.t.Fatalf("node %d: %v", n, err)
	}
}

// interruptExcision runs a pass in which a step fails on node n, before or after it is applied.
func (r *replicatedTable) interruptExcision(n tiers.NodeID, failing ErasureStep, applied bool) CompactionResult {
	r.now = r.now.Add(time.Hour)
	r.catchUp(1 << 20)
	r.onExcise = func(to tiers.NodeID, step ErasureStep, run func() error) error {
		switch {
		case to != n || step != failing:
			return run()
		case applied:
			return errors.Join(run(), errUnreachable)
		}
		return errUnreachable
	}
	defer func() { r.onExcise = nil }()
	r.leader().runAllWithPasses()
	return r.leader().compact()
}

// onDisk returns the offsets of the records that a node stores.
func (r *replicatedTable) onDisk(n tiers.NodeID) (offsets []tiers.Offset) {
	r.t.Helper()
	r.eachStored(n, func(rec Record) { offsets = append(offsets, rec.Offset) })
	return offsets
}

// wantExcisedBelow checks that no replica stores a key below end that the leader has excised.
func (r *replicatedTable) wantExcisedBelow(end tiers.Offset) {
	r.t.Helper()
	live := r.onDisk(r.leads)
	for _, n := range r.replicas() {
		last := map[string]tiers.Offset{}
		r.eachStored(n, func(rec Record) { last[string(rec.Key)] = rec.Offset })
		for key, o := range last {
			if o < end && !slices.Contains(live, o) {
				r.t.Fatalf("node %d stores key %s at offset %d, which the leader has excised", n, key, o)
			}
		}
	}
}

// assignAgain makes the unassigned node a replica, lets it catch up and adds it to the ISR.
func (r *replicatedTable) assignAgain() {
	r.down, r.unassigned = 0, 0
	r.elect(r.leads)
	r.catchUp(1 << 20)
	r.failOver(r.leads, 0)
}

func (r *replicatedTable) eachStored(n tiers.NodeID, visit func(Record)) {
	r.t.Helper()
	v := r.nodes[n].View()
	for from := v.LocalLogStart; from < v.LogEnd; {
		raw, err := v.log.Files.Read(from, v.LogEnd, 1, true, nil)
		if err == nil {
			err = batch.NewDecoder(0).Records(raw, func(rec Record) bool { visit(rec); return true })
		}
		if err != nil {
			r.t.Fatalf("node %d at %d: %v", n, from, err)
		}
		from = read.NextAfter(raw, noLimit)
	}
}

func (r *replicatedTable) wantOnDisks(want ...tiers.Offset) {
	r.t.Helper()
	for _, n := range r.replicas() {
		if got := r.onDisk(n); !slices.Equal(got, want) {
			r.t.Fatalf("node %d stores offsets %v, want %v", n, got, want)
		}
	}
}

// configure changes the compaction settings from the next leader epoch on.
func (r *replicatedTable) configure(change func(*Compaction)) {
	for _, m := range r.nodes {
		change(&m.w.config.Compaction)
	}
}

// deleteKey writes offsets 0 to 2, and leaves key a's last record at 2 for the next pass to erase.
// A tombstone also needs a newer record.
func (r *replicatedTable) deleteKey(policy bool) {
	if policy {
		r.write("a=1 b=1 a=erase |")
		return
	}
	r.write("a=1 b=1 a |")
	r.compact(1) // stamps the delete horizon
}

func forEveryInterruption(t *testing.T, test func(t *testing.T, policy bool, n tiers.NodeID, step ErasureStep, applied bool)) {
	t.Helper()
	for _, step := range []ErasureStep{ErasurePrepare, ErasureCommit, ErasureFinish} {
		for i := range 8 {
			policy, n, applied := i&1 > 0, tiers.NodeID(2+i>>1&1), i&4 > 0
			t.Run(fmt.Sprintf("%s/policy=%t/node=%d/applied=%t", step, policy, n, applied), func(t *testing.T) { test(t, policy, n, step, applied) })
		}
	}
}

func TestPassExcisesFromAllReplicas(t *testing.T) {
	for _, policy := range []bool{false, true} {
		r := newReplicatedTable(t, false, policy)
		r.deleteKey(policy)
		r.write("a=2") // the followers' active segments reach beyond the leader's compacted range
		r.now = r.now.Add(time.Hour)
		if res := r.leader().compact(); res.Tombstones+res.PolicyDropped != 1 || res.Deferred != 0 || res.Kept != 1 {
			t.Fatalf("%+v", res)
		}
		r.wantOnDisks(1, 3)
		r.failOver(2, 1)
		if res := r.compact(2); res.Deferred != 0 {
			t.Fatalf("the finished excision is still pending: %+v", res)
		}
	}
}

func TestFollowerKeepsTheLastRecordOfAKey(t *testing.T) {
	r := newReplicatedTable(t, false, true)
	r.write("a=1 a=erase b=1 b")
	r.nodes[2].roll()
	r.compact(2)
	if res, got := r.compact(2), r.onDisk(2); res.Deferred != 2 || !slices.Equal(got, []tiers.Offset{1, 3}) {
		t.Fatalf("the follower stores %v after %+v", got, res)
	}
}

func TestCopyFromTwoLeadersRestoresNoKey(t *testing.T) {
	forEveryInterruption(t, func(t *testing.T, policy bool, n tiers.NodeID, step ErasureStep, applied bool) {
		t.Helper()
		for _, sources := range [][2]tiers.NodeID{{1, 2}, {2, 1}, {1, 3}, {3, 1}, {2, 3}, {3, 2}} {
			r, copier := newReplicatedTable(t, false, policy), 6-sources[0]-sources[1]
			r.deleteKey(policy)
			r.write("c=1")
			res := r.interruptExcision(n, step, applied)
			if !errors.Is(res.Err, errUnreachable) || res.Deferred != 1 || res.Tombstones+res.PolicyDropped != 0 {
				t.Fatalf("%+v", res)
			}
			r.failOver(sources[0], copier)
			r.crash(copier, func(*mem.FS) *mem.FS { return mem.New() })
			r.fetchBatch(copier) // the starting point
			r.fetchBatch(copier)
			r.failOver(sources[1], copier)
			r.down = 0
			r.catchUp(1)
			r.failOver(copier, 0)
			r.check()
		}
	})
}

func TestNewLeaderFinishesAnExcision(t *testing.T) {
	forEveryInterruption(t, func(t *testing.T, policy bool, n tiers.NodeID, step ErasureStep, applied bool) {
		t.Helper()
		r, next := newReplicatedTable(t, false, policy), 5-n
		r.deleteKey(policy)
		r.write("c=1")
		r.interruptExcision(n, step, applied)
		if step != ErasurePrepare { // the excision is decided, and the next leader no longer has its record
			r.configure(func(c *Compaction) { c.Policy = Policy{} })
		}
		r.crash(next, (*mem.FS).SyncedCopy)
		r.failOver(next, 1)
		if res := r.compact(next); step == ErasureCommit && res.Deferred != 1 {
			t.Fatalf("node 1 is offline with the record, but the pass reports %+v", res)
		}
		r.down = 0
		r.catchUp(1 << 20)
		r.failOver(next, 0)
		if step == ErasurePrepare {
			r.compact(next) // a follower's tombstone has no delete horizon yet
			r.compact(next)
		}
		r.wait(next)
		r.wantOnDisks(1, 3)
	})
}

func TestExcisionIsDiscardedWithItsHistory(t *testing.T) {
	r := newReplicatedTable(t, false, true)
	r.failOver(1, 0)
	r.write("a=1")
	early := r.nodes[3].w.fs.SyncedCopy()
	r.write("b=erase |")
	r.interruptExcision(3, ErasureCommit, false)
	r.crash(3, func(*mem.FS) *mem.FS { return early })
	r.first.rows.inSync = []tiers.NodeID{3} // an unclean election reuses offset 1
	r.elect(3)
	r.write("c=1 |")
	r.failOver(2, 0)
	r.replicate() // node 3 missed the prepare step, so it copies the log before an excision can run
	r.compact(2)
	r.wantOnDisks(0, 1)
}

func TestReassignedReplicaCopiesTheLogAgain(t *testing.T) {
	for _, wasPresent := range []string{"a=1 b=1", "a=1 b=1 a=erase"} {
		r := newReplicatedTable(t, false, true)
		r.write(wasPresent)
		r.unassigned = 3
		r.failOver(1, 0)
		r.write(strings.TrimPrefix("a=1 b=1 a=erase |", wasPresent))
		r.compact(1)
		r.crash(2, (*mem.FS).SyncedCopy)
		r.unassigned = 0
		r.failOver(2, 3)
		r.down = 0
		r.catchUp(1 << 20)
		r.wantOnDisks(1)

		r.failOver(2, 3) // the new copy is kept
		if next := r.sendFetch(3, 1); next.err != nil {
			t.Fatal(next.err)
		}
	}
}

func TestReplicaReturnsDuringAnExcision(t *testing.T) {
	for _, step := range []ErasureStep{ErasurePrepare, ErasureCommit, ErasureFinish} {
		for i := range 4 {
			r, leader, applied := newReplicatedTable(t, false, false), tiers.NodeID(1+i&1), i&2 > 0
			r.write("a=1 b=1")
			r.unassigned = 3
			r.failOver(1, 0)
			r.write("a | c=1")
			r.compact(1)
			r.interruptExcision(2, step, applied)
			r.failOver(leader, 0)
			r.assignAgain()
			r.failOver(1, 0)
			r.replicate() // node 3 leaves the ISR if only node 1 knows that it missed a step
			r.compact(1)
			r.wantOnDisks(1, 3)
		}
	}
}

func TestLeaderAdoptsAFollowersExcision(t *testing.T) {
	r := newReplicatedTable(t, false, true)
	r.deleteKey(true)
	r.interruptExcision(3, ErasureCommit, false)
	r.failOver(2, 1)
	r.crash(1, func(*mem.FS) *mem.FS { return mem.New() })
	r.down = 0
	r.catchUp(1 << 20) // node 1 gets neither the record nor the excision
	r.failOver(1, 0)
	r.compact(1)
	r.wantOnDisks(1)
}

func TestFollowerWithoutItsExcisionCheckpoint(t *testing.T) {
	r := newReplicatedTable(t, false, true)
	r.deleteKey(true)
	r.compact(1)
	if err := r.nodes[3].s.local.SetErasureCheckpoint("invalid"); err != nil {
		t.Fatal(err)
	}
	r.crash(3, (*mem.FS).SyncedCopy)
	for _, inSync := range []bool{true, false} {
		r.leader().step(func(s *state) { s.isr.Others[1].InSync = inSync })
		if r.fetchBatch(3); len(r.onDisk(3)) == 0 == inSync {
			t.Fatalf("in sync: %t, but the follower stores %v", inSync, r.onDisk(3))
		}
	}
	r.catchUp(1 << 20)
	r.wantOnDisks(1)
}

func TestReplicasAgreeOnALateRecord(t *testing.T) {
	for _, compactsFirst := range []tiers.NodeID{1, 2} {
		r := newReplicatedTable(t, false, false)
		r.configure(func(c *Compaction) { c.ByTimestamp = true })
		r.failOver(1, 0)
		r.write("a@9 b=1@3 |")
		r.compact(1)
		r.write("a=2@2 c=1@3") // outranked by the tombstone, which expires before node 1 closes this segment
		r.failOver(compactsFirst, 0)
		r.nodes[2].roll()
		r.nodes[2].compact()
		r.failOver(1, 0)
		r.now = r.now.Add(time.Hour)
		r.leader().compact()
		r.compact(1)
		r.compact(1)
		r.wantOnDisks(1, 3)
	}
}

func TestFollowerKeepsARecordThatAnEarlierOneOutranks(t *testing.T) {
	r := newReplicatedTable(t, false, false)
	r.configure(func(c *Compaction) { c.ByTimestamp = true })
	r.failOver(1, 0)
	r.write("a@9 b=1@3 |")
	r.compact(1)
	r.write("a=2@2")
	r.nodes[2].roll()
	r.nodes[2].compact()
	r.compact(1) // the tombstone expires before the leader sees the late record
	r.wantOnDisks(1, 2)
}

func TestProbationCountsDeferredDrops(t *testing.T) {
	for _, down := range []tiers.NodeID{0, 3} {
		r := newReplicatedTable(t, false, true)
		r.mapBytes = 2 * mapBytesPerExcised
		r.configure(func(c *Compaction) { c.Probation, c.MinDirtyRatio = 24*time.Hour, 0 })
		r.failOver(1, down)
		r.write("z=1 z=2 a=erase b=erase,c=erase |")
		r.wait(1)
		want := CompactionCounts{Kept: 1, Superseded: 1, PolicyDropped: 3, Probation: true}
		if got := r.leader().s.cleaner.last.CompactionCounts; got != want || len(r.onDisk(1)) != 5 {
			t.Fatalf("got %+v, want %+v", got, want)
		}
	}
}

func TestFetchOlderThanAnExcisionDiscardsNothing(t *testing.T) {
	r := newReplicatedTable(t, false, true)
	r.failOver(1, 3)
	r.down = 0
	r.write("b=1")
	r.leader().runAll() // node 3 joins the ISR during the epoch
	r.write("a=erase |")
	at, err := r.nodes[3].Position()
	if err != nil {
		t.Fatal(err)
	}
	r.compact(1)
	r.leader().step(func(s *state) { s.isr.Others[1].InSync = false })
	res, err := r.leader().fetchedBy(3, at, 1)
	if err != nil || !r.leader().s.isr.Others[1].Known {
		t.Fatalf("the leader did not count the fetch: %v", err)
	}
	// The follower does not rely on the leader for this.
	beyond := &Beyond{LogEnd: res.View.LogEnd, Epoch: tiers.NoEpoch, Erasure: res.View.excisions.Required}
	wantKind(t, r.take(3, reply{asked: at, b: beyond}), tiers.StaleFence)
	r.wantOnDisks(0)
}

func TestExcisionLargerThanItsLimit(t *testing.T) {
	r := newReplicatedTable(t, false, true)
	r.mapBytes = 2 * mapBytesPerExcised
	r.failOver(1, 0)
	r.write("a=1 b=1,c=1 z=1 | a=erase b=erase,c=erase d=erase e=erase |")
	commits := 0
	r.onExcise = func(n tiers.NodeID, step ErasureStep, run func() error) error {
		if n == 2 && step == ErasureCommit {
			commits++
		}
		return run()
	}
	if res := r.compact(1); res.PolicyDropped != 5 || res.Deferred != 0 || res.Kept != 1 || commits != 3 {
		t.Fatalf("%d commits: %+v", commits, res)
	}
	r.wantOnDisks(3)

	r.configure(func(c *Compaction) { c.MaxDropPercent = 70 })
	r.failOver(1, 0)
	r.write("a=erase b=erase c=erase |")
	if res := r.leader().compact(); res.Err == nil || len(r.onDisk(1)) != 4 {
		t.Fatalf("the drop limit counts only the first excision: %+v", res)
	}
}

func TestExcisionRemovesOutrankedRecords(t *testing.T) {
	r := newReplicatedTable(t, false, false)
	r.configure(func(c *Compaction) { c.ByTimestamp = true })
	r.failOver(1, 0)
	r.write("a=1@1 a@9 a=2@2 b=1@3 |")
	for range 3 {
		r.compact(1)
	}
	r.wantOnDisks(3)
}

func TestExcisionEndsWhenAFollowerLeavesTheISR(t *testing.T) {
	r := newReplicatedTable(t, false, true)
	r.write("a=erase b=1 |")
	leader := r.leader()
	leader.deps.Cleaner.Erase = func(ctx context.Context, _ tiers.NodeID, _ ErasureRequest) (*Erasure, error) {
		if err := leader.do(ctx, "test", func(s *state) { s.isr.Others[1].InSync = false }); err != nil {
			return nil, err
		}
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if res := leader.compact(); !errors.Is(res.Err, errLeftISR) || res.Deferred != 1 {
		t.Fatalf("%+v", res)
	}
	r.wantOnDisks(0, 1)
}

func TestFollowerRejectsExcisions(t *testing.T) {
	r := newReplicatedTable(t, false, false)
	r.write("a=1 b=1")
	for want, change := range map[tiers.Kind]func(*ErasureRequest){
		tiers.FencedLeaderEpoch: func(req *ErasureRequest) { req.Epoch-- },
		tiers.InvalidRequest:    func(req *ErasureRequest) { req.Offsets = []tiers.Offset{1, 0} },
		tiers.Conflict:          func(req *ErasureRequest) { req.LastEpoch++ },
		tiers.PolicyViolation:   func(*ErasureRequest) { r.nodes[2].s.config.Retention.LegalHold = true },
	} {
		req := ErasureRequest{r.first.id.ID, r.epoch, ErasureCommit, Erasure{1, 2, r.epoch, []tiers.Offset{0}}}
		change(&req)
		if _, err := r.excise(t.Context(), 2, req); tiers.KindOf(err) != want {
			t.Errorf("got %v, want %v", err, want)
		}
		r.nodes[2].s.config.Retention.LegalHold = false
	}
	r.wantOnDisks(0, 1)
}
