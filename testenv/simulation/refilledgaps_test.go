package simulation

// A recovery regenerates metadata beside a gap, and so without the transactions that are open there. The gap is then
// filled, from the WAL or by objects that are put back.

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	owner "github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
)

// The rebuild drops the row, and the operator finds only the records object.
func TestRecoverFindsRecordsThatArePutBackWithoutMetadata(t *testing.T) {
	directed(t, func(w *world, a, _, _ *machine) {
		p := w.createOn("t", settings{"strandline.merge": "never"}, a)
		values := w.uploadInThrees(p)
		row, intact := w.rowEndingAt(p, 6), w.bucket.Clone()
		w.loseSegment(row)
		w.wantGapsAfterRebuild("[{3 6}]")
		w.crashRunning()
		w.putBackFrom(intact, remote.SegmentKey(row))
		w.corruptObject(remote.SegmentKey(row), values[4])
		w.equal(w.applyRecover(recoverOn(a, nil)).Action, "rebuild")
		w.own.setLost(false)
		w.startNodes(w.machines...)
		w.sleep(time.Minute) // for the check of the partitions
		w.crashRunning()
		w.equal(w.applyRecover(recoverOn(a, nil)).Action, "start") // the damaged object has nothing more to give
		w.startNodes(w.machines...)
		w.acceptLossOf(p, values, 4)
	})
}

func TestRecoverUsesOriginalMetadataThatIsPutBack(t *testing.T) {
	directed(t, func(w *world, a, _, _ *machine) {
		p, pr := w.beginAtOffset1(true, a)
		a.rollOwn()
		w.endAt(p, pr, true, 2)
		w.uploadAll(p, 3)
		w.crashRunning()
		key, before := remote.MetaKey(w.rowEndingAt(p, 2)), w.bucket.Clone()
		w.loseMetadata(p, 2)
		w.wantGapsAfterRebuild("[]")
		w.stopWithRows()
		w.putBackFrom(before, key)
		w.recoverAndStartAll(a)
		w.passStatus(func(string) bool { return false })
		w.wantCommitted(0, 1)
	})
}

func TestRecoverRepeatsNoRebuildForATruncatedSegment(t *testing.T) {
	directed(t, func(w *world, a, _, _ *machine) {
		p := w.createOn("t", settings{"strandline.merge": "never"}, a)
		values := w.uploadInThrees(p)
		w.crashRunning()
		w.cutAt(w.rowEndingAt(p, 6), values[5])
		w.wantGapsAfterRebuild("[{5 6}]")
		w.stopWithRows()
		w.equal(w.applyRecover(recoverOn(a, nil)).Action, "start")
	})
}

func TestMetadataThatIsPutBackDisplacesNoIntactBatches(t *testing.T) {
	directed(t, func(w *world, a, _, _ *machine) {
		p := w.createOn("t", settings{"strandline.merge": "never"}, a)
		values := w.uploadInThrees(p)
		w.crashRunning()
		key, before := remote.MetaKey(w.rowEndingAt(p, 6)), w.bucket.Clone()
		w.corruptObject("topics/", values[4])
		w.loseMetadata(p, 6)
		w.wantGapsAfterRebuild("[{4 5}]")
		w.stopWithRows()
		w.putBackFrom(before, key)
		w.wantGapsAfterRebuild("[{4 5}]")
		w.acceptLossOf(p, values, 4)
	})
}

// The WAL supplies offset 2, and the segment with the marker at offset 3 has never seen the transaction at offset 1.
func TestAbortOutlastsTheFillingOfAGapBeforeItsMarker(t *testing.T) {
	directed(t, func(w *world, a, _, _ *machine) {
		p, pr := w.createOn("t", settings{"diskless.enable": "true"}, a), w.patientProducer()
		w.produce(p, "v0")
		pr.begin(false, p)
		w.produce(p, "corrupt value")
		w.endAt(p, pr, false, 3)
		w.produce(p, "v4")
		a.upload(p)
		w.loseReleased(p)
		w.corruptObject("topics/", "corrupt value")
		w.must(w.bucket.Delete(w.ctx, remote.MetaKey(w.rowEndingAt(p, 5))))
		w.wantGapsAfterRebuild("[]")
		w.passStatus(func(string) bool { return false })
		w.wantCommitted(0, 2, 4)
		w.wantRestored(0, 2, 4)
		checked(w.admin().Merge(w.ctx, "t", 0))(w)
		w.wantCommitted(0, 2, 4)
	})
}

