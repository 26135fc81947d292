package simulation

// An unclean election can discard markers that are already in the bucket. They decide nothing in the surviving history.

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/gateway/storedlog"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	owner "github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
)

// discardedCommit describes the segments of discardACommit.
type discardedCommit struct {
	uploaded bool // the bucket has the discarded marker
	oldRolls bool // before offset 2, so that a segment without discarded records has the outcome
	newRolls bool // before offset 3, so that the new leader's first upload overlaps no served offset
}

// discardACommit leaves b leading, without local records. Offset 1 is in a transaction, which a has committed at offset
// 3, and b has aborted there. It returns b's upload of that marker.
func (w *world) discardACommit(a, b *machine, layout discardedCommit) (*partition, tiers.RemoteSegment) {
	p, pr := w.beginAtOffset1(true, a, b)
	other := w.patientProducerOf("other")
	if layout.oldRolls {
		a.rollOwn()
	}
	b.rollOwn()
	w.produce(p, "v2")
	if layout.newRolls {
		b.rollOwn()
	}
	w.stopNodes(b)
	w.endAt(p, pr, true, 3)
	other.begin(false, p) // its index entry says that no earlier transaction is open
	w.endAt(p, other, false, 5)
	if layout.oldRolls {
		w.awaitEqual("the upload", func() any { return w.awaitLeader(p).View().RemoteEnd }, 2)
	}
	w.failOverAndAbort(p, b, a)
	if layout.uploaded {
		w.failOver(p, a, b)
		w.uploadAll(p, 6)
		w.failOver(p, b, a)
	}
	w.uploadAll(p, 4)
	marker := w.rowEndingAt(p, 4)
	w.produce(p, "v4")
	b.upload(p)
	b.evictAll(p)
	return p, marker
}

// beginAtOffset1 creates a topic with one plain record, and one of a transaction that stays open.
func (w *world) beginAtOffset1(mayCommit bool, replicas ...*machine) (*partition, *txnProducer) {
	configs := settings{"min.insync.replicas": "1", "strandline.merge": "never", "retention.ms": "-1"}
	p, pr := w.createOn("t", configs, replicas...), w.patientProducer()
	w.produce(p, "v0")
	pr.begin(mayCommit, p)
	return p, pr
}

// rollOwn rolls the log of m's replica, which may still be opening.
func (m *machine) rollOwn() {
	m.w.retry("a roll", func() error {
		o, err := m.broker().Owner("t", 0)
		if err != nil {
			return err
		}
		return o.Roll(m.w.ctx)
	})
}

// failOverAndAbort elects a replica whose log ends at offset 3, and waits until it has aborted the open transaction.
func (w *world) failOverAndAbort(p *partition, to, from *machine) {
	w.failOver(p, to, from)
	w.sleep(5 * time.Minute) // for the decisions that the other node may have saved
	w.awaitEqual("the abort", func() any { return w.awaitLeader(p).View().LastStable }, 4)
}

func (w *world) rowEndingAt(p *partition, end tiers.Offset) tiers.RemoteSegment {
	rows := checked(w.database.Load().Segments(w.ctx, p.id(), 1))(w)
	return rows[slices.IndexFunc(rows, func(row tiers.RemoteSegment) bool { return row.End == end })]
}

func (w *world) wantRestored(want ...tiers.Offset) { w.equal(w.restoredOffsets(), want) }

// restoredOffsets returns the offsets that a restore from the bucket takes for committed.
func (w *world) restoredOffsets() []tiers.Offset { return w.committedIn(w.storedLog(w.bucket.Clone())) }

func (w *world) storedLog(b remote.Bucket) *storedlog.Log {
	return checked(checked(rebuild.Read(w.ctx, b, rebuild.ReadOptions{}))(w).Topics())(w)["t"].Logs[0]
}

func (w *world) committedIn(log *storedlog.Log) (offsets []tiers.Offset) {
	w.must(log.Read(w.ctx, 0, log.Truth.Bound, func(b batch.Batch, committed bool) error {
		if committed && b.Count > 0 {
			offsets = append(offsets, b.BaseOffset)
		}
		return nil
	}))
	return offsets
}

