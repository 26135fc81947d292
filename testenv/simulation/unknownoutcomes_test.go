package simulation

// A transaction whose recorded outcome is discarded has only its marker. These tests lose that marker, or hide it.

import (
	"cmp"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/storedlog"
	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
	owner "github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
)

// eachAcceptance plays a test with each way to give up the lost segments after the loss of all disks.
func eachAcceptance(t *testing.T, play func(w *world, a, b *machine, accept func(*partition))) {
	t.Helper()
	byStatus := func(w *world) {
		w.wipeNodes(w.machines...)
		w.recoverAndStartAll(w.machines[1])
		w.passStatus(func(string) bool { return true })
	}
	for name, accept := range map[string]func(*world){
		"with the database":    byStatus,
		"without the database": func(w *world) { w.dropDatabase(); byStatus(w) },
		"in a rebuild":         func(w *world) { w.rebuildEverything(gateway.RebuildDeps{AcceptLoss: true}) },
	} {
		t.Run(name, func(t *testing.T) {
			directed(t, func(w *world, a, b, _ *machine) {
				play(w, a, b, func(p *partition) {
					accept(w)
					w.awaitLeader(p)
				})
			})
		})
	}
}

// editMeta stores a changed metadata object.
func (w *world) editMeta(row tiers.RemoteSegment, edit func(*remote.SegmentMeta)) {
	raw, _ := w.bucket.Bytes(remote.MetaKey(row))
	m := checked(remote.DecodeMeta(slices.Clone(raw)))(w)
	edit(m)
	body := remote.BytesBody(checked(remote.EncodeMeta(m))(w))
	checked(w.bucket.Put(w.ctx, remote.MetaKey(row), body, remote.PutOptions{}))(w)
}

// forgetMarkerEpochs leaves the segments as releases up to 0.6.0 wrote them, and stops the nodes that have cached them.
func (w *world) forgetMarkerEpochs(p *partition) {
	w.stopNodes(slices.DeleteFunc(slices.Clone(w.machines), func(m *machine) bool { return m.running() == nil })...)
	for _, row := range checked(w.database.Load().Segments(w.ctx, p.id(), 1))(w) {
		w.editMeta(row, func(m *remote.SegmentMeta) {
			producers := checked(local.LoadProducers("", m.Producers, time.Time{}))(w)
			producers.Decide(producers.Outcomes())
			m.Producers = producers.Snapshot()
		})
	}
}

func TestLossAfterACorruptSnapshotAbortsTheOpenTransaction(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p, marker := w.discardACommit(a, b, discardedCommit{oldRolls: true, newRolls: true})
		w.loseSegment(marker)
		before := w.rowEndingAt(p, 3)
		w.must(w.bucket.FlipBit(remote.MetaKey(before), before.MetaSize-1))
		w.startNodes(b)
		checked(w.awaitLeader(p).Verify(w.ctx, marker.Base, true))(w) // the earlier damage stays unnoticed
		w.must(b.admin().Reopen(w.ctx, "t", 0, true))
		w.verifyDeeply(p)
		w.wantCommitted(0, 2, 4)
	})
}

// The marker that has replaced the commit cannot be in the first of two lost segments.
func TestSecondGapAbortsATransactionThatSpansTheFirst(t *testing.T) {
	eachAcceptance(t, func(w *world, a, b *machine, accept func(*partition)) {
		p, marker := w.discardACommit(a, b, discardedCommit{oldRolls: true, newRolls: true})
		w.loseSegment(w.rowEndingAt(p, 3))
		w.loseSegment(marker)
		accept(p)
		w.wantCommitted(0, 4)
		w.wantRestored(0, 4)
	})
}

// Four transactions are open before a gap of three offsets, which had the abort of the last one.
func TestGapAbortsMoreTransactionsThanItHasOffsets(t *testing.T) {
	eachAcceptance(t, func(w *world, a, b *machine, accept func(*partition)) {
		p, first := w.beginAtOffset1(true, a, b)
		producers := []*txnProducer{first}
		for _, name := range numbered("producer", 3) {
			pr := w.patientProducerOf(name)
			producers = append(producers, pr)
			pr.begin(true, p)
		}
		a.rollOwn()
		b.rollOwn()
		w.produce(p, "v5") // so that b does not take the outcomes from an upload at its log end
		w.stopNodes(b)
		for _, pr := range producers {
			w.eventually("the commit", func() error { return pr.end(true) })
		}
		w.awaitEqual("the upload", func() any { return w.awaitLeader(p).View().RemoteEnd }, 5)
		w.failOver(p, b, a)
		last := slices.MaxFunc(producers, func(x, y *txnProducer) int { return cmp.Compare(x.id, y.id) })
		last.begin(true, p)
		b.rollOwn()
		w.eventually("the commit", func() error { return last.end(true) })
		w.sleep(5 * time.Minute) // for the other aborts
		w.produce(p, "v12")
		w.uploadAll(p, 13)
		b.evictAll(p)
		w.wantCommitted(0, 5, 7, 12)
		w.loseSegment(w.rowEndingAt(p, 8))
		accept(p)
		w.wantCommitted(0, 12)
		w.wantRestored(0, 12)
	})
}

