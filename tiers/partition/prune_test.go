package partition

import (
	"maps"
	"testing"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
)

func TestPruneOfAReplacedOwner(t *testing.T) {
	for _, newEpoch := range []bool{true, false} {
		withSealRig(t, func(r *sealRig) {
			r.switched()
			r.writeSegments(120)
			r.a.runOnly("copy")
			old := r.a.driven
			if newEpoch {
				r.lead(5, nodeB)
			} else {
				r.crash(nodeA, emptyDisk)
			}
			old.run("prune.computed")
			wantKind(r.t, old.View().WAL.Err, tiers.StaleFence)
			r.equal(r.walRange(), "[100,120)")

			m := r.nodes[r.leads] // crashes before it learns that its own prune was committed
			m.take("prune.computed").run(r.t.Context(), m.tools())
			r.crash(r.leads, (*mem.FS).SyncedCopy)
			r.equal(r.walRange(), "[120,120)")
			r.wantLog(switchedLineage, 0, 120)
		})
	}
}

func TestPrunerVerifiesTheSegment(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.switched()
		r.writeSegments(120)
		r.a.runOnly("copy")
		r.must(r.first.bucket.Delete(r.t.Context(), remote.SegmentKey(r.first.rowAt(t, 100))))
		r.a.run("prune.computed")
		r.equal(r.walRange(), "[100,120)")
		for range 3 { // the segment is uploaded again
			r.a.retainAfter(&r.now, retainEvery)
		}
		r.equal(r.walRange(), "[120,120)")
		r.crash(nodeA, emptyDisk)
		r.wantLog(switchedLineage, 0, 120)
	})
}

// Without its row and without a local copy, the segment would leave a hole that no upload fills.
func TestPrunerKeepsTheRowOfAnEvictedSegment(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.switched()
		r.writeSegments(120)
		r.a.runOnly("copy")
		before := r.uploaded()
		r.a.step(func(s *state) { s.evictor.evictTo(s, 120) })
		verified := r.a.take("free.look").run(t.Context(), r.a.tools())
		r.must(r.first.bucket.Delete(t.Context(), remote.SegmentKey(r.first.rowAt(t, 100))))
		missing := r.a.take("prune.computed").run(t.Context(), r.a.tools())

		r.a.step(verified.on)
		r.equal(r.a.View().LocalLogStart, 120)
		r.a.step(missing.on)
		r.a.runAll()
		r.equal(r.uploaded(), before)
		r.equal(r.walRange(), "[100,120)")
	})
}

func TestDeletedPrefixAndFirstPrune(t *testing.T) {
	for _, pruneFirst := range []bool{true, false} {
		withSealRig(t, func(r *sealRig) {
			r.switched()
			r.writeSegments(120)
			r.write(130)
			r.a.runOnly("copy")
			if pruneFirst {
				r.a.run("prune.computed")
				r.wantLog(switchedLineage, 0, 130)
			}
			r.trimTo(100)
			r.a.runAll()
			r.equal(r.walRange(), "[120,130)")
			r.equal(r.uploaded(), "[100,120){3:100}")
			r.lead(5, nodeB)
			r.wantReadError(r.b, 99, tiers.OffsetOutOfRange)
			r.wantLog("{3:100}", 100, 130)
		})
	}
}

func TestWipedLeaderKeepsOldEpochs(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		for i, epoch := range []tiers.LeaderEpoch{0, 2, 3} {
			r.lead(epoch, nodeA)
			r.writeSegments(tiers.Offset(40 + 30*i))
		}
		r.lead(4, nodeA)
		r.switchTo(seal.Phase2)
		r.writeSegments(150)
		r.a.runAll()
		r.trimTo(40)
		r.equal(len(r.first.finished()), 4)
		r.lead(7, nodeB)
		r.b.mustRetain()
		r.equal(r.uploaded(), "[40,70){2:40} [70,100){3:70} [100,150){5:100}")
		r.wantLog("{2:40, 3:70, 5:100}", 40, 150)
	})
}

func TestDiscardedSegmentIsDeletedOnceUnneeded(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		const valid = "[50,100){0:50, 2:80}"
		r.forkedInBucket()
		r.switchTo(seal.Phase2)
		r.a.mustRetain()
		r.equal(r.uploaded(), "[0,120){0:0, 1:80} "+valid) // the only copy of [0,50)
		r.trimTo(50)
		r.a.w.config.Retention.LegalHold = true
		r.lead(7, nodeA)
		r.a.runAll()
		r.equal(len(r.first.finished()), 2)
		r.a.reconfigure(func(c *Retention) { c.LegalHold = false })
		r.a.mustRetain()
		r.equal(r.uploaded(), valid)
		r.equal(r.first.bucket.Keys(""), r.first.rows.keysOf())
		r.lead(8, nodeB)
		r.wantLog("{0:50, 2:80}", 50, 100)
	})
}

// The previous leader can prune until the new one has registered, which leaves that one lagging.
func TestLaggingLeaderReadsPrunedRecords(t *testing.T) {
	for _, covered := range []bool{true, false} {
		withSealRig(t, func(r *sealRig) {
			r.switched()
			r.assume(nodeB)
			r.writeSegments(120)
			r.write(130)
			r.a.runOnly("copy")
			if !covered {
				maps.DeleteFunc(r.first.rows.byID, func(_ tiers.SegmentID, s tiers.RemoteSegment) bool { return s.Base == 100 })
			}
			r.lead(5, nodeB)
			r.must(r.b.wal.Prune(r.t.Context(), 120, 0))
			r.b.runUntilIdle()
			r.equal(r.b.View().LocalLogEnd, 100)
			if !covered {
				r.wantReadError(r.b, 110, tiers.NotLeader)
				return
			}
			r.equal(r.readFrom(r.b, 110), 120)
			r.equal(r.readFrom(r.b, 120), 130)
			r.b.runAll()
			r.equal(r.b.localLog(), switchedLineage+" [120,130)")
		})
	}
}