// recoverAbortInOneSnapshot leaves offsets 2, 3 and 4 in a segment each, and a large one from the marker at offset 5.
// Only the first of those, which the WAL has supplied, shows that the transaction at offset 1 is aborted.
func (w *world) recoverAbortInOneSnapshot(a *machine) *partition {
	p, pr := w.createOn("t", settings{"diskless.enable": "true"}, a), w.patientProducer()
	w.produce(p, `{"deleted":true}`)
	pr.begin(false, p)
	w.produce(p, `{"deleted":true,"first corrupt":1}`, `{"deleted":true}`, `{"second corrupt":1}`)
	w.endAt(p, pr, false, 5)
	w.produce(p, fmt.Sprintf(`{"large":%q}`, strings.Repeat("x", 5000)))
	a.upload(p)
	w.loseReleased(p)
	w.corruptObject("topics/", "first corrupt")
	w.corruptObject("topics/", "second corrupt")
	w.must(w.bucket.Delete(w.ctx, remote.MetaKey(w.rowEndingAt(p, 7))))
	w.wantGapsAfterRebuild("[]")
	w.passStatus(func(string) bool { return false })
	w.wantCommitted(0, 2, 3, 4, 6)
	return p
}

func TestAbortOutlastsTheOnlySnapshotThatRecordsIt(t *testing.T) {
	directed(t, func(w *world, a, _, _ *machine) {
		p := w.recoverAbortInOneSnapshot(a)
		w.stopWithRows()
		w.loseMetadata(p, 3)
		w.wantGapsAfterRebuild("[]")
		w.passStatus(func(string) bool { return false })
		w.wantCommitted(0, 2, 3, 4, 6)
		w.wantRestored(0, 2, 3, 4, 6)
		w.wantAfterDeletion(a, p, 0, 2, 3, 4, 6)
	})
}

func TestMergeKeepsAnAbortWhoseMarkerFollowsIt(t *testing.T) {
	directed(t, func(w *world, a, _, _ *machine) {
		p := w.recoverAbortInOneSnapshot(a)
		w.must(a.configure(p, settings{"segment.bytes": "4096"}))
		w.sleep(time.Second) // for the leader to apply it
		merged := checked(w.admin().Merge(w.ctx, "t", 0))(w)
		w.require(merged.SegmentsWritten > 0, "nothing was merged")
		w.wantCommitted(0, 2, 3, 4, 6)
	})
}

// dropDeleted runs a rule that drops the records whose values are marked as deleted.
func (w *world) dropDeleted(m *machine, p *partition) {
	w.must(m.configure(p, settings{
		"strandline.compaction.policy.uncompacted": "true", "strandline.compaction.policy.probation.ms": "0",
		"strandline.compaction.policy.max.percent": "100", "strandline.compaction.rules": "- drop: value.deleted\n",
	}))
	w.sleep(time.Second) // for the leader to apply it
	checked(w.admin().Compact(w.ctx, "t", 0))(w)
}

func TestDropRuleKeepsAnAbortWhoseMarkerFollowsIt(t *testing.T) {
	directed(t, func(w *world, a, _, _ *machine) {
		p := w.recoverAbortInOneSnapshot(a)
		checked(w.admin().ResumeDeletion(w.ctx, admin.ResumeDeletion{All: true}))(w)
		w.dropDeleted(a, p)
		w.wantCommitted(4, 6)
	})
}

// rebuildWithout rebuilds without the records object of the segment that ends at an offset, and then with it.
func (w *world) rebuildWithout(p *partition, end tiers.Offset) {
	row, before := w.rowEndingAt(p, end), w.bucket.Clone()
	w.must(w.bucket.Delete(w.ctx, remote.SegmentKey(row)))
	w.require(len(w.rebuildEverything(gateway.RebuildDeps{}).Partitions[0].Gaps) > 0, "there is no gap")
	w.crashRunning()
	w.putBackFrom(before, remote.SegmentKey(row))
	w.wantGapsAfterRebuild("[]")
	w.passStatus(func(string) bool { return false })
}

// The marker at offset 3 is never uploaded, and the log that resumes there does not know the transaction at offset 1.
func TestTransactionWithoutAMarkerStaysHidden(t *testing.T) {
	directed(t, func(w *world, a, _, _ *machine) {
		p, pr := w.beginAtOffset1(false, a)
		a.rollOwn()
		w.produce(p, "v2")
		a.rollOwn()
		w.endAt(p, pr, false, 3)
		w.awaitEqual("the uploads", func() any { return w.awaitLeader(p).View().RemoteEnd }, 3)
		w.crashRunning()
		w.loseMetadata(p, 2, 3)
		w.rebuildWithout(p, 2)
		w.wantCommitted(0, 2)
		w.wantRestored(0, 2)
	})
}

