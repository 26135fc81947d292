package simulation

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// failures returns the conditions that fail `status --check` on m.
func (m *machine) failures() string {
	all := checked(m.conditions())(m.w)
	return fmt.Sprintf("%+v", slices.DeleteFunc(all, func(c admin.Condition) bool {
		return c.Severity != admin.SeverityError
	}))
}

// awaitFailure waits for a failure with the text. The check must not pass before that.
func (m *machine) awaitFailure(text string) {
	m.w.await("a failure with "+text, func() bool {
		got := m.failures()
		m.w.require(got != "[]", "the check of %s passes", m.name)
		return strings.Contains(got, text)
	})
}

func TestClusterFailsTheCheckAfterATakeOverUntilTheLossIsAccepted(t *testing.T) {
	withBuckets(t, func(w *world, use func(*bucketAt), a, b, c *machine) {
		p := w.createOn("t", settings{"local.retention.bytes": "1"}, b, c)
		older := w.bucket.Clone()
		w.produce(p, "evicted")
		w.uploadAll(p, 1)
		w.produce(p, "on disk")
		w.elect(p, c) // only a leader closes the segment of a quiet partition
		w.uploadAll(p, 2)
		w.produce(p, "kept")
		w.await("the eviction", func() bool { return !b.stores("evicted") && !c.stores("evicted") })
		w.stopNodes(a, b, c)

		older.Add(memory.Fault{
			Ops: memory.OpStat | memory.OpList | memory.OpGet, Key: remote.TopicsPrefix,
			Sticky: true, Err: remote.ErrUnavailable,
		})
		use(&bucketAt{older, "memory:", true})
		w.startNodes(a)
		use(&bucketAt{older, "memory:", false})
		w.startNodes(b, c)
		b.awaitFailure("0 of 1 partition")
		older.Clear()
		const loss = "of t-0 are unreadable"
		b.awaitFailure(loss)

		// Only the leader knows the loss, and the next one reads only the newest segment's metadata when it opens.
		w.uploadAll(p, 3)
		for _, leader := range []*machine{b, c} {
			w.elect(p, leader)
			w.await("the news of the election", func() bool {
				known, _ := a.broker().Catalog().Topic("t")
				return known.Partitions[0].Epoch == p.row().Epoch
			})
			b.awaitFailure(loss)
		}
		w.stopNodes(a, b, c)
		w.startNodes(a, b, c)
		b.awaitFailure(loss)

		w.retry("the advice", func() error { return w.leaderOf(p).broker().Reopen(w.ctx, "t", 0, true) })
		w.awaitEqual("the check", func() any { return b.failures() }, "[]")
		w.require(slices.Contains(w.consume(p, 1), "2: kept"), "the last record is lost")
		w.await("the end of the take-over", func() bool { return len(a.glob("bucket-in-doubt")) == 0 })
	})
}
