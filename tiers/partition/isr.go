package partition

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/jobs"
	"github.com/strandline-io/strandline/tiers/internal/replication"
	"github.com/strandline-io/strandline/tiers/plan"
)

// replicaLag is Kafka's replica.lag.time.max.ms.
const replicaLag = 30 * time.Second

func (d Deps) replicaLag() time.Duration { return cmp.Or(max(d.ReplicaLag, 0), replicaLag) }

// ReplicaLag returns how long a follower may lag before it is out of sync.
func (o *Owner) ReplicaLag() time.Duration { return o.deps.replicaLag() }

// isrMaintainer tracks the progress of a leader's followers, and shrinks or expands the set of
// in-sync replicas in the control database.
type isrMaintainer struct {
	oneJob
	replication.Followers
	began tiers.Offset  // the log end when the epoch began
	lag   time.Duration // Deps.ReplicaLag
	retry jobs.Backoff
}

func (im *isrMaintainer) prepare(_ *state, d Deps) { im.lag = d.replicaLag() }

// begin starts a leader epoch, in which the followers' progress is not known yet.
func (im *isrMaintainer) begin(id Identity, end tiers.Offset, now time.Time) {
	im.began = end
	for _, n := range id.Replicas {
		if n != id.Node {
			inSync, eligible := slices.Contains(id.InSync, n), slices.Contains(id.Eligible, n)
			im.Add(plan.Replica{Node: n, InSync: inSync, Eligible: eligible, CaughtUp: now})
		}
	}
}

func (im *isrMaintainer) applyProgress(s *state, r replication.Progress) {
	if s.offline() != nil {
		return
	}
	if revoked := im.Apply(r); revoked {
		s.log.Warn("follower must discard its log and copy the leader's before it can be in sync, "+
			"because it may hold records that compaction removed", "follower", r.Node)
	}
}

// stable reports whether the progress of the ISR is known and no change to it is pending.
func (im *isrMaintainer) stable() bool { return im.Known() && !im.busy && im.retry.Failures == 0 }

// followers returns the state of the followers. The caller must not modify it.
func (im *isrMaintainer) followers() []plan.Replica { return im.Others }

// epochStart returns the log end offset at which the leader epoch began.
func (im *isrMaintainer) epochStart() tiers.Offset { return im.began }

// agreed returns the offset up to which records may be committed, given the local end safe.
func (s *state) agreed(safe tiers.Offset) tiers.Offset {
	if !s.id.Leads() {
		return min(safe, s.leaderHighWatermark)
	}
	return plan.Agreed(safe, s.committed, s.isr.Others)
}

// plan starts an ISR update if replicas have caught up or fallen behind.
func (im *isrMaintainer) plan(s *state) {
	if len(im.Others) == 0 || im.busy || !im.retry.Due(s.plannedAt) {
		return
	}
	im.collectProgress(s) // caught-up followers report without waking the loop
	f := plan.InSyncFacts{
		Others: im.Others, Committed: s.id.replicated(s.view.HighWatermark), Began: im.began,
		LogEnd: s.id.replicated(s.view.LogEnd), Lag: im.lag,
	}
	want, change := []Member{{Node: s.id.Node}}, false
	intact := make([]tiers.NodeID, 0, 8)
	for i := range im.Others {
		o := &im.Others[i]
		synced := f.Synced(*o, s.plannedAt)
		change = change || synced != o.InSync || o.Joining
		o.Joining = o.Joining || synced && !o.InSync
		if last, ok := s.progress.Latest(o.Node); ok && last.Revoked() { // it has to discard its log
			change = change || o.Eligible
		} else if o.InSync || o.Joining || o.Eligible {
			intact = append(intact, o.Node)
		}
		if synced {
			want = append(want, Member{Node: o.Node, Epoch: o.Life})
		}
	}
	if change {
		im.busy = true
		s.todo = append(s.todo, inSyncJob{s.fence(), s.id.Name, want, slices.Clone(intact)})
	}
}

// nextDeadline returns when to check for lagging followers, or zero if no timer is needed.
func (im *isrMaintainer) nextDeadline(s *state) time.Time {
	if len(im.Others) == 0 || im.busy {
		return time.Time{}
	}
	if !im.retry.Due(s.plannedAt) {
		return im.retry.At
	}
	next := im.retry.At
	for _, o := range im.Others {
		if at := o.CaughtUp.Add(im.lag + time.Millisecond); o.InSync && (!o.Known || o.Next < s.id.replicated(s.view.LogEnd)) && (next.IsZero() || at.Before(next)) {
			next = at
		}
	}
	return next
}

// inSyncJob stores a new ISR.
type inSyncJob struct {
	fence  Fence
	name   tiers.TopicPartition
	want   []Member
	intact []tiers.NodeID // see Deps.SetElectable
}

func (j inSyncJob) point() Point { return pointAt("insync.change", j.name, tiers.NoOffset) }

func (j inSyncJob) run(ctx context.Context, t tools) outcome {
	if set := t.owner.deps.SetElectable; set != nil {
		return inSyncDone{j, set(ctx, j.fence, j.want, j.intact)}
	}
	return inSyncDone{j, t.rows.SetInSync(ctx, j.fence, j.want)}
}

func (j inSyncJob) nodes() (ids []tiers.NodeID) {
	for _, m := range j.want {
		ids = append(ids, m.Node)
	}
	return ids
}

type inSyncDone struct {
	inSyncJob
	err error
}

// on applies an ISR update. While its outcome is unknown, both the old and new sets count.
func (r inSyncDone) on(s *state) {
	p := &s.isr
	if tiers.KindOf(r.err) == tiers.FencedLeaderEpoch { // the maintainer stays busy until its owner is replaced
		s.log.Info("ISR changed in a new leader epoch", "in_sync", r.nodes())
		return
	}
	p.busy = false
	if r.err != nil {
		p.retry = p.retry.Next(s.now(), s.jitter)
		s.log.Warn("failed to store the ISR; retrying", "in_sync", r.nodes(), "err", r.err)
		return
	}
	p.retry = jobs.Backoff{}
	for i := range p.Others {
		o := &p.Others[i]
		o.InSync, o.Joining = slices.ContainsFunc(r.want, func(m Member) bool { return m.Node == o.Node }), false
	}
	s.log.Info("ISR changed", "in_sync", r.nodes())
	s.noteInSync(p.InSync())
}

// collectProgress applies the latest progress of each follower.
func (im *isrMaintainer) collectProgress(s *state) {
	s.progress.Each(func(r replication.Progress) { im.applyProgress(s, r) })
}
