package simulation

import (
	"context"
	"fmt"
	"io"
	"iter"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// distant delays each read, so that the cluster changes its bucket during a round.
type distant struct {
	remote.Bucket
	dice *dice
}

func (b distant) Get(ctx context.Context, key string, r remote.Range) (io.ReadCloser, remote.Object, error) {
	sleep(ctx, b.dice.between(ms, 10*ms))
	return b.Bucket.Get(ctx, key, r)
}

func (b distant) List(ctx context.Context, o remote.ListOptions) iter.Seq2[remote.Object, error] {
	sleep(ctx, b.dice.between(ms, 30*ms))
	return b.Bucket.List(ctx, o)
}

// startBackups copies the bucket beside all faults, and interrupts some rounds. After each, a copy of the
// backup must restore what a rebuild would have restored when its last complete round began.
func (w *world) startBackups() {
	dice, target := w.newDice(), memory.New()
	c := backup.NewCopier(distant{w.bucket, dice}, target, backup.Options{})
	var covered *rebuild.Report // nil if the source was damaged
	w.repeat(time.Minute, func() {
		defer c.Close()
		before, unread := rebuild.Read(w.ctx, w.bucket.Clone(), rebuild.ReadOptions{})
		limit := pick(dice, []time.Duration{patience, dice.between(ms, 300*ms)})
		ctx, cancel := context.WithTimeout(w.ctx, limit)
		defer cancel()
		round, err := c.Round(ctx)
		after, unreadAfter := rebuild.Read(w.ctx, w.bucket.Clone(), rebuild.ReadOptions{})
		switch {
		case unread != nil || unreadAfter != nil || !before.Report.Whole() || !after.Report.Whole():
			covered = nil
		case err != nil && limit < patience && ctx.Err() != nil:
			w.saw("backup round interrupted")
		case err != nil || len(round.Faults)+len(round.Lost) > 0:
			w.fail("the backup of a whole bucket failed: %+v: %v", round, fmt.Sprint(err))
		default:
			covered = &before.Report
		}
		if covered != nil {
			w.checkPromotion(target.Clone(), covered)
		}
	})
}

func (w *world) checkPromotion(b remote.Bucket, covered *rebuild.Report) {
	var got rebuild.Report
	source, err := backup.Open(w.ctx, b)
	if err == nil {
		o := rebuild.Options{Node: 1, Now: time.Now, Log: hclog.NewNullLogger(), Backup: source.Backup}
		got, err = rebuild.Run(w.ctx, source.Promote(b, func(time.Duration) {}), model.New(model.Options{}), o)
	}
	if err != nil || !got.Whole() {
		w.fail("the promotion of the backup failed: %v, %q", fmt.Sprint(err), got.Faults())
	}
	for _, want := range covered.Partitions {
		for _, p := range got.Partitions {
			// An unclean election can shorten a classic log, and a purge begins a new object-first epoch.
			same := p.ID == want.ID && p.Index == want.Index && want.Seal != nil && p.Seal != nil &&
				p.Seal.Epoch == want.Seal.Epoch && p.Seal.Offset == want.Seal.Offset
			if same && p.LogEnd < want.LogEnd {
				w.fail("%s/%d ends at %d in the backup, and ended at %d before", p.Topic, p.Index, p.LogEnd, want.LogEnd)
			}
		}
	}
	w.saw("backup promoted")
}
