package partition

import (
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/catalog"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/internal/metrics"
	"github.com/strandline-io/strandline/tiers/plan"
)

// remoteDeleter deletes obsolete segments from the object store (R8, R11). Retention,
// DeleteRecords, disabling remote storage and failed uploads all use the same sequence:
//
//	obsolete -> Envelope.Grace, if a policy expired the segment (deletegrace.go)
//	         -> row DeleteStarted, hidden from the index and the View
//	         -> Retention.Delay, for reads in progress
//	         -> check the bucket claim, delete the objects -> row DeleteFinished
//
// The deleter decides which segments are obsolete, and the catalog tracks their progress. Failures
// are retried indefinitely, and a key that cannot be deleted does not block the others.
type remoteDeleter struct {
	oneJob
	fenced     bool // another leader is responsible for the segments
	seen       obsoleteKey
	wakeAt     time.Time     // when the next step is due; zero if there is none
	gauge      metrics.Share // of the pending deletions
	graceGauge metrics.Share // of the bytes in their grace period
}

func (*remoteDeleter) configure(s *state, _ Config) { s.catalog.SetDelay(s.config.Retention.Delay) }

func (rd *remoteDeleter) stop(s *state, _ error) {
	if s.ended != nil {
		rd.gauge.Set(s.metrics.PendingDeletions, 0)
		rd.graceGauge.Set(s.metrics.TrashBytes, 0)
	}
}

// idle reports whether there is nothing to do now.
func (rd *remoteDeleter) idle(now time.Time) bool {
	return !rd.busy && (rd.fenced || rd.wakeAt.IsZero() || now.Before(rd.wakeAt))
}

// obsoleteKey holds the inputs from which the list was last derived.
type obsoleteKey struct {
	index       *remoteindex.Index
	start       tiers.Offset
	copying     tiers.Offset
	truncations uint64
	verified    int // number of segments that remoteDisabler has verified
	known       bool
	held        bool // the topic is on legal hold
}

// findObsolete derives the segments to delete from the published View, in which readers can no
// longer find them.
func (rd *remoteDeleter) findObsolete(s *state) {
	v := s.view
	key := obsoleteKey{v.log.Index, v.LogStart, s.uploader.currentBase(), s.local.Truncations(), s.disabler.deletable(s), s.catalog.Complete(), s.config.Retention.LegalHold}
	key.held = key.held || s.config.Retention.Suspended // the hold may have been lost
	if key == rd.seen {
		return
	}
	rd.seen = key
	s.releaseDamagedUploads()
	if s.sealed() {
		s.wal.diverged.Set(s.metrics.DivergedSegments, int64(len(s.bucketTiers().Diverged())))
	}
	facts := plan.TotalFacts{Lineage: v.log.Lineage, Floor: v.log.Start, Copying: key.copying, Switched: v.log.Sealed}
	var doomed []catalog.Doomed
	add := func(row tiers.RemoteSegment, reason string) {
		doomed = append(doomed, catalog.Doomed{Row: row, Reason: reason})
	}
	for row := range v.log.Index.All() {
		switch {
		case facts.Gone(row):
			add(row, s.catalog.ReasonOf(row.End))
		case key.verified > 0 && s.disabler.isVerified(row.ID) && row.State == tiers.CopyFinished && (key.copying == tiers.NoOffset || row.Base < key.copying):
			add(row, catalog.ReasonDisable)
		}
	}
	if key.verified > 0 && s.disabler.hasRewrites() {
		// A new leader reads from the bucket up to the last rewrite, so deletion starts at the end.
		slices.Reverse(doomed)
	}
	if key.known && s.id.Seal.Phase == seal.Phase2 && !key.held {
		for _, row := range s.bucketTiers().Discarded() {
			add(row, catalog.ReasonDiscarded)
		}
	}
	if key.known {
		for _, row := range v.log.Index.Unreferenced() {
			if key.copying == tiers.NoOffset || row.Base < key.copying {
				add(row, catalog.ReasonDuplicate)
			}
		}
	}
	s.catalog.SetDerived(doomed)
}

// nextDeadline returns when deletion should continue, or zero if no timer is needed.
func (rd *remoteDeleter) nextDeadline(*state) time.Time {
	if rd.busy || rd.fenced {
		return time.Time{}
	}
	return rd.wakeAt
}

// plan starts the next step for all ready segments.
func (rd *remoteDeleter) plan(s *state) {
	if !s.bucket || rd.busy || rd.fenced {
		return
	}
	rd.findObsolete(s)
	if !s.catalog.DeletionsChanged() && (rd.wakeAt.IsZero() || s.plannedAt.Before(rd.wakeAt)) {
		return
	}
	trash := s.graceTotals(s.plannedAt)
	rd.gauge.Set(s.metrics.PendingDeletions, int64(len(s.catalog.Deletions())-trash.Segments))
	rd.graceGauge.Set(s.metrics.TrashBytes, trash.Bytes)
	step, wakeAt := s.catalog.NextStep(s.plannedAt, s.graceEnd)
	if rd.wakeAt, rd.busy = wakeAt, len(step.Rows) > 0; rd.busy {
		s.todo = append(s.todo, deleteJob{step, s.id.Name, s.fence(), s.logStart.freedStart()})
	}
}

// deleteJob performs one deletion step for a set of segments.
type deleteJob struct {
	catalog.Step
	name  tiers.TopicPartition
	fence Fence
	freed tiers.Offset // a log start that must reach the bucket before any object is deleted (R8), or 0
}

func (j deleteJob) point() Point {
	return pointAt([...]string{"remove.mark", "remove.drop", "remove.row"}[j.Phase], j.name, j.Rows[0].Base)
}

func (j deleteJob) run(ctx context.Context, t tools) outcome {
	mayDelete := func(ctx context.Context) error {
		if j.freed > 0 {
			if err := t.rows.RaiseLogStart(ctx, j.fence, j.freed); err != nil {
				return err
			}
		}
		return t.mayDelete(ctx)
	}
	j.Keeper = t.owner.deps.Keeper
	return deleteDone{j, j.Run(ctx, t.cache, mayDelete)}
}

type deleteDone struct {
	deleteJob
	result catalog.StepResult
}

func (r deleteDone) on(s *state) {
	if s.deleter.busy = false; s.offline() != nil {
		return
	}
	report := s.catalog.FinishStep(r.result)
	for _, d := range report.Deleted {
		s.metrics.Deleted("remote", d.Reason, d.Row.Size)
		s.log.Debug("deleted remote segment", "base_offset", d.Row.Base, "end_offset", d.Row.End, "segment_id", d.Row.ID, "reason", d.Reason)
	}
	if report.Recovered > 0 {
		s.log.Info("remote segment deletion succeeds again", "failures", report.Recovered)
	}
	switch first, err := r.Rows[0], report.Err; {
	case report.Fenced:
		s.log.Debug("remote segment deletion stopped: this node is no longer the leader")
		s.deleter.fenced = true
		s.retention.notifyWaiters(tiers.E(tiers.NotLeader, "remove segments", s.place, "%w", err))
	case err != nil:
		logAt := s.log.Debug
		if report.First {
			logAt = s.log.Warn
		}
		logAt("remote segment deletion failed and will be retried",
			"base_offset", first.Base, "segments", len(r.Rows), "pending_segments", len(s.catalog.Deletions()), "step", r.point().Name, "err", err)
		s.metrics.RetentionFailures.Inc()
		s.retention.notifyWaiters(tiers.E(fault.WriteKind(err), "remove segments", s.place, "segment [%d,%d): %w", first.Base, first.End, err))
	}
}
