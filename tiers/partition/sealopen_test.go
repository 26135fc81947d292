package partition

import (
	"errors"
	"maps"
	"testing"
	"time"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/internal/read"
)

func TestDivergedLeaderIsRecreated(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.switched()
		r.write(110)
		before := r.b.View()
		r.lead(5, nodeB)
		r.equal(r.b.localLog(), "{0:0, 2:80} [100,100)")
		r.equal(r.b.View().History != before.History, true)
		r.equal(r.b.s.local.Producers().Snapshot(), r.a.s.local.Producers().Snapshot())
		r.equal(r.b.points(), "[consolidate.read@100]")
		r.equal(r.listOffsets(EarliestLocal, LatestTiered), "[100 99]")
		r.equal(r.readFrom(r.b, 85), 100)
		r.wantLog(switchedLineage, 0, 110)
	})
}

func TestDiscardedTailBeyondTheSeal(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.crossing()
		r.advance()
		r.write(130)
		r.lead(7, nodeB)
		r.equal(r.b.localLog(), "{2:0} [100,100)")
		r.equal(r.b.s.local.Producers().Len(), 0) // the anchor's snapshot is from offset 120
		r.b.runAll()
		r.equal(r.listOffsets(LatestTiered), "[99]")
		r.equal(r.walRange(), "[100,130)")
		r.b.roll()
		r.b.runAll()
		r.equal(r.uploaded(), "[0,50){2:0} [50,120){2:50, 3:100} [100,130){5:100}")
		r.equal(r.walRange(), "[130,130)")
		r.b.evictUploaded()
		r.wantLog("{2:0, 5:100}", 0, 130)
	})
}

func TestUploadProgressDoesNotSurviveTheSeal(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.crossing()
		r.write(150)
		r.equal(r.b.View().RemoteEnd, 120)
		r.b.step(func(s *state) { s.catalog.Invalidate() })
		stale := r.b.take("index.reload").run(r.t.Context(), r.b.tools())
		r.assume(nodeB)
		r.b.runAll()
		r.advance()
		r.lead(7, nodeB)
		r.b.step(stale.on)
		r.b.runAll()
		r.equal(r.b.localLog(), "{2:0, 5:100} [0,150)")
		r.equal(r.listOffsets(LatestTiered), "[99]")
		r.equal(r.walRange(), "[100,150)")
	})
}

func TestFollowerIgnoresTheLongestSegment(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.forkedInBucket()
		r.switchTo(seal.Phase2)
		r.equal(r.uploaded(), "[0,120){0:0, 1:80} [50,100){0:50, 2:80}")
		r.a.dropLocal(50)
		r.write(130)
		r.crash(nodeC, emptyDisk)
		wantKind(r.t, r.take(nodeC, r.sendFetch(nodeC, 1)), tiers.OffsetMoved)
		r.c.runAll()
		r.equal(r.c.localLog(), "{0:0, 2:80, 5:100} [100,130)")
		r.lead(7, nodeC)
		r.wantLog("{0:0, 2:80, 5:100}", 0, 130)
	})
}

func TestFollowerWaitsForThePrefix(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.forkedInBucket()
		r.switchTo(seal.Phase1)
		r.crash(nodeC, emptyDisk)
		r.must(r.take(nodeC, r.sendFetch(nodeC, 1)))
		r.a.dropLocal(50)
		wantKind(r.t, r.take(nodeC, r.sendFetch(nodeC, 1)), tiers.OffsetMoved)
		r.c.runAll()
		r.equal(r.c.View().WAL.Err, "offsets [[80,100)] are not in the bucket")
		r.equal(r.c.localLog(), "{0:0} [0,10)")

		r.a.runAll()
		r.now = r.now.Add(10 * time.Second)
		r.c.runOnly("rebuild")
		r.equal(r.c.localLog(), "{0:0, 2:80} [100,100)")
		_, err := r.a.fetchedBy(nodeC, Position{Epoch: r.epoch, Next: 100, FetchedEpoch: tiers.NoEpoch}, 1)
		r.must(err)
		r.a.runAll()
		r.equal(r.first.rows.inSync, "[1]") // a fetch without the recorded epoch proves nothing
		r.round(nodeC)
		r.a.runAll()
		r.equal(r.first.rows.inSync, "[1 3]")
	})
}

// There are no disk moves. The work that can race with the replica check is a fetch in flight.
func TestFetchCannotReinstallADiscardedTail(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.lead(2, nodeB, nodeA, nodeC)
		r.write(100)
		r.lead(3, nodeB, nodeC)
		r.b.must(r.batchAt(100, 3))
		late := r.sendFetch(nodeC, 1<<20)
		r.equal(read.NextAfter(late.f.Records, 0), 110)
		r.lead(4, nodeA)
		r.switchTo(seal.Phase2)
		r.assume(nodeC)
		wantKind(r.t, r.take(nodeC, late), tiers.StaleFence)
		r.equal(r.c.localLog(), "{2:0} [0,100)")
	})
}

// Jobs are fenced, so a recreate does not depend on cancelling them.
func TestUploadOutlivesAFailedRecreate(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.lead(1, nodeB)
		r.writeSegments(120)
		old, w := r.b.driven, r.b.w
		old.run(old.jobs[old.jobIndex("copy")].point().Name)
		r.lead(2, nodeA)
		r.write(100)
		r.switchTo(seal.Phase2)
		r.appoint(5, nodeB)

		w.id, w.fs = r.identity(nodeB), w.fs.KillCopy()
		faults := fsys.NewFaulty(w.fs)
		faults.Add(fsys.Fault{Kinds: fsys.OpRemove | fsys.OpRename, Name: ".log", Sticky: true})
		w.files = faults
		w.start()
		_, err := openState(r.t.Context(), w.id, w.config, w.deps(nil))
		wantKind(r.t, err, tiers.StorageFailed)

		r.equal(old.jobIndex("copy") >= 0, true)
		old.runAll()
		r.equal(r.uploaded(), "[0,100){2:0}")
		r.crash(nodeB, (*mem.FS).KillCopy)
		r.wantLog("{2:0}", 0, 100)
	})
}

