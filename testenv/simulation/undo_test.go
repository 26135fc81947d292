package simulation

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
)

// restored waits for the only restore, and returns the records of partition 0 by offset.
func (w *world) restored() map[int64]string {
	var name string
	w.retry("the restore", func() error {
		all, err := w.admin().TopicRestores(w.ctx)
		if err != nil || all.Restores[0].State != admin.RestoreComplete {
			return fmt.Errorf("%+v, %s", all, fmt.Sprint(err))
		}
		name = all.Restores[0].As
		return nil
	})
	records := map[int64]string{}
	for got := (admin.Polled{End: 1}); got.Next < got.End; {
		poll := admin.Poll{Strategy: "offset", Offset: new(got.Next)}
		if got.Next == 0 {
			poll = admin.Poll{Strategy: "first"}
		}
		w.retry("a poll", func() (err error) {
			got, err = w.admin().Poll(w.ctx, name, 0, poll)
			return err
		})
		for _, r := range got.Records {
			records[r.Offset] = string(r.Value)
		}
	}
	return records
}

func TestDeletionUnderLoadKeepsEveryAcknowledgedRecord(t *testing.T) {
	for _, diskless := range []string{"false", "true"} {
		directed(t, func(w *world, a, b, c *machine) {
			p := w.createOn("t", settings{"diskless.enable": diskless}, b, c, a)
			w.produce(p, "first")
			var acknowledged sync.Map
			var producers sync.WaitGroup
			until := time.Now().Add(2 * time.Second)
			for k, m := range []*machine{b, b, c} {
				producers.Go(func() {
					for i := 0; time.Now().Before(until) && w.sleep(5*ms); i++ {
						value := fmt.Sprint(k, "-", i)
						if offset, err := w.produceOn(m, p, acksAll, value); err == nil {
							acknowledged.Store(offset, value)
						}
					}
				})
			}
			w.sleep(time.Second / 2)
			w.must(a.broker().DeleteTopic(w.ctx, p.id().Topic))
			producers.Wait()
			_, err := w.admin().RestoreTopic(w.ctx, admin.NewRestore{Topic: "t", As: "back"})
			w.must(err)
			w.crashNodes(a, b, c)
			w.startNodes(a, b, c)
			got := w.restored()
			w.require(len(got) > 1, "only %v was restored", got)
			for offset, value := range acknowledged.Range {
				w.equal(got[offset.(int64)], value)
			}
		})
	}
}

func TestTopicWithoutALeaderCanBeDeletedAndRestored(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := w.createOn("t", settings{"min.insync.replicas": "1"}, b)
		w.produce(p, "uploaded")
		w.uploadAll(p, 1)
		w.produce(p, "only on disk")
		w.stopNodes(b)
		id := p.id().Topic
		w.retry("the deletion", func() error { return a.broker().DeleteTopic(w.ctx, id) })
		w.sleep(15 * time.Minute)
		w.awaitDeletions()
		w.startNodes(b)
		r, err := w.admin().RestoreTopic(w.ctx, admin.NewRestore{Topic: "t", As: "back", AcceptLoss: true})
		w.must(err)
		const gap = "partition 0 was offline or short of disk space, so any records from offset 1 on are lost"
		w.require(slices.Contains(r.Notes, gap), "%+v", r)
		w.equal(w.restored(), map[int64]string{0: "uploaded"})
	})
}

func (w *world) awaitDeletions() {
	w.retry("the uploads of deleted topics", func() error {
		trash, err := w.admin().Trash(w.ctx, "")
		if slices.ContainsFunc(trash.Entries, func(e admin.TrashEntry) bool { return e.Uploading }) {
			return fmt.Errorf("%+v", trash)
		}
		return err
	})
}

