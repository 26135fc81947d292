package partition

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/internal/read"
)

// replicatedTable is a compacted partition with three replicas, and the table that it must hold.
type replicatedTable struct {
	*cluster
	now   time.Time
	table map[string]string
	down  tiers.NodeID // does not fetch; 0 if all do

	mapBytes int64 // applies from the next leader epoch
	exciseMu sync.Mutex
	onExcise func(n tiers.NodeID, step ErasureStep, run func() error) error // replaces a follower's step, if set
}

// newReplicatedTable optionally sets a policy that erases the keys whose value is "erase".
func newReplicatedTable(t *testing.T, tiered, policy bool) *replicatedTable {
	t.Helper()
	r := &replicatedTable{now: time.Now(), table: map[string]string{}}
	r.cluster = newClusterWith(t, 3, func(w *world) {
		w.now = func() time.Time { return r.now }
		w.config.Remote, w.config.Compaction = tiered, Compaction{On: true, MinDirtyRatio: 1, MaxDropPercent: 100}
		w.config.Local.SegmentBytes = 600
		if policy {
			w.config.Compaction.Policy = Policy{Module: "test"}
		}
		w.tweak = func(d *Deps) {
			d.Cleaner.Rewrites = w.rows
			d.Cleaner.Policies = verdictFunc(func(rec plugins.Record) (bool, error) { return rec.Superseded || string(rec.Value) == "erase", nil })
			d.Cleaner.Erase, d.Cleaner.MapBytes = r.excise, r.mapBytes
		}
	})
	t.Cleanup(r.end)
	return r
}

// excise delivers a leader's request to a follower.
func (r *replicatedTable) excise(
	ctx context.Context, n tiers.NodeID, req ErasureRequest,
) (pending *Erasure, err error) {
	r.exciseMu.Lock()
	defer r.exciseMu.Unlock()
	run := func() (err error) {
		r.nodes[n].serveCall(func() { pending, err = r.nodes[n].Erase(ctx, req) })
		return err
	}
	if r.onExcise != nil {
		err = r.onExcise(n, req.Step, run)
	} else {
		err = run()
	}
	return pending, err
}

func (r *replicatedTable) leader() *member { return r.nodes[r.leads] }

// write appends and replicates batches in the notation of cleanRig.write. "|" rolls the leader.
func (r *replicatedTable) write(script string) {
	for word := range strings.FieldsSeq(script) {
		if word == "|" {
			r.leader().roll()
			continue
		}
		recs := scriptRecords(word)
		raw, err := batch.Builder{ProducerID: -1}.Build(recs)
		if err != nil || r.leader().append(raw)[0].err != nil {
			r.t.Fatalf("cannot append %s", word)
		}
		for _, rec := range recs {
			applyRecord(r.table, rec)
		}
	}
	r.catchUp(1 << 20)
}

func applyRecord(table map[string]string, rec Record) {
	if table[string(rec.Key)] = string(rec.Value); rec.Value == nil || string(rec.Value) == "erase" {
		delete(table, string(rec.Key))
	}
}

func (r *replicatedTable) catchUp(fetchBytes int) {
	for _, n := range slices.Repeat(r.replicas(), 3) {
		for more := n != r.leads && n != r.down; more; more = r.nodes[n].View().LogEnd < r.leader().View().LogEnd {
			if err := r.take(n, r.sendFetch(n, fetchBytes)); err != nil {
				r.t.Fatalf("node %d: %v", n, err)
			}
		}
	}
}

// failOver starts a leader epoch in which the node down is out of sync.
func (r *replicatedTable) failOver(leader, down tiers.NodeID) {
	r.down = down
	r.first.rows.inSync = slices.DeleteFunc(r.replicas(), func(n tiers.NodeID) bool { return n == down })
	r.elect(leader)
	r.catchUp(1 << 20)
}

// wait advances the clock and runs the background work of a node.
func (r *replicatedTable) wait(n tiers.NodeID) {
	r.now = r.now.Add(time.Hour)
	r.catchUp(1 << 20)
	r.nodes[n].step((*state).onTick)
	r.nodes[n].runAllWithPasses()
}

func (r *replicatedTable) compact(n tiers.NodeID) CompactionResult {
	r.wait(n)
	res := r.nodes[n].compact()
	if res.Err != nil {
		r.t.Fatal(res.Err)
	}
	return res
}

