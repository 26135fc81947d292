package partition

// A metadata snapshot records the replacements of remote segments in the bucket (CMP-K7, CMP-K14).
// It holds the whole cluster, so the partitions of a node share it through jobs.Snapshots.

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/jobs"
)

// ticket returns the ticket of the partition's rewrites.
func (cl *logCleaner) ticket(s *state) jobs.Ticket {
	if cl.rewrites != 0 {
		return cl.rewrites
	}
	t := cl.queue.Snapshots.Ticket()
	if s.catalog.Settled() {
		cl.rewrites = t
	}
	return t
}

// cover returns once a snapshot in the bucket covers a ticket.
func (o *Owner) cover(ctx context.Context, t jobs.Ticket) error {
	publish := o.deps.Cleaner.Publish
	if publish == nil {
		return nil
	}
	return o.cleanerQueue.Snapshots.Cover(ctx, t, func(ctx context.Context) error {
		if err := o.tools().mayDelete(ctx); err != nil {
			return err
		}
		return publish(ctx)
	})
}

// Publish implements cleaner.Host. It needs a snapshot even if the replaced segments have left the bucket, because a
// backup can still have them.
func (p *cleanPass) Publish(ctx context.Context, since time.Time) error {
	var t jobs.Ticket
	err := p.callLoop(ctx, func(s *state) error {
		for row := range s.index().All() {
			if (row.State == tiers.DeleteStarted || row.Generation > 0) && !s.cleaner.publishedAt.After(since) {
				t = s.cleaner.ticket(s)
			}
		}
		return nil
	})
	if err != nil || t == 0 {
		return err
	}
	return p.publish(ctx, t)
}

func (p *cleanPass) publish(ctx context.Context, t jobs.Ticket) error {
	if err := p.owner.cover(ctx, t); err != nil {
		return err
	}
	return p.callLoop(ctx, func(s *state) error {
		s.cleaner.publishedAt = p.Result.At
		return nil
	})
}

// MarkRewritten implements cleaner.Host. The mark reaches the bucket before the first rewrite does,
// because a rebuild that restores the rewrite cannot derive it.
func (p *cleanPass) MarkRewritten(ctx context.Context) error {
	o := p.owner
	mark := o.deps.Cleaner.MarkRewritten
	if mark == nil || p.config.Rewritten { // the snapshot of the pass that set the mark may be pending, or have failed
		return o.cover(ctx, o.cleanerQueue.Snapshots.IssuedMark(o.id.ID.Topic))
	}
	if err := mark(ctx, o.id.ID.Topic); err != nil || !p.config.Remote {
		return err
	}
	return o.cover(ctx, o.cleanerQueue.Snapshots.MarkTicket(o.id.ID.Topic))
}

// confirmPeriods is for how many check intervals after the node's last pass a caller of
// CompactUnconfirmed is expected to confirm. It may still be compacting other partitions.
const confirmPeriods = 20

// confirm ends a pass whose policy has changed records, by waiting for a snapshot. A rebuild from an
// older one could take a stray copy of the sources for the log (CMP-K14). The pass holds no resource
// by now, so unless a caller is waiting, it gives other partitions time to join the snapshot.
func (p *cleanPass) confirm(ctx context.Context) error {
	changed := p.Result.PolicyDropped > 0 && !p.Result.Probation || p.Redacted()
	requested := p.job.Priority == jobs.Request && p.config.Compaction.hasPolicy() // it may continue an earlier leader's
	if !changed && !p.resumes && !requested || !p.config.Remote || p.owner.deps.Cleaner.Publish == nil {
		return nil
	}
	var t jobs.Ticket
	var awaited bool
	quiet := cmp.Or(p.owner.deps.Cleaner.CheckInterval, DefaultCleanerInterval)
	err := p.callLoop(ctx, func(s *state) error {
		cl := &s.cleaner
		if len(cl.served) > 0 {
			quiet *= confirmPeriods
		}
		cl.served = slices.DeleteFunc(cl.served, func(call passCall) bool {
			if call.early {
				call.answer(p.Result)
			}
			return call.early
		})
		t, awaited, cl.publishing = cl.ticket(s), len(cl.served) > 0, true
		p.Progress.Phase.Store("publishing")
		return nil
	})
	if err != nil {
		return err
	}
	if !awaited {
		p.owner.cleanerQueue.Snapshots.Linger(ctx, t, quiet)
	}
	return p.Result.WithChanges(p.publish(ctx, t))
}

// ConfirmCompaction returns once a snapshot in the bucket has the rewrites that this owner and earlier
// ones have made. It completes CompactUnconfirmed, and does nothing for a topic without a policy.
func (o *Owner) ConfirmCompaction(ctx context.Context) error {
	const op = "confirm the compaction of"
	t, err := query(ctx, o, op, func(s *state) (jobs.Ticket, error) {
		cl := &s.cleaner // the policy may have been removed since the pass
		if !s.config.Remote || !s.config.Compaction.hasPolicy() && !cl.unconfirmed && !cl.publishing {
			return 0, nil
		}
		return cl.ticket(s), s.checkLeader(op)
	})
	if err != nil || t == 0 {
		return err
	}
	if err := o.cover(ctx, t); err != nil {
		return err
	}
	// A pass that waited for this snapshot ends now, and the status should show its result.
	return o.await(ctx, op, "", func(s *state, response chan<- error) {
		if cl := &s.cleaner; cl.publishing && cl.rewrites == t && s.offline() == nil {
			cl.confirms = append(cl.confirms, response)
		} else {
			response <- nil
		}
	})
}
