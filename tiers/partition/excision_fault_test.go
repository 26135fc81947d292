package partition

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// excisionFault is a disk fault during a pass, and the restart that follows it.
type excisionFault struct {
	name  string
	fault fsys.Fault
	left  func(disk *mem.FS, seed uint64) *mem.FS // nil: the node restarts only if its log is offline
}

func TestExcisionSurvivesEveryDiskFault(t *testing.T) {
	killed := func(disk *mem.FS, _ uint64) *mem.FS { return disk.KillCopy() }
	synced := func(disk *mem.FS, _ uint64) *mem.FS { return disk.SyncedCopy() }
	// A sticky fault freezes the disk at the operation, as a crash does.
	for _, f := range []excisionFault{
		{"failed", fsys.Fault{}, nil},
		{"applied but reported failed", fsys.Fault{Applied: true}, nil},
		{"kill", fsys.Fault{Sticky: true}, killed},
		{"power loss, least", fsys.Fault{Sticky: true}, synced},
		{"power loss, mixed", fsys.Fault{Sticky: true}, (*mem.FS).CrashCopy},
	} {
		for _, victim := range []tiers.NodeID{1, 2} { // the leader and a follower
			t.Run(fmt.Sprintf("%s/node=%d", f.name, victim), func(t *testing.T) {
				t.Parallel()
				f := f
				f.fault.Kinds = fsys.OpMutation
				defer func() { t.Logf("the last fault was at disk operation %d", f.fault.Skip) }()
				for exciseWithFault(t, victim, f) {
					f.fault.Skip++
				}
				if f.fault.Skip < 50 {
					t.Fatal("the pass had too few disk operations to include an excision")
				}
			})
		}
	}
}

// exciseWithFault excises an expired tombstone and a record that the policy drops. It reports whether
// the pass reached the fault.
func exciseWithFault(t *testing.T, victim tiers.NodeID, f excisionFault) bool {
	t.Helper()
	r, seed := newReplicatedTable(t, false, true), uint64(f.fault.Skip)
	m := r.nodes[victim]
	faulty := fsys.NewFaulty(m.w.fs)
	m.end()
	m.w.stop()
	m.driven, m.w.files = nil, faulty
	m.w.start()
	r.failOver(1, 0)
	r.write("a=1 b=1 c=1 a |")
	r.compact(1) // stamps the delete horizon
	r.write("c=erase d=1 |")
	r.now = r.now.Add(time.Hour)

	hits := faulty.Add(f.fault)
	res := r.leader().compact()
	hit := hits() > 0
	faulty.Clear()
	if res.Err == nil && r.leader().View().Err == nil {
		r.wantOnDisks(1, 5)
	} else if !hit {
		t.Fatal(res.Err)
	}
	leaders := []uint64{seed, seed + 1, seed + 2} // every node leads once, and the seed selects the last
	switch {
	case f.left != nil:
		r.crash(victim, func(disk *mem.FS) *mem.FS { return f.left(disk, seed) })
	case m.View().Err != nil:
		r.crash(victim, (*mem.FS).KillCopy)
	default:
		leaders = nil // the leader retries in the same epoch
	}
	r.wantNoExposedValue(0, 3)
	r.wantNoExposedValue(2, 4)
	for _, i := range leaders {
		r.failOver(tiers.NodeID(1+i%3), 0)
		r.check()
	}
	r.write("|")
	r.compact(r.leads)
	if r.leads != 1 && slices.Contains(r.onDisk(r.leads), 3) { // the first pass stamped this replica's tombstone
		r.compact(r.leads)
	}
	r.check()
	r.wantOnDisks(1, 5)
	r.wantISR(1, 2, 3)
	for n, m := range r.nodes {
		if e := m.s.excisions; e.Pending != nil {
			t.Fatalf("node %d still stores the excision %+v", n, e.Pending)
		}
	}
	return hit
}

// wantNoExposedValue checks CMP-K8 for the key that has an old value and a last record at these
// offsets.
func (r *replicatedTable) wantNoExposedValue(old, last tiers.Offset) {
	r.t.Helper()
	var hasOld, lacksLast tiers.NodeID
	for _, n := range r.replicas() {
		stored := r.onDisk(n)
		if slices.Contains(stored, old) {
			hasOld = n
		}
		if !slices.Contains(stored, last) {
			lacksLast = n
		}
	}
	if hasOld != 0 && lacksLast != 0 {
		r.t.Fatalf("node %d has removed offset %d while node %d stores offset %d", lacksLast, last, hasOld, old)
	}
}