// check compares the leader's log with the table and returns its offsets.
func (r *replicatedTable) check() (offsets []tiers.Offset) {
	r.t.Helper()
	got := map[string]string{}
	for req := readAt(0); req.From < r.leader().View().LogEnd; {
		req.MaxBytes = 1
		res, err := r.leader().Read(r.t.Context(), req)
		if err == nil {
			err = batch.NewDecoder(0).Records(res.Records, func(rec Record) bool {
				applyRecord(got, rec)
				offsets = append(offsets, rec.Offset)
				return true
			})
		}
		if err != nil {
			r.t.Fatalf("read at %d: %v", req.From, err)
		}
		req.From = read.NextAfter(res.Records, noLimit)
	}
	if !maps.Equal(got, r.table) {
		r.t.Fatalf("node %d has %v, want %v", r.leads, got, r.table)
	}
	return offsets
}

func (r *replicatedTable) wantOffsets(want ...tiers.Offset) {
	r.t.Helper()
	if got := r.check(); !slices.Equal(got, want) {
		r.t.Fatalf("node %d has offsets %v, want %v", r.leads, got, want)
	}
}

func TestFollowerRollsAtSegmentBytes(t *testing.T) {
	r := newReplicatedTable(t, false, false)
	r.write(strings.Repeat("a=1 ", 30))
	if leader, follower := r.compact(1), r.compact(2); leader.End == 0 || follower.End != leader.End {
		t.Fatalf("the leader compacted up to %d, the follower up to %d", leader.End, follower.End)
	}
}

func TestOfflineReplicaDoesNotRestoreDeletedKeys(t *testing.T) {
	for _, tiered := range []bool{false, true} {
		t.Run(fmt.Sprint("tiered=", tiered), func(t *testing.T) {
			r := newReplicatedTable(t, tiered, true)
			r.write("a=1 b=1 c=1")
			r.failOver(1, 3)
			r.write("a b=erase |")
			r.compact(1)
			r.compact(1)
			r.down = 0
			r.write("d=1")
			r.failOver(3, 0)
			r.check()
			r.write("|")
			r.compact(3)
			r.wantOffsets(2, 5)
		})
	}
}

func TestNewLeaderDoesNotRestoreErasedRecords(t *testing.T) {
	r := newReplicatedTable(t, true, true)
	r.write("a=erase@9 b=1@1 | c=1@2")
	r.compact(1)
	r.failOver(2, 0)
	r.wantOffsets(1, 2)
	for ts, want := range map[int64]tiers.Offset{0: 1, MaxTimestamp: 2} {
		if at, err := r.leader().ListOffset(t.Context(), ts, ReadCommitted, tiers.NoEpoch); err != nil || at.Offset != want {
			t.Errorf("timestamp %d: %+v, %v, want offset %d", ts, at, err, want)
		}
	}
	r.write("|") // the new leader's segment [0,3) covers the rewrite
	r.wait(2)
	r.wantOffsets(1, 2)
}

func TestRewriteOfTheSameSizeOutdatesASegment(t *testing.T) {
	r := newReplicatedTable(t, true, true)
	// The erased record has 30 bytes, and the delete horizon adds 3 to each tombstone.
	r.write(strings.ReplaceAll("a=erase@,b@,c@,d@,e@,f@,g@,h@,i@,j@,k@ |", "@", fmt.Sprint("@", r.now.UnixMilli())))
	r.nodes[2].roll()
	if res := r.compact(1); res.Written != 1 || res.BytesAfter != res.BytesBefore {
		t.Fatalf("want a rewrite of the same size: %+v", res)
	}
	r.crash(1, (*mem.FS).SyncedCopy)
	if end := r.leader().View().log.OutdatedEnd; end != 0 {
		t.Fatalf("after a restart, the leader's own rewrite is outdated up to %d", end)
	}
	r.failOver(2, 0)
	r.wantOffsets(1, 2, 3, 4, 5, 6, 7, 8, 9, 10)
	r.configure(func(c *Compaction) { c.Policy = Policy{} })
	r.failOver(2, 0)
	r.compact(2)
	r.wantOffsets(10) // the newest record
}

func TestLostRewriteIsNotReplacedByAnOutdatedSegment(t *testing.T) {
	r := newReplicatedTable(t, true, true)
	r.write("a=erase b=1 | c=1")
	r.compact(1)
	if err := r.first.bucket.Delete(t.Context(), r.first.rows.keysOf()[0]); err != nil {
		t.Fatal(err)
	}
	r.failOver(2, 0)
	r.write("|")
	r.wait(2)
	r.wait(2)
	if res, err := r.leader().Read(t.Context(), readAt(0)); err == nil || r.leader().View().LocalLogStart != 0 {
		t.Fatalf("read %v; %+v", values(t, res.Records), r.leader().View().Watermarks)
	}
}

