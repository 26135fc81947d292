package simulation

// Restores on a cluster that is in use.

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/gateway/importer"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func TestObjectFirstTopicIsRestoredWhileANodeIsStopped(t *testing.T) {
	for _, source := range []string{"trash", "backup"} {
		t.Run(source, func(t *testing.T) {
			directed(t, func(w *world, a, b, c *machine) {
				p := w.createOn("t", settings{"diskless.enable": "true", "min.insync.replicas": "2"}, a, b, c)
				w.produce(p, "old")
				w.uploadAll(p, 1)
				target := memory.New()
				copier := backup.NewCopier(w.bucket, target, backup.Options{})
				defer copier.Close()
				checked(copier.Round(w.ctx))(w)
				w.must(a.admin().DeleteTopic(w.ctx, "t"))
				w.awaitDeletions()
				w.stopNodes(c)

				var producer sync.WaitGroup
				producer.Go(func() {
					for w.produceTo(a, "t", acksAll) != nil && w.produceTo(b, "t", acksAll) != nil && w.sleep(5*ms) {
					}
				})
				if source == "trash" {
					checked(a.admin().RestoreTopic(w.ctx, admin.NewRestore{Topic: "t"}))(w)
					w.equal(w.restored()[0], "old")
				} else {
					from := importer.Options{Admin: a.admin(), Source: &importer.Bucket{Bucket: target}, Warn: w.note}
					w.must(checked(importer.New(w.ctx, from))(w).Finish(w.ctx))
				}
				producer.Wait()
				seal := p.row().Seal
				w.require(seal.Sealed() && seal.Offset == 1, "the topic has taken a classic write: %+v", p.row())
				w.await("the switch", func() bool { return !p.row().Seal.Switching() })
			})
		})
	}
}

func TestRestoreCountsNoReplicaThatAMoveAdds(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("t", nil, a, b)
		w.produce(p, "old")
		w.stopNodes(c)
		w.must(a.reassign(p, a.id, c.id))
		w.must(a.admin().DeleteTopic(w.ctx, "t"))
		w.awaitDeletions()
		w.startNodes(c)
		checked(a.admin().RestoreTopic(w.ctx, admin.NewRestore{Topic: "t"}))(w)
		w.equal(w.restored()[0], "old")
		w.equal(len(p.row().Replicas), 2)
	})
}

// The switch would wait for the transaction, and the transaction for the topic.
func TestTransactionCannotAddATopicThatIsBeingRestored(t *testing.T) {
	kind := &topic{name: "t", settings: settings{"diskless.enable": "true", "strandline.undo.ms": "86400000"}}
	scenario(t, []*topic{kind}, func(w *world) {
		pr := w.patientProducer()
		p := pr.l.partitions[0]
		pr.begin(true, p)
		w.must(pr.end(true))
		w.must(w.admin().DeleteTopic(w.ctx, "t"))
		w.awaitDeletions()
		slow := make(chan struct{})
		w.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: remote.TopicsPrefix, Sticky: true, Hold: slow})
		checked(w.admin().RestoreTopic(w.ctx, admin.NewRestore{Topic: "t"}))(w)
		w.rejected(pr.add(p), kerr.UnknownTopicOrPartition.Message)
		close(slow)
		w.equal(len(w.restored()), 1)
	})
}

// trimmedTransactions plays on a topic of three partitions whose first transaction was trimmed from one.
func trimmedTransactions(t *testing.T, diskless string, play func(w *world, pr *txnProducer)) {
	t.Helper()
	trimmedTransactionsAfter(t, func(*world) {}, diskless, play)
}

func trimmedTransactionsAfter(t *testing.T, prepare func(*world), diskless string, play func(*world, *txnProducer)) {
	t.Helper()
	set := settings{"diskless.enable": diskless, "strandline.undo.ms": "86400000"}
	scenarioAfter(t, 0, prepare, []*topic{{name: "t", partitions: 3, settings: set}}, func(w *world) {
		pr := w.patientProducer()
		pr.begin(true, pr.l.partitions...)
		w.must(pr.end(true))
		w.retry("the trim", func() error {
			_, err := w.admin().Trim(w.ctx, "t", 0, admin.Trim{To: new(admin.Position(1)), Confirm: true})
			return err
		})
		play(w, pr)
	})
}