// The rebuild has no marker file, so every state that a crash can leave must open correctly.
func TestCrashAtEveryStepOfARebuild(t *testing.T) {
	for name, n := range map[string]tiers.NodeID{"diverged": nodeB, "lagging": nodeC} {
		t.Run(name, func(t *testing.T) {
			withSealRig(t, func(r *sealRig) {
				r.switched()
				r.write(130)
				m := r.nodes[n]
				var disks []*mem.FS
				fs := m.w.fs
				fs.OnOp(func(fsys.Op) {
					disks = append(disks, fs.KillCopy(), fs.SyncedCopy(), fs.CrashCopy(uint64(len(disks))), fs.CrashCopy(uint64(len(disks)+1)))
				})
				r.lead(5, n)
				fs.OnOp(nil)
				r.equal(len(disks) > 40, true)
				restartEach := func(lineage string, start tiers.Offset) {
					segments := r.uploaded()
					for _, disk := range disks {
						r.appoint(r.epoch+1, n)
						r.crash(n, func(*mem.FS) *mem.FS { return disk.KillCopy() })
						r.wantLog(lineage, start, 130)
						m.mustRetain()
						r.equal(m.localLog(), lineage+" [100,130)")
						r.equal(r.uploaded(), segments)
					}
				}
				restartEach(switchedLineage, 0)
				m.trim(100)
				restartEach("{3:100}", 100)
			})
		})
	}
}

// A leader accepts no request while it rebuilds, so the deletion races with a follower's rebuild.
func TestDeleteRecordsDuringARebuild(t *testing.T) {
	for start, want := range map[tiers.Offset]string{60: "{0:60, 2:80, 3:100} [100,150)", 130: "{3:130} [130,150)", 135: "{3:135} [135,150)"} {
		withSealRig(t, func(r *sealRig) {
			r.switched()
			r.write(150)
			r.crash(nodeC, emptyDisk)
			planned := r.c.take("rebuild.start").run(r.t.Context(), r.c.tools())
			r.a.trim(start)
			r.c.step(planned.on)
			r.round(nodeC)
			r.c.runAll()
			r.equal(r.c.localLog(), want)
			r.appoint(5, nodeA)
			r.crash(nodeA, emptyDisk)
			r.a.runAll()
			r.equal(r.a.localLog(), want)
			r.wantReadError(r.a, start-1, tiers.OffsetOutOfRange)
			r.equal(r.readFrom(r.a, 135), 150)
		})
	}
}

// The leader keeps uploading and pruning while a diverged follower opens.
func TestRecreateRacesWithThePruner(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.switched()
		r.writeSegments(120)
		r.b.w.tweak = func(d *Deps) {
			d.Outside = func(call func()) { r.a.runAll(); call() }
		}
		r.assume(nodeB)
		r.equal(r.b.localLog(), switchedLineage+" [120,120)")
	})
}

func TestStaleRebuildKeepsFetchedRecords(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.switched()
		r.assume(nodeC)
		planned := r.c.take("rebuild.start").run(r.t.Context(), r.c.tools())
		r.sync(nodeC)
		r.c.step(planned.on)
		r.equal(r.c.localLog(), "{0:0, 2:80} [0,100)")
	})
}

func TestHoleIsServedOnlyAfterItsLossIsAccepted(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.switched()
		r.write(110)
		maps.DeleteFunc(r.first.rows.byID, func(_ tiers.SegmentID, s tiers.RemoteSegment) bool { return s.Base == 50 })
		r.appoint(5, nodeC)
		r.c.end()
		_, err := openState(r.t.Context(), r.identity(nodeC), r.c.w.config, r.c.w.deps(nil))
		missing, _ := errors.AsType[*seal.MissingError](err)
		r.equal(missing, "offsets [[80,100)] are not in the bucket")

		r.c.w.tweak = func(d *Deps) { d.AcceptLoss = true }
		r.crash(nodeC, (*mem.FS).KillCopy)
		r.c.runAll()
		r.appoint(6, nodeB)
		r.crash(nodeB, emptyDisk)
		r.equal(r.b.log(), switchedLineage+" [0,110) HW 110")
		want := map[tiers.Offset]string{}
		for o := range tiers.Offset(110) {
			if o < 80 || o >= 100 { // a read skips the lost offsets
				want[o] = epochValue(o, r.b.View().Lineage.EpochFor(o))
			}
		}
		r.equal(readAll(r.t, r.b.Owner, ReadCommitted), want)
	})
}

// A leader that has not learned of its replacement keeps a consistent view of the log.
func TestReplacedLeaderKeepsItsBounds(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.switched()
		r.write(110)
		r.a.runAll()
		r.lead(5, nodeB)
		r.writeSegments(130)
		r.b.runAll()
		r.a.runOnly("rebuild")
		r.equal(r.readFrom(r.a, 100), 110)

		r.first.id.Gen, r.first.id.Seal = 2, seal.State{Phase: seal.Native, Epoch: 6} // a purge
		r.lead(6, nodeB)
		r.a.runUntilIdle()
		r.equal(r.a.View().HighWatermark, 130)
	})
}
