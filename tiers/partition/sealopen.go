package partition

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/replication"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/wal"
)

// checkWAL rejects a partition whose phase does not match the node's WAL.
func (s *state) checkWAL(w *wal.WAL) error {
	switch {
	case s.sealed() && w == nil:
		return tiers.E(tiers.StorageFailed, "open", s.place, "the partition uses object-first storage, but this node has no bucket or its control database does not support the write-ahead log")
	case !s.sealed() && w != nil && w.Has(s.id.ID, s.id.Gen):
		return tiers.E(tiers.StorageFailed, "open", s.place, "the partition was switched to object-first storage, but "+
			"the control database predates the switch: stop all nodes and run `strandline recover`")
	}
	return nil
}

// openSealed checks the local log of a sealed partition, rebuilds it if necessary and registers the
// leader. It runs for every new leader epoch, before the owner serves a request or starts a job.
func (s *state) openSealed(o opening) error {
	s.wal.log = o.deps.WAL.Attach(wal.Partition{ID: s.id.ID, Gen: s.id.Gen, Topic: s.id.Name.Topic, Seal: s.id.Seal, LeaderEpoch: s.id.Epoch, LogStart: s.id.LogStart})
	err := s.resumeSealed(o)
	if err == nil {
		return nil
	}
	s.wal.log.Detach()
	if _, missing := errors.AsType[*seal.MissingError](err); missing {
		err = fmt.Errorf("%w or on this disk: restore the disk, or restore the objects and run `strandline recover` with "+
			"the nodes stopped, or skip only these offsets with `strandline topic reopen TOPIC --accept-loss`", err)
	}
	return tiers.E(cmp.Or(tiers.KindOf(err), tiers.StorageFailed), "open", s.place, "%w", err)
}

func (s *state) resumeSealed(o opening) (err error) {
	if o.outside(func() { err = s.wal.log.Sync(o.ctx) }); err != nil {
		return err
	}
	s.refreshWAL()
	if !s.id.Leads() { // the leader may have uploaded and pruned since the segments were read
		err = s.readRows(o.ctx)
	}
	if err = cmp.Or(err, s.catalog.Invalid()); err != nil {
		return err
	}
	if err := s.refetchLost(); err != nil {
		return err
	}
	if o.continuations, err = s.applyContinuations(o); err != nil {
		return err
	}
	if err := s.compareClassicPart(o); err != nil {
		return err
	}
	keep, err := s.checkReplica(o)
	if err == nil {
		err = s.noteIfAhead(o, keep)
	}
	switch {
	case err != nil:
		return err
	case s.id.Leads():
		return s.leadSealed(o, keep)
	case keep: // the consolidator rebuilds a follower that only lags
		return s.raiseTo(min(s.wal.start, s.local.LogEnd()))
	}
	return s.rebuildNow(o, keep)
}

// checkReplica runs the replica check and reports whether the local log is kept. In phase 1 the log
// may hold the only copy of classic records, so only its diverging tail is removed.
func (s *state) checkReplica(o opening) (keep bool, err error) {
	// Upload progress is derived from the authoritative lineage, so there is none to check.
	r := seal.Replica{Lineage: s.local.Lineage(), LogStart: max(s.local.LogStart(), s.wal.start), LogEnd: s.local.LogEnd()}
	problem, at := s.id.Seal.Check(r), s.id.Seal.Divergence(r)
	if problem != nil && s.id.Seal.Phase == seal.Phase1 && at < s.id.Seal.Offset && s.id.inSync() {
		return false, fmt.Errorf("the local log does not match the leader epochs recorded at the switch to object-first "+
			"storage (%w): restore the disk, or run `strandline topic switch TOPIC --force-phase2 --partition %d`",
			problem, s.id.ID.Index)
	}
	if o.deps.Unelected || s.id.alone() || s.continued.Ahead { // no leader has overruled these records
		if err := s.yieldToSeal(at); err != nil {
			return false, err
		}
	}
	if problem != nil && s.id.Seal.Phase == seal.Phase1 {
		s.metrics.SealedLogRepairs.WithLabelValues("truncated").Inc()
		s.log.Warn("truncating local records that diverge from the log recorded at the switch to object-first storage", "offset", at, "reason", problem)
		s.history = newHistory(s.newID())
		if at < s.local.LocalLogStart() {
			return true, s.local.Restart(local.Start{LogStart: s.wal.start, At: s.wal.start})
		}
		return true, s.local.TruncateTo(at)
	}
	from, to := max(s.wal.status.Start, s.wal.start), s.local.LocalLogStart()
	if problem == nil && s.id.Leads() &&
		s.index().Coverage(s.authority().Between(from, noLimit)) < min(to, s.wal.status.End) {
		if only, err := s.isOnlyCopy(o); err != nil {
			return false, err
		} else if !only {
			problem = fmt.Errorf("the local log starts at offset %d, but some earlier records are only in the "+
				"write-ahead log and in no remote segment", to)
		}
	}
	if problem == nil {
		if problem = s.verifyLocalSegments(o); problem == nil || s.id.Seal.Phase == seal.Phase1 {
			return true, cmp.Or(problem, s.local.TruncateTo(r.LogEnd)) // drops epochs without records
		}
		switch only, err := s.isOnlyCopy(o); {
		case err != nil:
			return true, err
		case only: // as in a cluster, whose replicas never compare their segments with the bucket's
			s.log.Warn("keeping a local log that differs from the bucket, because it has the only copy of some records; "+
				"run `strandline verify --deep`", "reason", problem)
			return true, s.local.TruncateTo(r.LogEnd)
		}
	}
	s.metrics.SealedLogRepairs.WithLabelValues("recreated").Inc()
	s.log.Warn("local log of an object-first partition is inconsistent with the bucket and will be recreated", "reason", problem)
	s.history = newHistory(s.newID())
	return false, nil
}