// endAt ends a transaction, and waits for its marker.
func (w *world) endAt(p *partition, pr *txnProducer, commit bool, marker tiers.Offset) {
	w.eventually("the end", func() error { return pr.end(commit) })
	w.awaitEqual("the marker", func() any { return w.awaitLeader(p).View().LastStable }, marker+1)
}

func (w *world) wantCommitted(offsets ...tiers.Offset) {
	w.equal(slices.Sorted(maps.Keys(w.committedKeys("t"))), offsets)
}

func eachDiscardedCommit(t *testing.T, play func(w *world, p *partition, marker tiers.RemoteSegment)) {
	t.Helper()
	for _, layout := range []discardedCommit{
		{oldRolls: true, newRolls: true},
		{uploaded: true},
		{uploaded: true, oldRolls: true},
		{uploaded: true, newRolls: true},
	} {
		t.Run(fmt.Sprintf("%+v", layout), func(t *testing.T) {
			directed(t, func(w *world, a, b, _ *machine) {
				p, marker := w.discardACommit(a, b, layout)
				play(w, p, marker)
			})
		})
	}
}

// loseSegment deletes the objects of a segment, and stops the nodes, which may have cached them.
func (w *world) loseSegment(row tiers.RemoteSegment) {
	w.crashRunning()
	w.must(w.bucket.Delete(w.ctx, remote.SegmentKey(row), remote.MetaKey(row)))
}

func TestDiscardedCommitExposesNoRecord(t *testing.T) {
	eachDiscardedCommit(t, func(w *world, _ *partition, _ tiers.RemoteSegment) { w.wantCommitted(0, 2, 4) })
}

func TestDiscardedCommitExposesNoRecordAfterALoss(t *testing.T) {
	for _, losesDatabase := range []bool{false, true} {
		t.Run(fmt.Sprint("losesDatabase=", losesDatabase), func(t *testing.T) {
			eachDiscardedCommit(t, func(w *world, p *partition, marker tiers.RemoteSegment) {
				w.loseSegment(marker)
				w.wipeNodes(w.machines...)
				if losesDatabase {
					w.dropDatabase()
				}
				w.recoverAndStartAll(w.machines[1])
				w.awaitLeader(p)
				w.wantCommitted(0, 2, 4)
				w.passStatus(func(string) bool { return true })
				w.wantCommitted(0, 2, 4)
			})
		})
	}
}

func TestDiscardedCommitExposesNoRecordAfterARebuildAcceptsALoss(t *testing.T) {
	eachDiscardedCommit(t, func(w *world, p *partition, marker tiers.RemoteSegment) {
		w.loseSegment(marker)
		w.rebuildEverything(gateway.RebuildDeps{AcceptLoss: true})
		w.awaitLeader(p)
		w.wantCommitted(0, 2, 4)
	})
}

func TestDiscardedCommitExposesNoRecordToARestore(t *testing.T) {
	eachDiscardedCommit(t, func(w *world, _ *partition, marker tiers.RemoteSegment) {
		w.loseSegment(marker)
		w.wantRestored(0, 2, 4)
	})
}

// The bucket ends with b's upload of offset 2, whose snapshot records the abort.
func TestDiscardedCommitExposesNoRecordAtTheEndOfTheBucket(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p, marker := w.discardACommit(a, b, discardedCommit{oldRolls: true, newRolls: true})
		w.loseSegment(w.rowEndingAt(p, 5))
		w.loseSegment(marker)
		w.wantRestored(0, 2)
	})
}

// b aborts the transaction and uploads that, and a's election then restores the commit.
func TestRestoredCommitOutweighsAnUploadedAbort(t *testing.T) {
	for _, rolls := range []bool{false, true} {
		directed(t, func(w *world, a, b, _ *machine) {
			w.restoreACommit(a, b, map[bool][]*machine{true: {b}}[rolls]...)
			w.wantCommitted(0, 1, 2, 4)
			w.wantRestored(0, 1, 2, 4)
		})
	}
}