func TestDeletionWaitsForTheReturnOfALeader(t *testing.T) {
	for hold, away := range map[string]time.Duration{"false": time.Minute, "true": 17 * time.Minute} {
		directed(t, func(w *world, a, b, _ *machine) {
			p := w.createOn("t", settings{"min.insync.replicas": "1"}, b)
			w.produce(p, "only on disk")
			id := p.id().Topic
			w.stopNodes(b)
			w.retry("the deletion", func() error { return a.broker().DeleteTopic(w.ctx, id) })
			w.createOn("t", settings{"strandline.legal.hold": hold}, a)
			w.sleep(away)
			_, err := w.admin().RestoreTopic(w.ctx, admin.NewRestore{Topic: "t", As: "back"})
			w.require(strings.Contains(fmt.Sprint(err), "no in-sync replica is online"), "%v", err)
			w.startNodes(b)
			w.awaitDeletions()
			_, err = w.admin().RestoreTopic(w.ctx, admin.NewRestore{Topic: "t", As: "back"})
			w.must(err)
			w.equal(w.restored(), map[int64]string{0: "only on disk"})
		})
	}
}

func TestDeletionOutlastsCrashesDuringItsUpload(t *testing.T) {
	for i := range 24 {
		directed(t, func(w *world, a, b, c *machine) {
			p := w.createOn("t", settings{"diskless.enable": fmt.Sprint(i%2 == 0)}, b, c, a)
			w.produce(p, "old")
			w.must(a.broker().DeleteTopic(w.ctx, p.id().Topic))
			w.sleep(time.Duration(i*i/4) * ms)
			victims := [][]*machine{{a}, {b}, {a, b, c}}[i%3]
			w.crashNodes(victims...)
			w.startNodes(victims...)
			w.produce(w.createOn("t", nil, b, c, a), "new")
			w.awaitDeletions()
			_, err := w.admin().RestoreTopic(w.ctx, admin.NewRestore{Topic: "t", As: "back"})
			w.must(err)
			w.equal(w.restored(), map[int64]string{0: "old"})
		})
	}
}

func TestDeletionWaitsForAFailover(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("t", nil, b, c)
		w.produce(p, "only on disks")
		w.crashNodes(b)
		w.must(a.broker().DeleteTopic(w.ctx, p.id().Topic))
		w.startNodes(b)
		_, err := w.admin().RestoreTopic(w.ctx, admin.NewRestore{Topic: "t", As: "back"})
		w.must(err)
		w.equal(w.restored(), map[int64]string{0: "only on disks"})
	})
}

func TestRestoreServesNoDiscardedRecord(t *testing.T) {
	pairScenario(t, func(c nodePair) {
		c.fork(120)
		c.failOver(c.p, c.b, c.a)
		c.uploadAll(c.p, 120)
		c.failOver(c.p, c.a, c.b)
		c.startNodes(c.b, c.machines[2])
		c.must(c.a.broker().DeleteTopic(c.ctx, c.p.id().Topic))
		_, err := c.admin().RestoreTopic(c.ctx, admin.NewRestore{Topic: "t", As: "back"})
		c.must(err)
		got := c.restored()
		c.equal([]any{len(got), got[79], got[80], got[99]}, []any{100, "both", "A", "A"})
	})
}

// undoTrims restores a topic that was trimmed during the faults, and compares it with the ledger.
func (w *world) undoTrims() {
	var trash admin.Trash
	w.retry("the trash", func() (err error) {
		trash, err = w.admin().Trash(w.ctx, "")
		return err
	})
	candidates := slices.DeleteFunc(slices.Clone(w.partitions), func(p *partition) bool {
		trimmed := func(e admin.TrashEntry) bool { return e.Topic == p.topic.name && e.Cause == "trim" }
		return p.index > 0 || p.topic.redacted() || !slices.ContainsFunc(trash.Entries, trimmed)
	})
	if len(candidates) == 0 {
		return
	}
	p := pick(w.dice, candidates)
	before := p.view()
	r, err := w.admin().RestoreTopic(w.ctx, admin.NewRestore{Topic: p.topic.name, As: "back", AcceptLoss: true})
	w.must(err)
	w.require(before.era > 0 || !r.HasGaps && r.Partitions[0].LogStart == 0, "no loss explains %+v", r)
	got := w.restored()
	p.check(before, func() {
		for offset, known := range p.at {
			value, found := got[offset]
			due := !r.HasGaps && r.Partitions[0].LogStart <= offset && offset < before.end
			if (found || due) && value != string(known.value) {
				p.fail("the restore has %q at offset %d instead of %s", value, offset, known)
			}
		}
	})
	w.saw("trim undone")
}
