package simulation

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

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
		w.awaitDeletions()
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

func TestUnfinishedUploadIsEmptiedWhileTheBucketRefusesChanges(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("t", settings{"min.insync.replicas": "1"}, c)
		w.produce(p, "removed")
		w.uploadAll(p, 1)
		w.stopNodes(c)
		w.retry("the deletion", func() error { return a.admin().DeleteTopic(w.ctx, "t") })
		w.createOn("other", settings{"strandline.undo.ms": "0"}, a, b)
		w.changesRefused.Store(true)
		w.require(b.admin().DeleteTopic(w.ctx, "other") != nil, "the deletion was published")
		_, err := b.adminWithin(30*time.Second).EmptyTrash(w.ctx, admin.EmptyTrash{All: true})
		w.must(err)
		isRecords := func(key string) bool { return strings.HasSuffix(key, ".log") }
		w.require(!slices.ContainsFunc(w.bucket.Keys("topics/"), isRecords), "%q", w.bucket.Keys("topics/"))
		w.changesRefused.Store(false)
	})
}
