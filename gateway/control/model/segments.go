package model

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// Segments returns the rows of a partition's history.
func (s *Store) Segments(ctx context.Context, id tiers.PartitionID, gen tiers.HistoryGen) (out []tiers.RemoteSegment, err error) {
	const op = "list segments"
	err = s.do(ctx, op, func() (err error) {
		if _, ok := s.partition(id); !ok {
			return tiers.E(tiers.UnknownTopicOrPartition, op, id.String(), "there is no such partition")
		}
		out = s.selectSegments(func(r tiers.RemoteSegment) bool { return r.Partition == id && r.Gen == gen })
		return nil
	})
	return out, err
}

// SegmentsVersion implements [control.SegmentsVersion] with a digest of the rows.
func (s *Store) SegmentsVersion(ctx context.Context, id tiers.PartitionID, gen tiers.HistoryGen) (string, error) {
	rows, err := s.Segments(ctx, id, gen)
	if tiers.KindOf(err) == tiers.UnknownTopicOrPartition {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%#v", rows))), nil
}

func (s *Store) selectSegments(keep func(tiers.RemoteSegment) bool) (out []tiers.RemoteSegment) {
	for _, r := range s.segments {
		if keep(r) {
			out = append(out, control.CloneSegment(r))
		}
	}
	slices.SortFunc(out, control.CompareSegments)
	return out
}

// row returns a segment's row, nil if there is none.
func (s *Store) row(id tiers.SegmentID) *tiers.RemoteSegment {
	if r, ok := s.segments[id]; ok {
		return &r
	}
	return nil
}

// CopyStarted records the start of a segment upload.
func (s *Store) CopyStarted(ctx context.Context, f partition.Fence, seg tiers.RemoteSegment) error {
	const op = "start upload"
	return s.do(ctx, op, func() (err error) {
		p, err := s.fence(op, f)
		if err != nil {
			return err
		}
		r, write, err := control.StartCopy(f, p.Leader, s.o.Now(), s.row(seg.ID), seg)
		if err == nil && write {
			s.segments[r.ID] = r
		}
		return err
	})
}

// CopyFinished records a completed upload.
func (s *Store) CopyFinished(ctx context.Context, f partition.Fence, seg tiers.RemoteSegment) error {
	const op = "finish upload"
	return s.do(ctx, op, func() (err error) {
		if _, err = s.fence(op, f); err != nil {
			return err
		}
		r, write, err := control.FinishCopy(f, s.row(seg.ID), seg)
		if err == nil && write {
			s.segments[r.ID] = r
		}
		return err
	})
}

// DeleteStarted marks a segment for deletion.
func (s *Store) DeleteStarted(ctx context.Context, f partition.Fence, id tiers.SegmentID) error {
	const op = "start delete"
	return s.do(ctx, op, func() (err error) {
		if _, err = s.fence(op, f); err != nil {
			return err
		}
		row := s.row(id)
		write, err := control.StartDelete(f, id, row)
		if err == nil && write {
			row.State = tiers.DeleteStarted
			s.segments[id] = *row
		}
		return err
	})
}

// DeleteFinished removes the row of a segment whose objects have been deleted.
func (s *Store) DeleteFinished(ctx context.Context, f partition.Fence, id tiers.SegmentID) error {
	const op = "finish delete"
	return s.do(ctx, op, func() (err error) {
		if _, err = s.fence(op, f); err != nil {
			return err
		}
		write, err := control.FinishDelete(f, id, s.row(id))
		if err == nil && write {
			delete(s.segments, id)
		}
		return err
	})
}

func (s *Store) pendingDeletion(r tiers.RemoteSegment) bool {
	row, alive := s.partition(r.Partition)
	return !alive || r.Gen < row.Gen
}

// Doomed returns the segments of deleted topics and purged histories.
func (s *Store) Doomed(ctx context.Context, limit int) (out []tiers.RemoteSegment, err error) {
	err = s.do(ctx, "list segments pending deletion", func() (err error) {
		if err := control.CheckLimit(limit); err != nil {
			return err
		}
		out = s.selectSegments(s.pendingDeletion)
		out = out[:min(limit, len(out))]
		return nil
	})
	return out, err
}

// Buried removes segment rows of deleted topics and purged histories.
func (s *Store) Buried(ctx context.Context, ses control.Session, ids ...tiers.SegmentID) error {
	const op = "garbage-collect"
	return s.do(ctx, op, func() (err error) {
		if err := s.session(op, ses); err != nil {
			return err
		}
		for _, id := range ids {
			if r := s.row(id); r != nil && !s.pendingDeletion(*r) {
				return control.NotDoomed(*r)
			}
		}
		for _, id := range ids {
			delete(s.segments, id)
		}
		return nil
	})
}