// b commits the transaction and uploads that. a's election then restores a longer log, in which it is still open.
func TestOverruledCommitExposesNoRecordAfterALoss(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p, pr := w.beginAtOffset1(true, a, b)
		w.produce(p, "v2")
		a.rollOwn()
		b.rollOwn()
		w.stopNodes(b)
		w.produce(p, "v3")
		w.failOver(p, b, a)
		w.endAt(p, pr, true, 3)
		w.uploadAll(p, 4)
		w.failOver(p, a, b)
		w.sleep(5 * time.Minute) // for the decisions that b may have saved
		w.awaitEqual("the abort", func() any { return w.awaitLeader(p).View().LastStable }, 5)
		w.uploadAll(p, 5)
		w.produce(p, "v5")
		w.uploadAll(p, 6)
		w.loseSegment(w.rowEndingAt(p, 5))
		w.rebuildEverything(gateway.RebuildDeps{AcceptLoss: true})
		w.awaitLeader(p)
		w.wantCommitted(0, 2, 5)
	})
}

// b uploads the transaction in an epoch without records, and no election discards anything.
func TestIdleUploaderKeepsARecordedCommit(t *testing.T) {
	for lostEnd, want := range map[tiers.Offset][]tiers.Offset{3: {0, 1, 4}, 4: {0, 1, 2, 4}} {
		directed(t, func(w *world, a, b, _ *machine) {
			p, pr := w.beginAtOffset1(true, a, b)
			b.rollOwn()
			w.produce(p, "v2")
			b.rollOwn()
			w.endAt(p, pr, true, 3)
			w.elect(p, b)
			w.uploadAll(p, 4)
			w.elect(p, a)
			w.elect(p, b)
			w.produce(p, "v4")
			w.uploadAll(p, 5)
			w.loseSegment(w.rowEndingAt(p, lostEnd))
			w.wantRestored(want...)
			w.rebuildEverything(gateway.RebuildDeps{AcceptLoss: true})
			w.awaitLeader(p)
			w.wantCommitted(want...)
		})
	}
}

// b begins at offset 3 with an empty disk, and repeats the commit there. Only the segment before that is lost.
func TestRepeatedCommitOutlastsAnEarlierGap(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p, pr := w.beginAtOffset1(true, a, b)
		a.rollOwn()
		w.produce(p, "v2")
		a.rollOwn()
		w.stopNodes(b)
		w.endAt(p, pr, true, 3)
		w.awaitEqual("the upload", func() any { return w.awaitLeader(p).View().RemoteEnd }, 3)
		w.wipeNodes(b)
		w.failOver(p, b, a)
		w.produce(p, "v4")
		w.uploadAll(p, 5)
		w.loseSegment(w.rowEndingAt(p, 3))
		w.wantRestored(0, 1, 4)
		w.rebuildEverything(gateway.RebuildDeps{AcceptLoss: true})
		w.awaitLeader(p)
		w.wantCommitted(0, 1, 4)
	})
}

// a has recorded an abort at offset 5. The producer commits offset 4 after b's own abort, which is then lost.
func TestDiscardedAbortBeyondAGapHidesNoLaterTransaction(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p, pr := w.beginAtOffset1(false, a, b)
		a.rollOwn()
		b.rollOwn()
		w.produce(p, "v2")
		w.stopNodes(b)
		w.produce(p, "discarded", "discarded too")
		w.endAt(p, pr, false, 5)
		w.awaitEqual("the upload", func() any { return w.awaitLeader(p).View().RemoteEnd }, 2)
		w.failOverAndAbort(p, b, a)
		w.uploadAll(p, 4)
		pr.begin(true, p)
		w.endAt(p, pr, true, 5)
		w.uploadAll(p, 6)
		w.loseSegment(w.rowEndingAt(p, 4))
		w.rebuildEverything(gateway.RebuildDeps{AcceptLoss: true})
		located := checked(w.awaitLeader(p).Locate(w.ctx, owner.ReadRequest{
			Isolation: owner.ReadCommitted, CurrentEpoch: tiers.NoEpoch, FetchedEpoch: tiers.NoEpoch, MaxBytes: 1 << 20,
		}))(w)
		w.require(len(located.Aborted) == 1 && located.Aborted[0].Last == 2, "the aborts are %+v", located.Aborted)
		w.wantCommitted(0, 4)
	})
}
