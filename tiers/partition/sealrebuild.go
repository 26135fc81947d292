package partition

// The seal-aware rebuild of a local log. A wiped, a recreated and a lagging replica all take this
// path. It needs no marker file: local.Log.Restart creates the segment last, so a crash leaves a
// shorter or an empty log, which the next open checks and rebuilds again (SEAL-G7).

import (
	"context"
	"errors"
	"fmt"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/catalog"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/internal/upload"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

// rebuildJob finds out where the local log continues. It changes nothing.
type rebuildJob struct {
	tokens tokens
	id     Identity
	tiers  seal.Tiers
	logEnd tiers.Offset // NoOffset if the local log is to be recreated
	onDisk seal.Range
}

func (s *state) newRebuildJob(logEnd tiers.Offset) rebuildJob {
	return rebuildJob{s.tokens(), s.id, s.bucketTiers(), logEnd, s.onDisk()}
}

// onDisk returns the offsets of a sealed partition that the local log holds.
func (s *state) onDisk() seal.Range {
	return seal.Range{From: max(s.local.LocalLogStart(), s.wal.start), End: s.local.LogEnd()}
}

func (j rebuildJob) point() Point { return pointAt("rebuild.start", j.id.Name, j.logEnd) }

func (j rebuildJob) run(ctx context.Context, t tools) outcome {
	r := rebuildDone{rebuildJob: j}
	// A follower reads the segments after the WAL's bounds, so they include those that replaced the
	// WAL. A leader uses its own index, from which it must serve the records that it deletes.
	if !j.id.Leads() {
		// The bounds from before the job was queued may all be pruned by now. A log that restarted
		// within them would need the next rebuild at once.
		if now := t.owner.wal.Status(); now.Published >= j.tiers.WAL.End && now.LogStart <= j.tiers.Start {
			r.tiers.WAL = seal.Range{From: now.Start, End: now.Published}
		}
		r.tiers.Remote, r.err = catalog.Read(ctx, t.registry, j.id.ID, j.id.Gen)
	}
	if r.err == nil {
		r.err = r.prepare(ctx, t.cache)
	}
	return r
}

type rebuildDone struct {
	rebuildJob
	plan   seal.Plan
	anchor *remote.SegmentMeta
	err    error

	acceptLoss bool  // the log may restart without the anchor's producer state
	anchorLost error // why it does
}

// prepare makes the plan, reads the anchor's metadata, and verifies the remote copies of the local
// records that the rebuild will delete.
func (r *rebuildDone) prepare(ctx context.Context, cache *remote.Cache) (err error) {
	if r.plan, err = r.tiers.Plan(r.logEnd, r.onDisk.From < r.onDisk.End); err != nil || r.plan.Action != seal.Rebuild {
		return err
	}
	if r.anchor, err = cache.Meta(ctx, r.plan.Anchor); err != nil {
		if !fault.InObject(err) || !errors.Is(upload.Check(ctx, cache.Bucket(), r.plan.Anchor), upload.ErrGone) {
			return tiers.E(fault.ReadKind(err), "read", remote.MetaKey(r.plan.Anchor), "%w", err)
		}
		if !r.acceptLoss {
			return r.lostSegment(err, "skip its records with")
		}
		r.anchorLost, r.plan.At = err, r.tiers.WALStart() // later segments may be lost too
		r.plan.Lineage = r.plan.Lineage.TruncateEnd(r.plan.At)
	}
	truth := r.tiers.Truth(r.tiers.Start, r.plan.At)
	err = upload.CheckRange(ctx, cache, r.tiers.Remote, r.onDisk.From, r.onDisk.End, truth)
	if errors.Is(err, upload.ErrGone) {
		return r.lostSegment(err, "give up this node's outdated replica too: "+
			"stop the node, move the partition's directory out of the data directory, start the node and run")
	}
	return err
}

// lostSegment adds the remedies to the error of a segment that the bucket has lost.
func (r *rebuildDone) lostSegment(cause error, lastResort string) error {
	return &seal.LostSegmentError{WALStart: r.tiers.WALStart(), Err: fmt.Errorf(
		"%w: restore the segment, start a node that has it on disk, or %s `strandline topic reopen %s/%d --accept-loss`",
		cause, lastResort, r.id.Name.Topic, r.id.Name.Partition)}
}

func (r rebuildDone) on(s *state) {
	if r.err == nil && s.offline() == nil && r.tokens == s.tokens() && r.logEnd == s.local.LogEnd() {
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
	if r.plan.Action == seal.Resume {
		return nil
	}
	start := local.Start{LogStart: r.tiers.Start, At: r.plan.At, Lineage: r.plan.Lineage}
	if r.anchorLost != nil { // AcceptLoss then salvages or skips its records
		s.damage.AddRemote(r.plan.Anchor, tiers.NoOffset, r.anchorLost)
	} else if r.plan.RestoresProducers() {
		start.Producers = r.anchor.Producers
	}
	s.incarnation++
	if err := s.local.Restart(start); err != nil || r.anchor == nil {
		return err
	}
	s.metrics.SealedLogRepairs.WithLabelValues("rebuilt").Inc()
	s.log.Info("rebuilt the local log from the bucket", "seal_offset", r.tiers.Offset, "recorded_epoch", r.tiers.RecordedEpoch(),
		"key", remote.SegmentKey(r.plan.Anchor), "log_start", start.LogStart, "log_end", start.At)
	if err := r.tiers.Check(seal.Replica{Lineage: r.anchor.Lineage, LogStart: start.LogStart, LogEnd: r.tiers.WALStart()}); err != nil {
		s.log.Error("remote segment metadata does not match the leader epochs recorded at the switch to object-first storage; using the recorded epochs", "key", remote.MetaKey(r.plan.Anchor), "err", err)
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
