package partition

import (
	"context"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
)

// indexReloader rebuilds the remote index from the registry when the index may be stale.
// A reload never overlaps an upload, and the two share the uploader's backoff.
type indexReloader struct {
	noActivity
	stale     bool // the registry may have changes that the index lacks
	busy      bool
	overtaken bool // the cleaner changed rows after the reload in flight began
}

func (*indexReloader) jobBudget() int { return 1 }

// plan starts a reload if the index may be stale.
func (ir *indexReloader) plan(s *state) {
	if s.uploader.current != nil {
		return
	}
	if !s.bucket || !ir.stale || ir.busy || !s.uploader.retry.due(s.plannedAt) || s.deleter.marking { // wait until the rows are marked
		return
	}
	ir.busy = true
	s.todo = append(s.todo, reloadJob{s.tokens(), s.fence(), s.id.Name})
}

// reloadJob reads the remote segment rows from the registry.
type reloadJob struct {
	tokens tokens
	fence  Fence
	name   tiers.TopicPartition
}

func (j reloadJob) point() Point { return Point{"index.reload", j.name, tiers.NoOffset} }

func (j reloadJob) run(ctx context.Context, t tools) outcome {
	rows, err := t.registry.Segments(ctx, j.fence.Partition, j.fence.Gen)
	return reloadDone{j.tokens, rows, err}
}

type reloadDone struct {
	tokens tokens
	rows   []tiers.RemoteSegment
	err    error
}

// on replaces the index. A result with stale tokens is discarded and requested again, so that
// coverage is never derived from the rows and the log of different moments (F4).
func (r reloadDone) on(s *state) {
	overtaken := s.reloader.overtaken
	s.reloader.busy, s.reloader.overtaken = false, false
	switch {
	case s.offline() != nil:
	case r.err != nil:
		s.uploader.retry = s.uploader.retry.next(s.now(), s.jitter)
		s.log.Debug("failed to load remote segment metadata", "err", r.err)
		s.uploader.failWaiters(r.err)
		notifyCompaction(&s.cleaner.waiting, CompactionResult{Err: r.err})
		s.retention.notifyWaiters(tiers.E(copyKind(r.err), "apply retention", s.place, "remote segment metadata is unavailable: %w", r.err))
	case overtaken:
	case r.tokens != s.tokens():
	default:
		s.reloader.stale, s.deleter.dirty = false, true
		s.onRows(r.rows)
		if len(s.retention.waiters) > 0 {
			s.retention.startPass(s)
		}
	}
}

// onRows applies the registry's rows. Unfinished uploads other than the current one are
// leftovers. Segments that were readable until now may still have readers.
func (s *state) onRows(rows []tiers.RemoteSegment) {
	before := s.index
	s.onIndex(rows)
	if !s.id.Leads() {
		return // only the leader deletes leftovers
	}
	for _, row := range rows {
		switch ours := s.uploader.current != nil && s.uploader.current.seg.ID == row.ID; {
		case row.State == tiers.CopyStarted && row.Generation > 0: // its commit may still be in flight
			s.cleaner.unresolved = s.cleaner.deps.Rewrites != nil
		case row.State == tiers.CopyStarted && !ours:
			s.deleter.addLeftover(row)
		case row.State == tiers.DeleteStarted:
			s.deleter.adoptMarked(s, row, before)
		}
	}
}

// onIndex builds the index from the registry's rows.
func (s *state) onIndex(rows []tiers.RemoteSegment) {
	x, err := remoteindex.New(s.id.ID, s.id.Gen, rows)
	s.indexErr = nil
	if err != nil {
		s.log.Error("ignoring invalid remote segment metadata", "err", err)
		s.indexErr = tiers.E(tiers.StorageFailed, "load remote segments", s.place, "remote segment metadata is invalid: %w", err)
	}
	s.index, s.uploader.idle, s.uploader.gapLogged = x, uploadIdle{}, false
}

// indexIncomplete reports whether the index may lack segments that the bucket holds. The size and
// age limits are suspended meanwhile.
func (s *state) indexIncomplete() bool {
	return s.reloader.stale || s.reloader.busy || s.indexErr != nil
}