// restoreACommit leaves a leading, without local records. It has committed offset 1 at offset 3. b has aborted that
// transaction there, and has recorded this in its upload of [0,3) if it is rolling, and otherwise of [0,4).
func (w *world) restoreACommit(a, b *machine, rolling ...*machine) *partition {
	p, pr := w.beginAtOffset1(true, a, b)
	a.rollOwn() // so that its later upload does not replace b's
	w.produce(p, "v2")
	for _, m := range rolling {
		m.rollOwn()
	}
	w.stopNodes(b)
	w.endAt(p, pr, true, 3)
	w.failOverAndAbort(p, b, a)
	w.uploadAll(p, 4)
	w.failOver(p, a, b)
	w.produce(p, "v4")
	w.uploadAll(p, 5)
	a.evictAll(p)
	return p
}

func TestRestoredCommitOutweighsAnAbortWithoutAnEpoch(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := w.restoreACommit(a, b, b)
		w.forgetMarkerEpochs(p)
		w.startNodes(a)
		w.awaitLeader(p)
		w.wantCommitted(0, 1, 2, 4)
		w.wantRestored(0, 1, 2, 4)
	})
}

// Compaction would remove the records that a read reports as aborted.
func TestUnreadableCommitIsNoAbort(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := w.restoreACommit(a, b, b)
		w.stopNodes(a)
		key := remote.SegmentKey(w.rowEndingAt(p, 5))
		w.must(w.bucket.FlipBit(key, 0))
		w.startNodes(a)
		read := owner.ReadRequest{
			Isolation: owner.ReadCommitted, CurrentEpoch: tiers.NoEpoch, FetchedEpoch: tiers.NoEpoch, MaxBytes: 1 << 20,
		}
		got := checked(w.awaitLeader(p).Read(w.ctx, read))(w)
		w.require(int64(len(got.Records)) == checked(batch.Parse(got.Records))(w).Size(), "offset 1 is served")
		read.From = 1
		got, err := w.awaitLeader(p).Read(w.ctx, read)
		w.require(err != nil, "offset 1 is served with the aborts %+v", got.Aborted)
		w.must(w.bucket.FlipBit(key, 0))
		w.verifyDeeply(p)
		w.wantCommitted(0, 1, 2, 4)
	})
}

// The lag keeps the pass from reading the corrupt segment itself.
func TestCompactionKeepsRecordsWhoseAbortIsInDoubt(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := w.restoreACommit(a, b, a, b)
		w.forgetMarkerEpochs(p)
		key := remote.SegmentKey(w.rowEndingAt(p, 5))
		w.must(w.bucket.FlipBit(key, 0))
		w.startNodes(a)
		w.awaitLeader(p)
		w.must(a.configure(p, settings{"cleanup.policy": "compact", "min.compaction.lag.ms": "240000"}))
		w.rejected(a.compact(p), "checksum")
		w.must(w.bucket.FlipBit(key, 0))
		w.verifyDeeply(p)
		w.wantCommitted(0, 1, 2, 4)
	})
}

func (w *world) wantAfterDeletion(m *machine, p *partition, want ...int64) {
	w.must(m.broker().DeleteTopic(w.ctx, p.id().Topic))
	checked(m.admin().RestoreTopic(w.ctx, admin.NewRestore{Topic: "t", As: "back", AcceptLoss: true}))(w)
	w.equal(slices.Sorted(maps.Keys(w.restored())), want)
}

func TestTrashKeepsARestoredCommit(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) { w.wantAfterDeletion(a, w.restoreACommit(a, b, b), 0, 1, 2, 4) })
}

func TestTrashIgnoresADiscardedCommit(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p, marker := w.discardACommit(a, b, discardedCommit{oldRolls: true, newRolls: true})
		for _, row := range []tiers.RemoteSegment{w.rowEndingAt(p, 3), marker} {
			w.must(w.bucket.Delete(w.ctx, remote.SegmentKey(row), remote.MetaKey(row)))
		}
		w.wantAfterDeletion(b, p, 0, 4)
	})
}

