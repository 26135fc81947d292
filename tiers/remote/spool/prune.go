package spool

import (
	"maps"
	"slices"

	"github.com/strandline-io/strandline/tiers"
)

// Prune removes the files of all segments that list does not return. It keeps files that are added
// after list is called, and does not call list if the cache is empty.
func (s *Spool) Prune(list func() ([]tiers.RemoteSegment, error)) error {
	s.mu.Lock()
	cached := slices.Collect(maps.Keys(s.files))
	s.mu.Unlock()
	if len(cached) == 0 {
		return nil
	}
	segs, err := list()
	if err != nil {
		return err
	}
	exists := make(map[tiers.SegmentID]bool, len(segs))
	for _, seg := range segs {
		exists[seg.ID] = true
	}
	for _, id := range cached {
		if !exists[id.Segment] {
			s.Drop(id)
		}
	}
	return nil
}
