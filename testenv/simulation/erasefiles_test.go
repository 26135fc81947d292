package simulation

// Segments that an erase request could overlook on a disk. While a data directory is absent, every file looks deleted.

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// awayDuring renames m's data directory just before an operation, and restores it before the node notices.
func (f *failingDisks) awayDuring(m *machine, kind fsys.Kind, name string, cause func()) {
	reached, hold := make(chan fsys.Op, 1), make(chan struct{})
	f[m.id-1].Load().Add(fsys.Fault{Kinds: kind, Name: name, Reached: reached, Hold: hold})
	// The clock must not advance during the hold, because a rename holds a mutex, for which nothing waits durably.
	restore := make(chan func(), 1)
	go func() {
		<-reached
		restore <- renameDataDirectory(m.w, m)
		close(hold)
	}()
	cause()
	for deadline := time.Now().Add(patience); len(restore) == 0; m.w.sleep(time.Millisecond) {
		m.w.require(time.Now().Before(deadline), "the operation was not reached")
	}
	m.w.sleep(time.Millisecond)
	(<-restore)()
}

// createWithAna returns a partition whose first segment is closed, and has the record to erase.
func (w *world) createWithAna(replicas ...*machine) *partition {
	p := w.createOn("t", settings{"file.delete.delay.ms": "0", "segment.bytes": "1024"}, replicas...)
	w.produce(p, `{"id":"ana"}`)
	for range 20 {
		w.produce(p, `{"id":"bob"}`)
	}
	return p
}

func TestEraseFindsASegmentWhoseDeletionMissedIt(t *testing.T) {
	for name, kind := range map[string]fsys.Kind{"rename": fsys.OpRename, "remove": fsys.OpRemove} {
		t.Run(name, func(t *testing.T) {
			var disks failingDisks
			directedAfter(t, intercepting(disks.intercept), func(w *world, a, b, c *machine) {
				p := w.createWithAna(a, b)
				disks.awayDuring(b, kind, "0000.log", func() { checked(w.awaitLeader(p).DeleteRecords(w.ctx, 21))(w) })
				w.equal(w.awaitReceipt(eraseAna(w, c), admin.EraseReceipt.Ended).State, admin.EraseComplete)
				w.wantNowhere(`"ana"`)
			})
		})
	}
}

func TestEraseAwaitsASegmentThatTheLogDoesNotKnow(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createWithAna(a, b)
		first := b.glob("*-0/h1/*0000.log")[0]
		content := checked(fsys.ReadFile(b.currentDisk(), first))(w)
		checked(w.awaitLeader(p).DeleteRecords(w.ctx, 21))(w)
		w.await("the deletion", func() bool { return !b.stores(`"ana"`) })
		w.must(fsys.WriteFileAtomic(b.currentDisk(), first, content, 0o600))

		id := eraseAna(w, c)
		w.sleep(5 * lease)
		w.must(containing(checked(c.admin().EraseReceipt(w.ctx, id))(w).Topics[0].Waiting, "restart the node"))
		w.stopNodes(b)
		w.startNodes(b)
		w.equal(w.awaitReceipt(id, admin.EraseReceipt.Ended).State, admin.EraseComplete)
		w.wantNowhere(`"ana"`)
	})
}

// c has no replica, but it could still have the files of an earlier one.
func TestEraseTakesNoAbsentDirectoryForAnEmptyOne(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		w.createWithAna(a, b)
		restore := renameDataDirectory(w, c)
		id := eraseAna(w, a)
		w.sleep(10 * lease)
		w.must(containing(checked(a.admin().EraseReceipt(w.ctx, id))(w).Topics[0].Waiting, "node 3: list the files"))
		restore()
		w.equal(w.awaitReceipt(id, admin.EraseReceipt.Ended).State, admin.EraseComplete)
		w.wantNowhere(`"ana"`)
	})
}

// heldSegments delays a node's reads of the segment rows while held is set.
type heldSegments struct {
	*model.Store
	held *atomic.Bool
}

func (s heldSegments) Segments(
	ctx context.Context, id tiers.PartitionID, gen tiers.HistoryGen,
) ([]tiers.RemoteSegment, error) {
	for s.held.Load() && ctx.Err() == nil {
		time.Sleep(time.Millisecond)
	}
	return s.Store.Segments(ctx, id, gen)
}

// The trim deletes the rewrite before b has seen it, and after the leader has told b where its log starts.
func TestEraseFindsASegmentWhoseRewriteWasTrimmed(t *testing.T) {
	var held atomic.Bool
	hold := func(m *machine, d *gateway.Deps) {
		if m.id == 2 {
			d.Store = heldSegments{d.Store.(*model.Store), &held}
		}
	}
	directedAfter(t, intercepting(hold), func(w *world, a, b, c *machine) {
		p := w.createOn("t", settings{"file.delete.delay.ms": "0"}, a, b)
		w.produce(p, `{"id":"ana"}`)
		held.Store(true)
		id := eraseAna(w, c)
		w.await("the leader's files", func() bool { return !a.stores(`"ana"`) })
		w.sleep(2 * time.Second)
		w.produce(p, `{"id":"bob"}`)
		checked(w.awaitLeader(p).DeleteRecords(w.ctx, 1))(w)
		w.await("the deletion", func() bool { return w.awaitLeader(p).RemoteBytes() == 0 })
		held.Store(false)
		w.equal(w.awaitReceipt(id, admin.EraseReceipt.Ended).State, admin.EraseComplete)
		w.wantNowhere(`"ana"`)
	})
}

// The rollback brings the old segment back into the bucket, while the leader's disk has its rewrite.
func TestEraseDryRunCountsTheRecordsThatOnlyTheBucketHas(t *testing.T) {
	directed(t, func(w *world, a, _, c *machine) {
		p := w.createOn("t", settings{"file.delete.delay.ms": "0"}, a)
		w.produce(p, `{"id":"ana"}`, `{"id":"bob"}`)
		w.uploadAll(p, 2)
		older := w.stores().clone()
		w.awaitReceipt(eraseAna(w, c), admin.EraseReceipt.Ended)
		w.restoreSharedStores(older)
		w.recoverAndStartAll(a)
		w.equal(w.consume(p, 1), atOffsets(1, `{"id":"bob"}`))

		preview := checked(c.admin().EraseTopics(w.ctx, strings.NewReader("ana"), admin.EraseTopicsOptions{
			DryRun: true, Targets: []admin.EraseTarget{{Topic: "t", Field: "id"}},
		}))(w)
		w.equal(preview.Records, 1)
		w.equal(w.awaitReceipt(eraseAna(w, c), admin.EraseReceipt.Ended).Records, 1)
		w.wantNowhere(`"ana"`)
	})
}