// The first segment ends with a commit that the election has discarded, and the next one has the abort.
func TestDiscardedCommitExposesNoRecordThatIsPutBack(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p, _ := w.discardACommit(a, b, discardedCommit{uploaded: true, newRolls: true})
		w.crashRunning()
		w.loseMetadata(p, 4)
		w.rebuildWithout(p, 6)
		w.wantCommitted(0, 2, 4)
		w.wantRestored(0, 2, 4)
	})
}

// The first segment overlaps the second, and neither has its metadata.
func TestRebuildUsesAnOverlappingSegmentThatIsPutBack(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p, _ := w.uploadHalfDiscardedSegment(a, b)
		w.produce(p, "last")
		w.uploadAll(p, 5)
		row, before := w.rowEndingAt(p, 3), w.bucket.Clone()
		w.loseSegment(row)
		w.wantGapsAfterRebuild("[{0 1}]")
		w.stopWithRows()
		w.loseMetadata(p, 4)
		w.putBackFrom(before, remote.SegmentKey(row))
		w.wantGapsAfterRebuild("[]")
	})
}

// The corrupt batch at offset 2 could be the marker of the transaction at offset 1.
func TestRestoreStopsAtATransactionWhoseMarkerIsBehindDamage(t *testing.T) {
	directed(t, func(w *world, a, _, _ *machine) {
		p, pr := w.beginAtOffset1(true, a)
		a.rollOwn()
		w.produce(p, "corrupt value")
		w.endAt(p, pr, true, 3)
		w.uploadAll(p, 4)
		w.crashRunning()
		w.loseMetadata(p, 2)
		w.wantGapsAfterRebuild("[]")
		w.corruptObject("topics/", "corrupt value")
		var read []tiers.Offset
		err := w.storedLog(w.bucket.Clone()).Read(w.ctx, 0, 2, func(b batch.Batch, _ bool) error {
			read = append(read, b.BaseOffset)
			return nil
		})
		w.require(errors.Is(err, remote.ErrChecksum), "the read returned %v", err)
		w.equal(read, []tiers.Offset{0})
	})
}

// The disk had the marker, and the metadata of the last segment had the outcome.
func TestEmptyLogResumesWithTheTransactionsOfASegmentWithoutMetadata(t *testing.T) {
	directed(t, func(w *world, a, _, _ *machine) {
		p, pr := w.beginAtOffset1(false, a)
		a.rollOwn()
		w.endAt(p, pr, false, 2)
		w.awaitEqual("the upload", func() any { return w.awaitLeader(p).View().RemoteEnd }, 2)
		w.crashRunning()
		w.wipeNodes(w.machines...)
		w.loseMetadata(p, 2)
		w.recoverAndStartAll(a)
		w.passStatus(func(string) bool { return false })
		w.awaitLeader(p)
		w.sleep(5 * time.Minute) // it aborts the transaction
		w.produce(p, "v3")
		w.wantCommitted(0, 3)
	})
}

// The missing object makes the bucket look older, but no take-over can replace it.
func TestRecoverRegeneratesTheLastMetadataWithAnAbort(t *testing.T) {
	directed(t, func(w *world, a, _, _ *machine) {
		p, pr := w.beginAtOffset1(false, a)
		w.endAt(p, pr, false, 2)
		w.uploadAll(p, 3)
		w.crashRunning()
		w.wipeNodes(w.machines...)
		w.loseMetadata(p, 3)
		w.recoverAndStartAll(a)
		w.passStatus(func(string) bool { return false })
		w.wantCommitted(0)
	})
}

// The accepted loss of offset 2 becomes an abort marker, but the transaction continues until its own at offset 4. A
// consumer forgets an aborted transaction at the first marker, so it must be told about two.
func TestTransactionWithTwoAbortMarkersStaysHidden(t *testing.T) {
	directed(t, func(w *world, a, _, _ *machine) {
		p, pr := w.beginAtOffset1(false, a)
		a.rollOwn()
		w.produce(p, "lost")
		a.rollOwn()
		pr.begin(false, p)
		w.endAt(p, pr, false, 4)
		w.uploadAll(p, 5)
		w.loseSegment(w.rowEndingAt(p, 3))
		w.loseMetadata(p, 2)
		w.wantGapsAfterRebuild("[{2 3}]")
		w.passStatus(func(string) bool { return true })
		checked(w.admin().ResumeDeletion(w.ctx, admin.ResumeDeletion{All: true}))(w)
		s := &markerStory{world: w, leader: a, log: p}
		s.merge()
		s.read(owner.ReadRequest{Isolation: owner.ReadCommitted}, func(_ batch.Batch, res owner.ReadResult) {
			var named []tiers.Offset
			for _, t := range res.Aborted {
				named = append(named, t.First, t.Last)
			}
			w.equal(named, []tiers.Offset{1, 2, 3, 4})
		})
	})
}
