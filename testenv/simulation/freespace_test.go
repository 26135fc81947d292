package simulation

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
)

func TestNoNodeAcceptsWritesAfterAnUnrecordedDeletion(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		classic := w.createOn("classic", nil, b, c)
		direct := w.createOn("direct", settings{"diskless.enable": "true"}, b)
		w.produce(classic, "kept")
		w.produce(direct, "kept")
		w.changesRefused.Store(true)
		for p, m := range map[*partition]*machine{classic: b, direct: c} {
			freed, err := a.broker().DeleteTopicToFreeSpace(w.ctx, p.id().Topic)
			w.require(err == nil && !freed.Recorded, "%+v, %v", freed, err)
			_, err = w.produceOn(m, p, 1, "late")
			w.require(errors.Is(err, kerr.UnknownTopicOrPartition), "a write to %s after its deletion: %v", p, err)
		}
		w.changesRefused.Store(false)
		w.await("the recorded deletion", func() bool { return len(b.broker().Catalog().Topics()) == 0 })
	})
}

func TestTrashIsEmptiedWhileTheBucketRefusesChanges(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := w.createOn("t", nil, a, b)
		w.produce(p, "removed")
		w.must(a.admin().DeleteTopic(w.ctx, "t"))
		w.await("the deletion of the rows", func() bool {
			stored, err := a.broker().Stored(w.ctx)
			return err == nil && stored.Deleted == 0
		})
		w.createOn("other", nil, a, b)
		w.changesRefused.Store(true)
		w.require(a.admin().DeleteTopic(w.ctx, "other") != nil, "the deletion was published")
		_, err := b.admin().EmptyTrash(w.ctx, admin.EmptyTrash{All: true})
		w.must(err)
		w.equal(len(w.bucket.Keys("topics/")), 0)
		w.changesRefused.Store(false)
	})
}
