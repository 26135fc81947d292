package catalog

import (
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/deleter"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/internal/jobs"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Limits on one Step.
const (
	StepSegments = 200 // segments per job; each has two keys, and a request takes 1,000
	deleteSingly = 20  // segments per job that deletes them individually
	GiveUpAfter  = 3   // failures after which an individual deletion job stops
)

// Step takes a set of segments to their next phase. A worker runs it, and it is idempotent.
type Step struct {
	Phase  Phase
	Rows   []tiers.RemoteSegment
	Keeper Keeper // may be nil

	erased []tiers.RemoteSegment // those of Rows that the Keeper cannot keep
	o      *Options
	alone  bool
}

// StepResult has an error or nil for each segment that was attempted, in order.
type StepResult struct {
	Step
	results []error
	stop    error // prevented the remaining attempts
}

// NextStep returns the step for the segments that are ready, or else when to call it again, which is
// zero if no timer is needed. graceEnd postpones a segment. The caller must pass the result of a
// step that has rows to FinishStep before it calls NextStep again.
//
// It prefers nearly finished deletions. Those that failed in a batch come last, fewest failures
// first, so that undeletable keys cannot starve others.
func (c *Catalog) NextStep(now time.Time, graceEnd func(*Obsolete) time.Time) (s Step, wakeAt time.Time) {
	var chosen []*Obsolete
	best, limit := -1, 0
	for _, d := range c.list {
		if d.Phase != Marked && !c.Settled() {
			continue // a write would delay the reload
		}
		if !d.erased && slices.Contains(c.spared, d.Row.ID) {
			continue
		}
		rank, most := int(Emptied-d.Phase), StepSegments
		if d.alone {
			rank, most = int(Emptied)+d.Failures, deleteSingly
		}
		switch at := latest(c.ReadyAt(d), graceEnd(d)); {
		case at.After(now):
			if wakeAt.IsZero() || at.Before(wakeAt) {
				wakeAt = at
			}
		case best < 0 || rank < best:
			best, limit, chosen = rank, most, append(chosen[:0], d)
		case rank == best && len(chosen) < limit:
			chosen = append(chosen, d)
		}
	}
	if c.dirty = false; len(chosen) == 0 {
		return s, wakeAt
	}
	s = Step{Phase: chosen[0].Phase, o: &c.o, alone: chosen[0].alone}
	for _, d := range chosen {
		s.Rows = append(s.Rows, d.Row)
		if d.erased {
			s.erased = append(s.erased, d.Row)
		}
	}
	if s.Phase != Marked {
		c.Begin(remover)
	}
	if s.Phase == Unmarked {
		c.hide(chosen...)
	}
	return s, now
}

// Run performs the step. mayDelete checks the node's claim on the bucket.
func (s Step) Run(ctx context.Context, cache *remote.Cache, mayDelete func(context.Context) error) StepResult {
	r := StepResult{Step: s}
	switch s.Phase {
	case Unmarked:
		r.writeRows(ctx, s.o.Rows.DeleteStarted)
	case Marked:
		var permit deleter.Permit
		permit, r.stop = deleter.Checks{Published: mayDelete}.Allow(ctx, cache.Bucket(), deleter.Segments)
		if r.stop == nil {
			r.removeObjects(ctx, permit)
			cache.EvictFromDisk(ctx, s.Rows...)
		}
	case Emptied:
		r.writeRows(ctx, s.o.Rows.DeleteFinished)
	}
	return r
}

func (r *StepResult) writeRows(ctx context.Context, write func(context.Context, Fence, tiers.SegmentID) error) {
	for _, row := range r.Rows {
		err := write(ctx, r.o.Fence, row.ID)
		if err != nil && tiers.KindOf(err) != tiers.Conflict {
			r.stop = err
			return
		}
		r.results = append(r.results, err)
	}
}

func (r *StepResult) removeObjects(ctx context.Context, permit deleter.Permit) {
	unkept := r.Rows
	if r.Keeper != nil {
		if unkept, r.stop = r.Keeper.Unkept(ctx, r.Rows); r.stop != nil {
			return
		}
	}
	doomed := map[tiers.SegmentID]bool{}
	for _, seg := range slices.Concat(unkept, r.erased) {
		doomed[seg.ID] = true
	}
	if !r.alone {
		err := deleteObjects(ctx, permit, doomed, r.Rows...)
		for range r.Rows {
			r.results = append(r.results, err)
		}
		return
	}
	failures := 0
	for _, seg := range r.Rows {
		err := deleteObjects(ctx, permit, doomed, seg)
		r.results = append(r.results, err)
		if err != nil {
			failures++
		}
		if failures == GiveUpAfter {
			return
		}
	}
}

func deleteObjects(
	ctx context.Context, permit deleter.Permit, doomed map[tiers.SegmentID]bool, segs ...tiers.RemoteSegment,
) error {
	keys := make([]string, 0, 2*len(segs))
	for _, seg := range segs {
		if doomed[seg.ID] {
			keys = append(keys, remote.SegmentKey(seg), remote.MetaKey(seg))
		}
	}
	if err := permit.Remove(ctx, keys...); err != nil {
		return tiers.E(fault.ReadKind(err), "delete objects", keys[0], "delete %d segment objects: %w", len(keys), err)
	}
	return nil
}

// Report summarizes a finished step.
type Report struct {
	Deleted   []*Obsolete // the segments whose objects the step deleted
	Recovered int         // the number of failed steps that preceded this successful one
	Err       error       // the last failure
	First     bool        // Err starts a series of failures
	Fenced    bool        // another leader is responsible for the segments, and the list is cleared
}

// FinishStep applies the result of a step.
func (c *Catalog) FinishStep(r StepResult) (out Report) {
	c.dirty = true
	defer c.End(remover)
	retry := c.backoff(r.alone)
	out.Err, out.First = r.stop, r.stop != nil && retry.Failures == 0
	if out.Fenced = tiers.KindOf(r.stop) == tiers.StaleFence; out.Fenced {
		c.drop(func(*Obsolete) bool { return true })
		return out
	}
	var done []tiers.SegmentID
	for i, err := range r.results {
		switch d := c.byID[r.Rows[i].ID]; {
		case d == nil || d.Phase != r.Phase: // a rewrite has marked the segment meanwhile
		case err == nil:
			done = append(done, d.Row.ID)
			if c.advance(d); d.Phase == Emptied {
				out.Deleted = append(out.Deleted, d)
			}
		case d.Phase == Unmarked && !d.rejected: // not a failure if the row does not exist
			d.rejected = true
		default:
			out.Err, out.First = err, out.First || d.Failures == 0
			d.at = jobs.Backoff{Failures: d.Failures}.Next(c.o.Now(), c.o.Jitter).At
			d.Failures, d.Err, d.alone = d.Failures+1, err, r.Phase == Marked
		}
	}
	switch r.Phase {
	case Unmarked:
		if c.move(done, tiers.DeleteStarted); len(done) < len(r.Rows) {
			c.Unknown(remover) // the other segments may still be readable
		}
	case Emptied:
		c.move(done, tiers.DeleteFinished)
	case Marked:
	}
	c.drop(func(d *Obsolete) bool { return d.Phase > Emptied || d.Phase == Emptied && d.noRow })
	switch {
	case len(done) > 0:
		out.Recovered, *retry = retry.Failures, jobs.Backoff{}
	case out.Err != nil:
		*retry = retry.Next(c.o.Now(), c.o.Jitter)
	}
	return out
}
