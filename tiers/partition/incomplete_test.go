package partition

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
)

const historyDir = "/data/orders-0/h1/"

// editFile kills a node and changes one of its files. The node's log stays closed.
func (r *sealRig) editFile(m *member, name string, edit func([]byte) []byte) {
	r.t.Helper()
	f := m.w.fs.KillCopy()
	b, err := fsys.ReadFile(f, historyDir+name)
	r.must(err)
	r.must(fsys.WriteFileAtomic(f, historyDir+name, edit(b), 0o600))
	m.w.crash(f)
	m.driven = nil
}

// damageLog is editFile for the first segment, after a checkpoint.
func (r *sealRig) damageLog(m *member, edit func([]byte) []byte) {
	r.t.Helper()
	r.must(m.w.disk.Checkpoint())
	r.editFile(m, firstLog, edit)
}

const firstLog = "00000000000000000000.log"

// These edits are for a segment of three batches.
func keepFirstBatch(b []byte) []byte     { return b[:len(b)/3] }
func corruptSecondBatch(b []byte) []byte { b[len(b)/2] ^= 1; return b }

func (r *sealRig) openError(n tiers.NodeID) error {
	w := r.nodes[n].w
	_, err := openState(r.t.Context(), r.identity(n), w.config, w.deps(nil))
	return err
}

func TestShortReplicaOpensOnlyOutsideTheISR(t *testing.T) {
	for _, phase := range []seal.Phase{seal.Classic, seal.Phase1} {
		withSealRig(t, func(r *sealRig) {
			r.lead(1, nodeA, nodeB)
			r.write(30)
			if phase != seal.Classic {
				r.switchTo(phase)
			}
			r.damageLog(r.b, keepFirstBatch)
			r.b.w.tweak = func(d *Deps) { d.AcceptLoss = true } // nothing is lost while A has it
			r.appoint(5, nodeB, nodeA)
			r.equal(errors.Is(r.openError(nodeB), ErrIncomplete), true)
			r.appoint(6, nodeA, nodeB)
			r.equal(errors.Is(r.openError(nodeB), ErrIncomplete), true)
			r.lead(7, nodeA)
			r.assume(nodeB)
			r.sync(nodeB)
			r.equal(r.b.localLog(), "{1:0} [0,30)")
		})
	}
}

func TestFollowersPassALossThatTheLastReplicaAccepted(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.lead(1, nodeA, nodeB, nodeC)
		r.write(10)
		r.first.rows.inSync = []tiers.NodeID{nodeA, nodeB} // C ends before the loss, and B inside it
		r.write(20)
		r.lead(2, nodeA)
		r.write(30)
		r.damageLog(r.a, keepFirstBatch)
		r.appoint(3, nodeA)
		r.equal(strings.Contains(fmt.Sprint(r.openError(nodeA)), "without offsets [10,30)"), true)
		r.a.w.tweak = func(d *Deps) { d.AcceptLoss = true }
		r.elect(nodeA)
		r.sync(nodeB, nodeC)
		r.a.runOnly("insync")
		r.equal(r.first.rows.inSync, "[1 2 3]")
		r.write(40)
		r.equal(r.a.log(), "{1:0, 2:20, 4:30} [0,40) HW 40")
		r.equal(r.readFrom(r.a, 0), 10)
		r.equal(r.readFrom(r.a, 30), 40)
		inGap, err := r.a.Read(t.Context(), readAt(10))
		r.must(err)
		after, err := r.a.Read(t.Context(), readAt(30))
		r.must(err)
		r.equal(inGap.Records, after.Records)
	})
}

