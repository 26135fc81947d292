package broker

import (
	"context"
	"time"
)

// Parts of an upload that was cut off are paid for and shown by no listing of
// objects. What is a day old is under way no more: an upload takes minutes.
const (
	sweepEvery = 24 * time.Hour
	sweepAge   = 24 * time.Hour
	// sweepRest is how long a node lets the bucket be before it sweeps: one that
	// starts has other things to ask it.
	sweepRest = 10 * time.Minute
)

// sweptFile holds when the bucket was swept last, so that a node which is restarted
// daily sweeps daily too. docs/format/checkpoints.md has the format.
const sweptFile = "last-sweep"

// sweepForEver drops uploads that an earlier run left, at once and then daily, and
// objects that no row names a day after the last sweep, whoever asked for that.
func (gc *collector) sweepForEver(ctx context.Context) {
	gc.dropUploads(ctx)
	at, err := ReadStamp(gc.o.FS, gc.sweptPath())
	if err != nil {
		gc.o.Log.Warn("it is not known when the bucket was swept last: that is due in a day", "err", err)
	}
	gc.sweeps.recall(at)
	for pause(ctx, max(sweepRest, gc.untilSweep())) {
		if gc.untilSweep() <= 0 {
			gc.dropUploads(ctx)
			gc.dropOrphans(ctx)
		}
	}
}

func (gc *collector) sweptPath() string { return gc.o.DataDir + "/" + sweptFile }

// untilSweep is how long the next sweep is away. If there was none yet, or the clock
// was ahead when it was noted, the day begins now.
func (gc *collector) untilSweep() time.Duration {
	now, at := gc.o.Now(), gc.sweeps.lastAt()
	if at.IsZero() || at.After(now) {
		gc.stampSweep(now)
		at = now
	}
	return at.Add(sweepEvery).Sub(now)
}

// stampSweep remembers when the bucket was swept.
func (gc *collector) stampSweep(at time.Time) {
	gc.sweeps.setAt(at)
	if err := WriteStamp(gc.o.FS, gc.sweptPath(), at); err != nil {
		gc.o.Log.Warn("the time of the last sweep is not noted: after a restart the bucket is swept earlier", "err", err)
	}
}

// recall is what an earlier process has noted; a sweep of this one is later.
func (s *sweeps) recall(at time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.at.IsZero() {
		s.at = at
	}
}

func (s *sweeps) setAt(at time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.at = at
}

func (s *sweeps) lastAt() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.at
}

func (gc *collector) dropUploads(ctx context.Context) {
	if gc.guard.fenced.Load() != nil {
		return
	}
	err := gc.guard.checkClaim(ctx)
	var dropped int
	if err == nil {
		dropped, err = gc.o.Cache.Bucket().AbortStale(ctx, sweepAge)
	}
	if dropped > 0 {
		gc.o.Log.Info("dropped uploads that were never finished", "uploads", dropped, "older_than", sweepAge)
	}
	if err != nil && ctx.Err() == nil && gc.guard.fenced.Load() == nil {
		gc.o.Log.Warn("unfinished uploads in the bucket are left, trying again later", "after", sweepEvery, "err", err)
	}
}

func (gc *collector) dropOrphans(ctx context.Context) {
	rep, err := gc.sweep(ctx, SweepRequest{})
	switch {
	case ctx.Err() != nil || gc.guard.fenced.Load() != nil:
	case err != nil:
		gc.o.Log.Warn("the bucket was not swept, trying again later", "after", sweepEvery, "err", err)
	case rep.Err != nil:
		gc.o.Log.Warn("the bucket was not swept completely, trying again later", "after", sweepEvery, "err", rep.Err)
	case rep.Orphans.Count+rep.Unknown.Count+rep.Foreign.Count > 0:
		gc.o.Log.Info("swept the bucket", "orphans", rep.Orphans.Count, "bytes", rep.Orphans.Bytes, "deleted", rep.Deleted, "of_before", rep.Unknown.Count, "foreign", rep.Foreign.Count)
	}
}
