package simulation

// A recovery lasts until no records are missing, and until then no online replica may leave. The status must not pass
// any earlier, because the refusal of a reassignment advises waiting for it (N14).

import (
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// recoverWithALoss leaves a checked partition on a and b that lacks its first segment. The function restores that.
func (w *world) recoverWithALoss(a, b, c *machine) (*partition, func()) {
	p := w.createOn("t", settings{}, a, b)
	for _, value := range []string{"lost", "kept"} {
		w.produce(p, value)
		a.upload(p)
	}
	key := remote.SegmentKey(checked(w.database.Load().Segments(w.ctx, p.id(), 1))(w)[0])
	object, _ := w.bucket.Bytes(key)
	w.killNodes(emptyDisk, a, b, c)
	w.dropDatabase()
	w.applyRecover(recoverOn(a, nil))
	w.must(w.bucket.Delete(w.ctx, key))
	w.own.setLost(false)
	w.startNodes(a, b, c)
	w.await("the check", func() bool {
		return !slices.ContainsFunc(w.machines, func(m *machine) bool {
			return !m.shows("records-unreadable") || m.shows("partitions-unchecked")
		})
	})
	return p, func() { checked(w.bucket.Put(w.ctx, key, remote.BytesBody(object), remote.PutOptions{}))(w) }
}

func TestStatusPassesOnlyOnceARecoveryHasEnded(t *testing.T) {
	for name, end := range map[string]func(w *world, p *partition, restore func()){
		"accepted": func(w *world, _ *partition, _ func()) { w.must(w.machines[0].admin().Reopen(w.ctx, "t", 0, true)) },
		"repaired": func(w *world, p *partition, restore func()) {
			restore()
			checked(w.awaitLeader(p).Verify(w.ctx, 0, true))(w)
		},
	} {
		t.Run(name, func(t *testing.T) {
			directed(t, func(w *world, a, b, c *machine) {
				p, restore := w.recoverWithALoss(a, b, c)
				w.rejected(c.reassign(p, b.id, c.id), "INVALID_REQUEST")
				end(w, p, restore)
				began := time.Now()
				w.await("the status", func() bool { return !c.shows("records-unreadable") && !c.shows("partitions-unchecked") })
				w.must(c.reassign(p, b.id, c.id))
				w.require(time.Since(began) < 20*time.Second, "the recovery has outlasted the loss by %s", time.Since(began))
			})
		})
	}
}

// The repair makes the nodes verify the partition again, and the bucket fails during that.
func TestRecoveryLastsUntilItsLastCheckPasses(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p, restore := w.recoverWithALoss(a, b, c)
		restore()
		w.retry("the repair", func() error { // it conflicts with a running check
			_, err := w.awaitLeader(p).Verify(w.ctx, 0, true)
			return err
		})
		w.bucket.Add(memory.Fault{
			Ops: memory.OpStat, Key: remote.TopicsPrefix, Sticky: true, Err: remote.ErrUnavailable,
		})
		const failure = "has yet to confirm that no records are missing; the node retries after this failure: " +
			"verify t-0: segment"
		c.awaitFailure(failure)
		w.sleep(2 * time.Minute) // for several more attempts
		c.awaitFailure(failure)
		w.rejected(c.reassign(p, b.id, c.id), "INVALID_REQUEST")

		w.bucket.Clear()
		w.awaitEqual("the status", func() any { return c.failures() }, "[]")
		w.must(c.reassign(p, b.id, c.id))
	})
}