func TestErasedRecordsLeaveFollowers(t *testing.T) {
	for _, tiered := range []bool{false, true} {
		r := newReplicatedTable(t, tiered, true)
		r.write("a=erase b=1 |")
		r.compact(1)
		r.nodes[2].s.config.Compaction.MinDirtyRatio = 0.5
		for range 3 { // reload the index, roll, evict
			r.wait(2)
		}
		v := r.nodes[2].View()
		if raw, err := v.log.Files.Read(v.LocalLogStart, v.LogEnd, 1<<20, true, nil); err != nil || values(t, raw)[0] != "" {
			t.Errorf("tiered %t: the follower's disk has %v, %v", tiered, values(t, raw), err)
		}
	}
}

func TestFollowerDoesNotReportAReplacedSegmentAsLost(t *testing.T) {
	r := newReplicatedTable(t, true, false)
	follower := r.nodes[2]
	r.write("a=1 a=2 |")
	follower.roll()
	r.wait(1)
	r.wait(2)
	r.compact(1)
	r.wait(1)
	follower.step(func(s *state) { s.evictor.evictTo(s, 2) })
	follower.runAll()
	if gone := follower.View().Gone; gone != nil {
		t.Fatal(gone.Err)
	}
}

func TestFollowerResumesInsideAnEmptyBatch(t *testing.T) {
	r := newReplicatedTable(t, false, false)
	r.write("a=0 a=1 a=2")
	r.failOver(1, 3)
	r.write("a=3 a=4")
	for range 2 { // node 3 stops at offset 5, inside the hole that compaction leaves
		r.round(3)
	}
	r.write("a=5 a=6 |")
	r.compact(1)
	r.crash(2, func(*mem.FS) *mem.FS { return mem.New() })
	r.catchUp(1)
	r.failOver(2, 0)
	r.failOver(3, 0)
	r.check()
}

func TestReplicatedCompactionModel(t *testing.T) {
	seeds := uint64(24)
	if os.Getenv("STRANDLINE_SOAK") != "" {
		seeds = 1000
	} else if testing.Short() {
		seeds = 4
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			tiered, rng := seed%2 == 0, rand.New(rand.NewPCG(seed, 0))
			r := newReplicatedTable(t, tiered, seed%4 < 2)
			var before []tiers.Offset
			for step := range 120 {
				end := r.leader().View().LogEnd
				r.randomStep(rng, step, tiered)
				after := r.check()
				if tiered && slices.ContainsFunc(after, func(o tiers.Offset) bool { return o < end && !slices.Contains(before, o) }) {
					t.Fatalf("step %d: removed records came back: %v, then %v", step, before, after)
				}
				before = after
			}
			r.write("z=1 |")
			if res := r.compact(r.leads); res.End != r.leader().View().LogEnd {
				t.Fatalf("compaction stops at %d:\n%s", res.End, r.leader().w.noise)
			}
		})
	}
}

func (r *replicatedTable) randomStep(rng *rand.Rand, step int, tiered bool) {
	n := r.replicas()[rng.IntN(len(r.replicas()))]
	record := func() string {
		return fmt.Sprint(rng.IntN(12)) + []string{"", "=erase", "=x", fmt.Sprint("=", step)}[rng.IntN(4)]
	}
	switch op := rng.IntN(16); {
	case op == 0:
		r.nodes[n].roll()
	case op == 1:
		r.wait(n)
	case op < 4 && tiered:
		r.compact(r.leads)
	case op < 4:
		if res := r.compact(n); n == r.leads && r.down == 0 && res.Deferred == 0 && r.nodes[n].s.config.Compaction.hasPolicy() {
			r.wantExcisedBelow(res.End)
		}
	case op == 4 && n != r.down:
		r.failOver(n, r.down)
	case op == 5 && n != r.leads:
		r.down = 0
		r.catchUp(1 + rng.IntN(300))
		r.failOver(r.leads, n*tiers.NodeID(rng.IntN(2)))
	case op == 6 && n != r.leads:
		r.crash(n, (*mem.FS).SyncedCopy)
	case op == 7 && n == r.down:
		r.crash(n, func(*mem.FS) *mem.FS { return mem.New() })
	case op == 8 && r.down != 0: // a copy of the log that the next leader continues
		for i := rng.IntN(3); i >= 0 && r.nodes[r.down].View().LogEnd < r.leader().View().LogEnd; i-- {
			r.fetchBatch(r.down)
		}
	case op == 9 && !tiered:
		r.interruptExcision(n, []ErasureStep{ErasurePrepare, ErasureCommit, ErasureFinish}[rng.IntN(3)], rng.IntN(2) == 0)
	case op == 10 && r.unassigned != 0: // the node returns with its old log
		r.assignAgain()
	case op == 10 && r.down == 0 && n != r.leads:
		r.unassigned = n
		r.failOver(r.leads, 0)
	default:
		r.write(record() + " " + record() + "," + record())
	}
}
