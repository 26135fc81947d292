package simulation

import (
	"context"
	"fmt"
	"iter"
	"testing"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

const commitLog = remote.WALPrefix + "index/"

// busy is a bucket whose commit log has grown whenever an attempt of a round has listed the segments.
type busy struct {
	remote.Bucket
	begin func() remote.Bucket // returns the bucket with the commit log that an attempt finds
	later remote.Bucket
	grown bool
}

func (b *busy) List(ctx context.Context, o remote.ListOptions) iter.Seq2[remote.Object, error] {
	switch {
	case o.Prefix == remote.TopicsPrefix:
		b.grown = true
	case o.Prefix == commitLog && b.grown:
		b.grown = false
		return b.later.List(ctx, o)
	case o.Prefix == commitLog:
		return b.begin().List(ctx, o)
	}
	return b.Bucket.List(ctx, o)
}

func (w *world) roundOf(source remote.Bucket) *memory.Bucket {
	target := memory.New()
	copier := backup.NewCopier(source, target, backup.Options{})
	defer copier.Close()
	checked(copier.Round(w.ctx))(w)
	return target
}

// The removal uploads a segment whose records are still in the WAL, and a round normally leaves those out.
func TestRoundRightAfterARemovalHasItsTrash(t *testing.T) {
	for cause, remove := range map[string]func(*world, *partition){
		"delete": func(w *world, _ *partition) { w.must(w.admin().DeleteTopic(w.ctx, "t")) },
		"purge": func(w *world, p *partition) {
			w.must(w.leaderOf(p).broker().Purge(w.ctx, "t", broker.History{Gen: 1}))
		},
		"trim": func(w *world, _ *partition) {
			checked(w.admin().Trim(w.ctx, "t", 0, admin.Trim{To: new(admin.Position(2)), Confirm: true}))(w)
		},
	} {
		t.Run(cause, func(t *testing.T) {
			directed(t, func(w *world, a, _, _ *machine) {
				p := w.createOn("t", settings{"diskless.enable": "true"}, a)
				other := w.createOn("other", settings{"diskless.enable": "true"}, a)
				w.produce(p, "early")
				first := w.bucket.Clone() // its commit log lacks a record of the segment
				w.produce(p, "late")
				next := w.bucket.Clone()
				remove(w, p)
				w.await("the manifest", func() bool { return len(w.bucket.Keys("trash/")) > 0 })
				source := &busy{Bucket: w.bucket.Clone(), later: w.bucket, begin: func() (found remote.Bucket) {
					found, first = first, next
					return found
				}}
				w.produce(other, "later")

				target := w.roundOf(source)
				w.equal(target.Keys(commitLog), next.Keys(commitLog))
				w.equal(checked((&backup.Checker{Deep: true}).Check(w.ctx, target))(w).LostTrash, []string{})
				w.promoteSurvivor(target, false)
				w.startInTurn(0, 1, 2)
				w.awaitDeletions()
				checked(a.admin().RestoreTopic(w.ctx, admin.NewRestore{Topic: "t", As: "back"}))(w)
				w.equal(w.restored(), map[int64]string{0: "early", 1: "late"})
			})
		})
	}
}

func TestSeriesOfDeletionsFailsNoRound(t *testing.T) {
	directed(t, func(w *world, a, _, _ *machine) {
		other, deleted := w.createOn("other", settings{"diskless.enable": "true"}, a), 0
		w.roundOf(&busy{Bucket: w.bucket, later: w.bucket, begin: func() remote.Bucket {
			deleted++
			name := fmt.Sprint("t", deleted)
			w.produce(w.createOn(name, settings{"diskless.enable": "true"}, a), "removed")
			found := w.bucket.Clone()
			w.must(a.admin().DeleteTopic(w.ctx, name))
			w.awaitDeletions()
			w.produce(other, "later")
			return found
		}})
		w.require(deleted > 1, "the round has not waited for any trash")
	})
}
