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
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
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
	p := w.createOn("t", settings{"min.insync.replicas": "1", "strandline.merge": "never", "retention.ms": "-1"}, a, b)
	pr, other := w.patientProducer(), w.patientProducerOf("other")
	w.produce(p, "v0")
	pr.begin(true, p)
	if layout.oldRolls {
		w.must(w.awaitLeader(p).Roll(w.ctx))
	}
	w.must(checked(b.broker().Owner("t", 0))(w).Roll(w.ctx))
	w.produce(p, "v2")
	if layout.newRolls {
		w.must(checked(b.broker().Owner("t", 0))(w).Roll(w.ctx))
	}
	w.stopNodes(b)
	w.endAt(p, pr, true, 3)
	other.begin(false, p) // its index entry says that no earlier transaction is open
	w.endAt(p, other, false, 5)
	if layout.oldRolls {
		w.awaitEqual("the upload", func() any { return w.awaitLeader(p).View().RemoteEnd }, 2)
	}
	w.failOver(p, b, a)
	w.sleep(5 * time.Minute) // for the decisions that a may have saved
	w.awaitEqual("the abort", func() any { return w.awaitLeader(p).View().LastStable }, 4)
	if layout.uploaded {
		w.failOver(p, a, b)
		w.uploadAll(p, 6)
		w.failOver(p, b, a)
	}
	w.uploadAll(p, 4)
	rows := checked(w.database.Load().Segments(w.ctx, p.id(), 1))(w)
	i := slices.IndexFunc(rows, func(row tiers.RemoteSegment) bool { return row.End == 4 })
	w.produce(p, "v4")
	b.upload(p)
	b.evictAll(p)
	return p, rows[i]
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
		{uploaded: true}, {uploaded: true, oldRolls: true}, {uploaded: true, newRolls: true},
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
		topics := checked(checked(rebuild.Read(w.ctx, w.bucket, rebuild.ReadOptions{}))(w).Topics())(w)
		var offsets []tiers.Offset
		w.must(topics["t"].Logs[0].Read(w.ctx, 0, 5, func(b batch.Batch, committed bool) error {
			if committed {
				offsets = append(offsets, b.BaseOffset)
			}
			return nil
		}))
		w.equal(offsets, []tiers.Offset{0, 2, 4})
	})
}