func TestDamagedReplicaFetchesItsRecordsAgain(t *testing.T) {
	for name, damage := range map[string]func(*sealRig){
		"cut":                      func(r *sealRig) { r.damageLog(r.b, func(b []byte) []byte { return b[:len(b)-7] }) },
		"corrupt":                  func(r *sealRig) { r.damageLog(r.b, corruptSecondBatch) },
		"above the recovery point": func(r *sealRig) { r.editFile(r.b, firstLog, corruptSecondBatch) },
	} {
		t.Run(name, func(t *testing.T) {
			withSealRig(t, func(r *sealRig) {
				r.lead(1, nodeA, nodeB)
				r.write(30)
				damage(r)
				r.lead(2, nodeA, nodeB)
				r.equal(r.b.Incomplete(), true)
				r.appoint(3, nodeA)
				r.elect(nodeA)
				r.sync(nodeB)
				r.equal(r.b.Incomplete(), false)
				_, err := r.b.w.fs.Stat(historyDir + "00000000000000000000.truncated.stray")
				r.must(err)
				r.lead(5, nodeB)
				r.wantLog("{1:0}", 0, 30)
			})
		})
	}
}

// uploadAndEvict retries uploads and then evicts all that local retention may.
func (r *sealRig) uploadAndEvict(m *member) {
	for range 6 {
		r.now = r.now.Add(time.Minute)
		m.runOnly("copy")
	}
	m.step(func(s *state) { s.evictor.evictTo(s, s.evictableEnd(s.marks())) })
	m.runOnly("free")
}

func TestOnlyTheLastInSyncReplicaEvictsPastDamage(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.lead(1, nodeA, nodeB)
		r.writeSegments(30)
		r.a.w.gaps = true
		r.damageLog(r.a, corruptSecondBatch)
		r.lead(2, nodeA, nodeB)
		r.uploadAndEvict(r.a)
		r.equal(r.a.localBases(), "[0 30]")
		r.lead(3, nodeA)
		r.writeSegments(40)
		r.uploadAndEvict(r.a)
		r.equal(r.a.localBases(), "[40]")

		// B has the only copy of [10,20), and must not drop it to catch up.
		r.assume(nodeB)
		wantKind(t, r.take(nodeB, r.sendFetch(nodeB, 1<<20)), tiers.RemoteUnavailable)
		r.equal(r.b.localLog(), "{1:0} [0,30)")
	})
}

// The bucket starts at 20 and the disk at 60. Only the operator may give up [0,20).
func TestOnlyTheOperatorGivesUpAMissingPrefix(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.lead(1, nodeA)
		r.writeSegments(20, 60)
		r.uploadAndEvict(r.a)
		maps.DeleteFunc(r.first.rows.byID, func(_ tiers.SegmentID, s tiers.RemoteSegment) bool { return s.Base == 0 })
		r.a.w.gaps = true
		r.switchTo(seal.Phase1)
		r.crash(nodeA, (*mem.FS).KillCopy)
		r.equal(r.first.rows.start, 0)
		r.equal(r.a.View().log.Holes(), "[{0 20}]")
		r.equal(r.ready(), false)
		r.trimTo(20)
		r.switchTo(seal.Phase2)
		r.wantLog("{1:20}", 20, 60)
	})
}

func TestEpochCheckpointOfAReplicaCannotHideRemoteSegments(t *testing.T) {
	for _, leader := range []tiers.NodeID{nodeA, nodeB} {
		withSealRig(t, func(r *sealRig) {
			for i := range 3 {
				r.lead(tiers.LeaderEpoch(i+1), nodeA, nodeB)
				r.writeSegments(tiers.Offset(10*i + 10))
			}
			r.uploadAndEvict(r.a)
			r.editFile(r.a, "leader-epoch-checkpoint", func([]byte) []byte { return []byte("0\n2\n1 0\n3 20\n") })
			r.appoint(4, leader)
			r.assume(nodeA)
			r.lead(5, nodeA)
			r.wantLog("{1:0, 2:10, 3:20}", 0, 30)
		})
	}
}

func TestLastReplicaResumesAfterASegmentWithoutMetadata(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.lead(1, nodeA)
		r.writeSegments(10)
		r.a.runOnly("copy")
		r.must(r.first.bucket.Delete(r.t.Context(), remote.MetaKey(r.a.s.rowList()[0])))
		r.appoint(2, nodeA)
		r.crash(nodeA, emptyDisk)
		r.equal(r.a.View().LogEnd, 10)
		r.equal(len(r.a.Damage()), 1)
	})
}
