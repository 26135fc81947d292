package simulation

import (
	"context"
	"iter"
	"testing"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// busy is one state of a bucket, whose commit log seems to grow during each listing of the segments.
type busy struct {
	remote.Bucket
	later remote.Bucket
	grown bool
}

func (b *busy) List(ctx context.Context, o remote.ListOptions) iter.Seq2[remote.Object, error] {
	switch {
	case o.Prefix == remote.TopicsPrefix:
		b.grown = true
	case o.Prefix == remote.WALPrefix+"index/" && b.grown:
		b.grown = false
		return b.later.List(ctx, o)
	}
	return b.Bucket.List(ctx, o)
}

// The removal uploads a segment whose records are still in the WAL, and a round normally leaves those out.
func TestRoundRightAfterARemovalHasItsTrash(t *testing.T) {
	for cause, remove := range map[string]func(*world, *partition){
		"delete": func(w *world, _ *partition) { w.must(w.admin().DeleteTopic(w.ctx, "t")) },
		"purge": func(w *world, p *partition) {
			w.must(w.leaderOf(p).broker().Purge(w.ctx, "t", broker.History{Gen: 1}))
		},
		"trim": func(w *world, _ *partition) {
			checked(w.admin().Trim(w.ctx, "t", 0, admin.Trim{To: new(admin.Position(1)), Confirm: true}))(w)
		},
	} {
		t.Run(cause, func(t *testing.T) {
			directed(t, func(w *world, a, _, _ *machine) {
				p := w.createOn("t", settings{"diskless.enable": "true"}, a)
				other := w.createOn("other", settings{"diskless.enable": "true"}, a)
				w.produce(p, "removed")
				remove(w, p)
				w.await("the manifest", func() bool { return len(w.bucket.Keys("trash/")) > 0 })
				source, target := &busy{Bucket: w.bucket.Clone(), later: w.bucket}, memory.New()
				w.produce(other, "later")

				copier := backup.NewCopier(source, target, backup.Options{})
				checked(copier.Round(w.ctx))(w)
				copier.Close()
				w.equal(checked((&backup.Checker{Deep: true}).Check(w.ctx, target))(w).LostTrash, []string{})
				w.promoteSurvivor(target, false)
				w.startInTurn(0, 1, 2)
				w.awaitDeletions()
				checked(a.admin().RestoreTopic(w.ctx, admin.NewRestore{Topic: "t", As: "back"}))(w)
				w.equal(w.restored(), map[int64]string{0: "removed"})
			})
		})
	}
}