// isOnlyCopy reports whether the WAL cannot replace the local log, because it has lost commits or objects. Even an
// empty log can be the only evidence of which offsets were assigned.
func (s *state) isOnlyCopy(o opening) (bool, error) {
	from, end := s.local.LocalLogStart(), s.local.LogEnd()
	if end > max(s.wal.status.End, s.wal.start) {
		return true, nil
	}
	if max(from, s.wal.status.Start) >= end {
		return false, nil
	}
	return s.walLacks(o, from, end)
}

// walLacks reads the WAL, and reports whether its objects with offsets in [from, end) are damaged.
func (s *state) walLacks(o opening, from, end tiers.Offset) (_ bool, err error) {
	o.outside(func() { _, err = s.wal.log.Verify(o.ctx, true) })
	return slices.ContainsFunc(s.wal.log.Damage(), func(d wal.Damage) bool { return d.From < end && from < d.End }), err
}

func (s *state) leadSealed(o opening, keep bool) error {
	if err := s.checkRows(); err != nil {
		return err
	}
	if err := s.finishUploadsWithin(o, keep); err != nil {
		return err
	}
	known, replaces, err := s.passLostCommits(o, keep)
	if err != nil {
		return err
	}
	if keep && s.comparer.pending() { // it was kept for a recovery, but is no longer beyond the WAL
		return tiers.E(tiers.TimedOut, "", "", "the log has changed during its comparison after a rollback")
	}
	skip := known > s.wal.status.End
	if skip {
		s.wal.status = wal.Status{Start: known, End: known, Published: known}
	}
	if err := s.yieldToReplica(o, keep); err != nil {
		return err
	}
	if skip && o.deps.AcceptLoss && known > s.wal.start { // a stopped replica may have a longer log
		if err := s.recordContinuation(o, known); err != nil {
			return err
		}
	}
	if err := s.fillAcceptedLoss(o, keep); err != nil {
		return err
	}
	if o.dispensable, err = s.storeBeforeRebuild(o, keep); err != nil {
		return err
	}
	if err := s.rebuildNow(o, keep); err != nil {
		return err
	}
	producers := s.local.Producers().Snapshot()
	o.outside(func() {
		if replaces {
			err = s.wal.log.RegisterAt(o.ctx, known, producers)
		} else if err = s.wal.log.Register(o.ctx, producers); err == nil && skip {
			err = s.wal.log.SkipTo(o.ctx, known)
		}
	})
	s.isr.begin(s.id, s.id.Seal.Offset, s.now())
	return err
}

// yieldToReplica fails despite an accepted loss if another replica can take over without the lost segment.
// The attempt that would give up the records decides this, because an earlier one may have failed before
// it found out what it lacks.
func (s *state) yieldToReplica(o opening, keep bool) error {
	if !o.deps.AcceptLoss || o.deps.ReplicaEnd == 0 || o.deps.ReplicaEnd < s.walStart() {
		return nil
	}
	o.deps.AcceptLoss = false
	_, err := s.planRebuild(o, keep)
	_, lost := errors.AsType[*seal.LostSegmentError](err)
	if _, missing := errors.AsType[*seal.MissingError](err); missing && !lost { // no replica would take over
		return nil
	}
	return err
}

// planRebuild finds the offset at which the WAL continues the local log. It changes nothing.
func (s *state) planRebuild(o opening, keep bool) (rebuildDone, error) {
	r := rebuildDone{rebuildJob: s.newRebuildJob(tiers.NoOffset)}
	start := r.Tiers.WALStart()
	anchor := loss{ofAnchor, local.Range{From: start - 1, To: start}}
	r.AcceptLoss = o.deps.accepts(anchor) && s.id.Leads()
	if keep {
		r.LogEnd = s.local.LogEnd()
	}
	if o.dispensable {
		r.OnDisk = seal.Range{}
	}
	o.outside(func() { r.err = r.Prepare(o.ctx, o.deps.Cache) })
	if _, lost := errors.AsType[*seal.LostSegmentError](r.err); lost {
		return r, refuse(r.err, anchor)
	}
	missing, ok := errors.AsType[*seal.MissingError](r.err)
	if !ok {
		return r, r.err
	}
	if ranges := replication.Missing(s.bucketTiers(), s.onDisk(), keep); len(ranges) > 0 {
		missing.Ranges = ranges
	}
	var losses []loss
	for _, gap := range missing.Ranges {
		losses = append(losses, lostRecords(gap.From, gap.End))
	}
	if s.local.LogEnd() < start { // a replica with a longer log can take over
		return r, refuse(&seal.LostSegmentError{WALStart: start, Err: r.err}, losses...)
	}
	return r, refuse(r.err, losses...)
}

// rebuildNow brings the local log to an offset at which the WAL continues it.
func (s *state) rebuildNow(o opening, keep bool) error {
	r, err := s.planRebuild(o, keep)
	if err != nil {
		return err
	}
	if err := r.apply(s); err != nil {
		return err
	}
	if s.local.LogEnd() == s.id.Seal.Offset { // an idle partition must upload its classic tail too (SEAL-P6)
		if err := s.local.Roll(); err != nil {
			return err
		}
	}
	return s.raiseTo(s.wal.start)
}