// A range of the trash can end before a marker, and inside a segment.
func TestPrefixOfALogHasItsOutcomes(t *testing.T) {
	committedBelow := func(w *world, end tiers.Offset) []tiers.Offset {
		whole := w.storedLog(w.bucket.Clone())
		return w.committedIn(&storedlog.Log{
			Bucket: whole.Bucket, Chosen: slices.Collect(whole.Pieces(0, end)), Truth: remoteindex.Truth{Bound: end},
			History: whole.Truth,
		})
	}
	directed(t, func(w *world, a, b, _ *machine) {
		w.discardACommit(a, b, discardedCommit{oldRolls: true, newRolls: true})
		w.equal(committedBelow(w, 2), []tiers.Offset{0})
	})
	directed(t, func(w *world, a, b, _ *machine) {
		p, pr := w.beginAtOffset1(true, a, b)
		w.endAt(p, pr, true, 2)
		w.uploadAll(p, 3)
		w.equal(committedBelow(w, 2), []tiers.Offset{0, 1})
	})
}

// A manifest of 0.6.0 has no lineage, so only the lost metadata showed the abort after the range.
func TestPrefixWithoutMetadataHidesItsOpenTransactions(t *testing.T) {
	directed(t, func(w *world, a, _, _ *machine) {
		p, pr := w.beginAtOffset1(false, a)
		a.rollOwn()
		w.endAt(p, pr, false, 2)
		w.uploadAll(p, 3)
		bucket := w.bucket.Clone()
		chosen := slices.Collect(w.storedLog(bucket).Pieces(0, 2))
		w.must(bucket.Delete(w.ctx, remote.MetaKey(w.rowEndingAt(p, 2))))
		prefix := &storedlog.Log{Bucket: bucket, Chosen: chosen, Truth: remoteindex.Truth{Bound: 2}}
		w.equal(w.committedIn(prefix), []tiers.Offset{0})
	})
}

// The transaction outlasts the hole, and the accepted loss after it cannot have its marker.
func TestRestoreAbortsATransactionInALossAfterAHole(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p, marker := w.discardACommit(a, b, discardedCommit{oldRolls: true, newRolls: true})
		w.loseSegment(w.rowEndingAt(p, 3))
		w.loseSegment(marker)
		w.startNodes(b)
		checked(w.awaitLeader(p).Verify(w.ctx, marker.Base, true))(w)
		w.must(b.admin().Reopen(w.ctx, "t", 0, true))
		w.wantRestored(0, 4)
	})
}

// The segment between the two holes has no snapshot, and so does not show the transaction.
func TestRestoreAbortsATransactionInASecondHole(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p, pr := w.beginAtOffset1(true, a, b)
		a.rollOwn()
		for _, value := range []string{"v2", "v3"} {
			b.rollOwn()
			w.produce(p, value)
		}
		b.rollOwn()
		w.stopNodes(b)
		w.endAt(p, pr, true, 4)
		w.awaitEqual("the upload", func() any { return w.awaitLeader(p).View().RemoteEnd }, 2)
		w.failOver(p, b, a)
		w.sleep(5 * time.Minute) // for the decisions that a may have saved
		w.awaitEqual("the abort", func() any { return w.awaitLeader(p).View().LastStable }, 5)
		w.uploadAll(p, 5)
		w.produce(p, "v5")
		w.uploadAll(p, 6)
		w.loseSegment(w.rowEndingAt(p, 3))
		w.loseSegment(w.rowEndingAt(p, 5))
		log := w.storedLog(w.bucket)
		w.editMeta(w.rowEndingAt(p, 4), func(m *remote.SegmentMeta) { m.Producers = nil })
		w.equal(w.committedIn(log), []tiers.Offset{0, 3, 5})
	})
}

// b uploads the transaction in an epoch without records, and no election discards anything.
func TestAbortWithoutAnEpochOutlastsItsMarker(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p, pr := w.beginAtOffset1(true, a, b)
		w.produce(p, "v2")
		b.rollOwn()
		w.endAt(p, pr, false, 3)
		w.elect(p, b)
		w.uploadAll(p, 4)
		w.elect(p, a)
		w.elect(p, b)
		w.produce(p, "v4")
		w.uploadAll(p, 5)
		b.evictAll(p)
		w.forgetMarkerEpochs(p)
		w.must(w.bucket.Delete(w.ctx, remote.SegmentKey(w.rowEndingAt(p, 4))))
		w.wipeNodes(a)
		w.startNodes(b)
		w.awaitLeader(p)
		w.wantCommitted(0, 2, 4)
	})
}
