package partition

import (
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// deleteJob performs one deletion step for a set of segments. It is idempotent.
type deleteJob struct {
	fence Fence
	name  tiers.TopicPartition
	phase phase
	alone bool
	segs  []tiers.RemoteSegment
}

func (j deleteJob) limit() int {
	if j.alone {
		return deleteSingly
	}
	return deleteBatch
}

func (j deleteJob) point() Point {
	return Point{[...]string{"remove.mark", "remove.drop", "remove.row"}[j.phase], j.name, j.segs[0].Base}
}

// removed is the result for one segment.
type removed struct {
	err   error
	noRow bool
}

// deleteDone has a result for each segment that was attempted, in order. stop is the error that
// prevented the remaining attempts.
type deleteDone struct {
	deleteJob
	results []removed
	stop    error
}

func (j deleteJob) run(ctx context.Context, t tools) outcome {
	r := deleteDone{deleteJob: j}
	switch j.phase {
	case unmarked:
		r.stop = r.mark(ctx, t.registry)
	case emptied:
		r.stop = r.deleteRows(ctx, t.registry)
	case marked:
		if r.stop = t.mayDelete(ctx); r.stop == nil {
			r.removeObjects(ctx, t.cache.Bucket())
			t.cache.EvictFromDisk(ctx, j.segs...)
		}
	}
	return r
}

// mark moves the rows to DeleteStarted, after which their uploads cannot finish.
func (r *deleteDone) mark(ctx context.Context, registry Registry) error {
	var rows []tiers.RemoteSegment
	var read bool
	for _, seg := range r.segs {
		err := registry.DeleteStarted(ctx, r.fence, seg.ID)
		if err != nil && tiers.KindOf(err) != tiers.Conflict {
			return err
		}
		if err != nil && !read {
			var readErr error
			if rows, readErr = registry.Segments(ctx, r.fence.Partition, r.fence.Gen); readErr != nil {
				return readErr
			}
			read = true
		}
		// A conflict for a segment without a row is not an error.
		noRow := err != nil && !slices.ContainsFunc(rows, func(row tiers.RemoteSegment) bool { return row.ID == seg.ID })
		if noRow {
			err = nil
		}
		r.results = append(r.results, removed{err, noRow})
	}
	return nil
}

// removeObjects deletes the objects.
func (r *deleteDone) removeObjects(ctx context.Context, bucket remote.Bucket) {
	if !r.alone {
		err := deleteObjects(ctx, bucket, r.segs...)
		for range r.segs {
			r.results = append(r.results, removed{err: err})
		}
		return
	}
	failures := 0
	for _, seg := range r.segs {
		err := deleteObjects(ctx, bucket, seg)
		r.results = append(r.results, removed{err: err})
		if err != nil {
			failures++
		}
		if failures == giveUpAfter {
			return
		}
	}
}

func deleteObjects(ctx context.Context, bucket remote.Bucket, segs ...tiers.RemoteSegment) error {
	keys := make([]string, 0, 2*len(segs))
	for _, seg := range segs {
		keys = append(keys, remote.SegmentKey(seg), remote.MetaKey(seg))
	}
	if err := bucket.Delete(ctx, keys...); err != nil {
		return tiers.E(remoteKind(err), "delete objects", keys[0], "delete %d segment objects: %w", len(keys), err)
	}
	return nil
}

// deleteRows removes the rows.
func (r *deleteDone) deleteRows(ctx context.Context, registry Registry) error {
	for _, seg := range r.segs {
		err := registry.DeleteFinished(ctx, r.fence, seg.ID)
		if err != nil && tiers.KindOf(err) != tiers.Conflict {
			return err
		}
		r.results = append(r.results, removed{err: err})
	}
	return nil
}

// on applies the step's result.
func (r deleteDone) on(s *state) {
	q := &s.deleter
	q.busy, q.marking, q.dirty = false, false, true
	switch {
	case s.offline() != nil:
		return
	case tiers.KindOf(r.stop) == tiers.StaleFence:
		s.log.Debug("remote segment deletion stopped: this node is no longer the leader", "segments", len(q.list))
		q.fenced = true
		q.drop(func(*obsoleteSegment) bool { return true })
		s.retention.notifyWaiters(tiers.E(tiers.NotLeader, "remove segments", s.place, "%w", r.stop))
		return
	}
	var done []tiers.SegmentID
	retry := &q.retry
	if r.alone {
		retry = &q.alone
	}
	err, first := r.stop, r.stop != nil && retry.failures == 0
	for i, res := range r.results {
		d := q.byID[r.segs[i].ID]
		if d == nil || d.phase != r.phase {
			continue // a reload has advanced the segment meanwhile
		}
		if res.err == nil {
			done = append(done, d.seg.ID)
			s.deleter.advance(s, d, res.noRow)
			continue
		}
		err, first = res.err, first || d.failures == 0
		d.at = backoff{failures: d.failures}.next(s.now(), s.jitter).at
		d.failures, d.err, d.alone = d.failures+1, res.err, r.phase == marked
	}
	s.deleter.updateIndex(s, r.phase, done)
	if r.phase == unmarked && len(done) < len(r.segs) {
		s.reloader.stale = true // the unmarked segments may still be readable
	}
	switch {
	case len(done) > 0 && retry.failures > 0:
		s.log.Info("remote segment deletion succeeds again", "failures", retry.failures)
		*retry = backoff{}
	case len(done) == 0:
		*retry = retry.next(s.now(), s.jitter)
	}
	if err != nil {
		s.deleter.fail(s, r.deleteJob, first, err)
	}
}

// fail reports a failed step. Only the first failure is logged as a warning.
func (rd *remoteDeleter) fail(s *state, j deleteJob, first bool, err error) {
	logAt := s.log.Debug
	if first {
		logAt = s.log.Warn
	}
	logAt("remote segment deletion failed and will be retried",
		"base_offset", j.segs[0].Base, "segments", len(j.segs), "pending_segments", len(rd.list), "step", j.point().Name, "err", err)
	s.metrics.retainFailed()
	s.retention.notifyWaiters(tiers.E(copyKind(err), "remove segments", s.place, "segment [%d,%d): %w", j.segs[0].Base, j.segs[0].End, err))
}

// advance moves a segment to its next phase.
func (*remoteDeleter) advance(s *state, d *obsoleteSegment, noRow bool) {
	now := s.now()
	d.failures, d.err, d.alone, d.at = 0, nil, false, time.Time{}
	switch d.phase {
	case unmarked:
		d.phase, d.since, d.noRow = marked, now, noRow
		if d.readable {
			d.at = now.Add(s.config.Retention.Delay)
		}
	case marked:
		d.phase = emptied
		s.metrics.deleted("remote", d.reason, 1, d.seg.Size)
		s.log.Debug("deleted remote segment", "base_offset", d.seg.Base, "end_offset", d.seg.End, "segment_id", d.seg.ID, "reason", d.reason)
	case emptied:
	}
}

// updateIndex applies a completed step to the index, for all segments at once.
func (rd *remoteDeleter) updateIndex(s *state, p phase, done []tiers.SegmentID) {
	all := true
	switch p {
	case unmarked:
		s.index, all = s.index.MoveAll(done, tiers.DeleteStarted)
	case marked:
		rd.drop(func(d *obsoleteSegment) bool { return d.phase == emptied && d.noRow })
	case emptied:
		s.index, all = s.index.MoveAll(done, tiers.DeleteFinished)
		gone := make(map[tiers.SegmentID]bool, len(done))
		for _, id := range done {
			gone[id] = true
		}
		rd.drop(func(d *obsoleteSegment) bool { return gone[d.seg.ID] })
	}
	if !all { // the rows are authoritative: rebuild the index
		s.reloader.stale = true
	}
}
