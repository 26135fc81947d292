package model

import (
	"context"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

var _ control.RewriteStore = (*Store)(nil)

// ReplaceSegments implements control.RewriteStore.
func (s *Store) ReplaceSegments(ctx context.Context, f partition.Fence, seg tiers.RemoteSegment, old []tiers.SegmentID) error {
	const op = "replace segments"
	return s.do(ctx, op, func() error {
		if _, err := s.fence(op, f); err != nil {
			return err
		}
		r, write, err := control.FinishCopy(f, s.row(seg.ID), seg)
		if err != nil || !write {
			return err
		}
		for _, id := range old {
			if err := control.CheckReplace(f, r, s.row(id)); err != nil {
				return err
			}
		}
		for _, id := range old {
			source := s.segments[id]
			source.State = tiers.DeleteStarted
			s.segments[id] = source
		}
		s.segments[r.ID] = r
		return nil
	})
}

// AbortRewrites implements control.RewriteStore.
func (s *Store) AbortRewrites(ctx context.Context, f partition.Fence) error {
	const op = "abort rewrites"
	return s.do(ctx, op, func() error {
		if _, err := s.fence(op, f); err != nil {
			return err
		}
		for id, r := range s.segments {
			if r.Partition == f.Partition && r.Gen == f.Gen && r.State == tiers.CopyStarted && r.Generation > 0 {
				r.State = tiers.DeleteStarted
				s.segments[id] = r
			}
		}
		return nil
	})
}
