package partition

// The seal-aware rebuild of a local log. A wiped, a recreated and a lagging replica all take this
// path. It needs no marker file: local.Log.Restart creates the segment last, so a crash leaves a
// shorter or an empty log, which the next open checks and rebuilds again (SEAL-G7).

import (
	"context"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/catalog"
	"github.com/strandline-io/strandline/tiers/internal/replication"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

// rebuildJob finds out where the local log continues. It changes nothing.
type rebuildJob struct {
	tokens tokens
	id     Identity
	replication.Rebuild
}

func (s *state) newRebuildJob(logEnd tiers.Offset) rebuildJob {
	r := replication.Rebuild{Name: s.id.Name, Tiers: s.bucketTiers(), LogEnd: logEnd, OnDisk: s.onDisk()}
	return rebuildJob{s.tokens(), s.id, r}
}

// onDisk returns the offsets of a sealed partition that the local log holds.
func (s *state) onDisk() seal.Range {
	return seal.Range{From: max(s.local.LocalLogStart(), s.wal.start), End: s.local.LogEnd()}
}

func (j rebuildJob) point() Point { return pointAt("rebuild.start", j.id.Name, j.LogEnd) }

func (j rebuildJob) run(ctx context.Context, t tools) outcome {
	r := rebuildDone{rebuildJob: j}
	if r.err = r.refresh(ctx, t); r.err == nil {
		r.err = r.Prepare(ctx, t.cache)
	}
	return r
}

// refresh makes a follower read the segments after the WAL's bounds, so they include those that replaced the
// WAL. A leader uses its own index, from which it must serve the records that it deletes.
func (j *rebuildJob) refresh(ctx context.Context, t tools) (err error) {
	if j.id.Leads() {
		return nil
	}
	// The bounds from before the job was queued may all be pruned by now. A log that restarted
	// within them would need the next rebuild at once.
	if now := t.owner.wal.Status(); now.Published >= j.Tiers.WAL.End && now.LogStart <= j.Tiers.Start {
		j.Tiers.WAL = seal.Range{From: now.Start, End: now.Published}
	}
	j.Tiers.Remote, err = catalog.Read(ctx, t.rows, j.id.ID, j.id.Gen)
	return err
}

type rebuildDone struct {
	rebuildJob
	err error
}

func (r rebuildDone) on(s *state) {
	if r.err == nil && s.offline() == nil && r.tokens == s.tokens() && r.LogEnd == s.local.LogEnd() {
		s.refreshWAL() // the plan may rest on newer bounds
		if err := r.apply(s); err != nil {
			r.err = s.diskFailed("rebuild", err)
		}
		s.catalog.Invalidate()
	}
	s.consolidator.done(s, r.err)
}

// apply replaces the local log. The new incarnation invalidates every job of the old one (SEAL-G6).
func (r rebuildDone) apply(s *state) error {
	if r.Plan.Action == seal.Resume {
		return nil
	}
	start := local.Start{LogStart: r.Tiers.Start, At: r.Plan.At, Lineage: r.Plan.Lineage}
	if r.AnchorLost != nil { // AcceptLoss then salvages or skips its records
		s.damage.AddRemote(r.Plan.Anchor, tiers.NoOffset, r.AnchorLost)
	} else if r.Plan.RestoresProducers() {
		start.Producers = r.Anchor.Producers
	}
	s.incarnation++
	if err := s.local.Restart(start); err != nil || r.Anchor == nil {
		return err
	}
	s.metrics.SealedLogRepairs.WithLabelValues("rebuilt").Inc()
	s.log.Info("rebuilt the local log from the bucket",
		"seal_offset", r.Tiers.Offset, "recorded_epoch", r.Tiers.RecordedEpoch(),
		"key", remote.SegmentKey(r.Plan.Anchor), "log_start", start.LogStart, "log_end", start.At)
	described := seal.Replica{Lineage: r.Anchor.Lineage, LogStart: start.LogStart, LogEnd: r.Tiers.WALStart()}
	if err := r.Tiers.Check(described); err != nil {
		s.log.Error("remote segment metadata does not match the leader epochs recorded at the switch to "+
			"object-first storage; using the recorded epochs", "key", remote.MetaKey(r.Plan.Anchor), "err", err)
	}
	return nil
}

// restartSealed handles a leader's response that a sealed follower's position is not on its disk.
// The leader's local log start and epochs play no part in where the follower continues.
func (s *state) restartSealed(b Beyond) error {
	s.raiseCrossTierStart(b.LogStart)
	if !s.fetchesPrefix() || s.local.LogEnd() >= s.wal.start {
		s.consolidator.leaderMoved()
		return tiers.E(tiers.OffsetMoved, "follow", s.place, "the leader cannot serve the requested offset from its disk; this replica's log will be rebuilt from the bucket once the switch to object-first storage is complete")
	}
	s.incarnation++
	if err := s.local.Restart(local.Start{LogStart: s.wal.start, At: s.wal.start, Producers: b.Producers}); err != nil {
		return s.diskFailed("restart", err)
	}
	return nil
}
