package spool

import (
	"maps"
	"slices"

	"github.com/strandline-io/strandline/tiers"
)

// Prune removes the files of all segments that list does not report. It keeps files that are added
// after list is called, and does not call list if the cache is empty.
func (s *Spool) Prune(list func(report func(tiers.SegmentID)) error) error {
	s.mu.Lock()
	cached := slices.Collect(maps.Keys(s.files))
	s.mu.Unlock()
	if len(cached) == 0 {
		return nil
	}
	deleted := map[tiers.SegmentID]bool{}
	for _, id := range cached {
		deleted[id.Segment] = true
	}
	if err := list(func(id tiers.SegmentID) { delete(deleted, id) }); err != nil {
		return err
	}
	for _, id := range cached {
		if deleted[id.Segment] {
			s.Drop(id)
		}
	}
	return nil
}
