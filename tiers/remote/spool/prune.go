package spool

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"path"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Prune removes the files of all segments that list does not report. It keeps files that are added
// after list is called, and does not call list if the cache is empty.
func (s *Spool) Prune(list func(report func(tiers.SegmentID)) error) error {
	stale, err := s.unlisted(list)
	for _, id := range stale {
		s.Drop(id)
	}
	return err
}

// Purge is Prune for a caller that must know that the files are gone. It also discards the queued
// writes, reports a failed removal, and makes all removals so far survive a power failure.
func (s *Spool) Purge(ctx context.Context, list func(report func(tiers.SegmentID)) error) error {
	select {
	case s.writing <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	s.mu.Lock()
	s.queue, s.queued = nil, 0
	s.mu.Unlock()
	<-s.writing

	stale, err := s.unlisted(list)
	if err != nil {
		return err
	}
	for _, id := range stale {
		if err := s.remove(s.name(id)); err != nil {
			return tiers.E(tiers.StorageFailed, "purge disk cache", s.o.Dir, "%w", err)
		}
		s.Drop(id)
	}
	if err := s.syncShards(); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return tiers.E(tiers.StorageFailed, "purge disk cache", s.o.Dir, "%w", err)
	}
	return nil
}

// unlisted returns the cached pieces of the segments that list does not report.
func (s *Spool) unlisted(list func(report func(tiers.SegmentID)) error) ([]remote.PieceID, error) {
	s.mu.Lock()
	cached := slices.Collect(maps.Keys(s.files))
	s.mu.Unlock()
	if len(cached) == 0 {
		return nil, nil
	}
	deleted := map[tiers.SegmentID]bool{}
	for _, id := range cached {
		deleted[id.Segment] = true
	}
	if err := list(func(id tiers.SegmentID) { delete(deleted, id) }); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(cached, func(id remote.PieceID) bool { return !deleted[id.Segment] }), nil
}

func (s *Spool) syncShards() error {
	shards, err := s.fs.ReadDir(s.o.Dir)
	for _, d := range shards {
		if err == nil && d.IsDir() && isShard(d.Name()) {
			err = s.fs.SyncDir(path.Join(s.o.Dir, d.Name()))
		}
	}
	return err
}