// undoAs restores topic t under a name. It returns the notes, and the number of records in each partition.
func (w *world) undoAs(name string) (notes string, counts [3]int) {
	r := checked(w.admin().RestoreTopic(w.ctx, admin.NewRestore{Topic: "t", As: name}))(w)
	for i := range counts {
		w.retry("reading "+name, func() error {
			all, err := w.admin().TopicRestores(w.ctx)
			if err != nil || strings.Contains(fmt.Sprint(all), admin.RestoreRunning) {
				return fmt.Errorf("%+v, %s", all, fmt.Sprint(err))
			}
			got, err := w.admin().Poll(w.ctx, name, int32(i), admin.Poll{Strategy: "first", Count: 1000})
			counts[i] = len(got.Records)
			return err
		})
	}
	return fmt.Sprint(r.Notes), counts
}

func TestUndoOfATrimCopiesWholeTransactions(t *testing.T) {
	for _, diskless := range []string{"false", "true"} {
		trimmedTransactions(t, diskless, func(w *world, pr *txnProducer) {
			var stop atomic.Bool
			var producer sync.WaitGroup
			producer.Go(func() {
				for !stop.Load() && w.ctx.Err() == nil {
					pr.begin(true, pr.l.partitions...)
					w.eventually("the commit", func() error { return pr.end(true) })
				}
			})
			for i := range 4 {
				notes, counts := w.undoAs(fmt.Sprint("copy-", i))
				w.require(counts[0] > 0 && counts[0] == counts[1] && counts[1] == counts[2], "%v; %s", counts, notes)
				w.require(!strings.Contains(notes, "transaction"), "%s", notes)
			}
			stop.Store(true)
			producer.Wait()
		})
	}
}

func TestUndoOfATrimNamesATransactionThatStaysOpen(t *testing.T) {
	trimmedTransactions(t, "false", func(w *world, pr *txnProducer) {
		pr.begin(true, pr.l.partitions[1])
		notes, counts := w.undoAs("copy")
		w.must(containing(notes, "only part of a transaction"))
		w.equal(counts, [3]int{1, 1, 1})
		w.must(pr.end(true))
	})
}

// watchedDrains calls drained, if it is set, after each drain has listed the transactions.
type watchedDrains struct {
	*model.Store
	drained *atomic.Pointer[func(end func())]
	ends    sync.Map // for the context of each drain, a function that ends it as its other holders do
}

func (s *watchedDrains) DrainTopic(ctx context.Context, ses control.Session, id tiers.TopicID, until time.Time) error {
	s.ends.Store(ctx, func() { s.Store.DrainTopic(ctx, ses, id, time.Time{}) })
	return s.Store.DrainTopic(ctx, ses, id, until)
}

func (s *watchedDrains) around(ctx context.Context, op string, apply func() error) error {
	err := apply()
	if drained := s.drained.Load(); op == "list transactions" && drained != nil {
		if end, draining := s.ends.LoadAndDelete(ctx); draining {
			(*drained)(end.(func()))
		}
	}
	return err
}

func TestUndoOfATrimNoticesThatItsPauseHasEnded(t *testing.T) {
	var drained atomic.Pointer[func(end func())]
	watch := intercepting(func(m *machine, d *gateway.Deps) {
		watched := &watchedDrains{drained: &drained}
		watched.Store = m.w.database.Load().Through(watched.around)
		d.Store = watched
	})
	trimmedTransactionsAfter(t, watch, "false", func(w *world, pr *txnProducer) {
		// Another restore ends the pause, and a transaction has reached one partition when the ends are read.
		var producer sync.WaitGroup
		drained.Store(new(func(func()) {
			drained.Store(nil)
			_, err := w.admin().RestoreTopic(w.ctx, admin.NewRestore{Topic: "t", As: "other"})
			if err != nil {
				w.fail("the other restore: %w", err)
			}
			pr.begin(true, pr.l.partitions[0])
			producer.Go(func() {
				w.sleep(500 * ms)
				for _, p := range pr.l.partitions[1:] {
					w.eventually("a write", func() error { return pr.write(p, pr.l.all[1]) })
				}
				w.eventually("the commit", func() error { return pr.end(true) })
			})
		}))
		notes, counts := w.undoAs("copy")
		producer.Wait()
		w.equal(counts, [3]int{2, 2, 2})
		w.require(!strings.Contains(notes, "transaction"), "%s", notes)

		drained.Store(new(func(end func()) { end() }))
		notes, _ = w.undoAs("never-paused")
		w.must(containing(notes, "only part of a transaction"))
	})
}
