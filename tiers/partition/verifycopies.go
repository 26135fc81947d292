package partition

// Remote copies are normally verified only before eviction. A bucket restored from a backup may
// lack segments that the rows list, so LookForCopies verifies them early.

import (
	"context"
	"errors"
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/catalog"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/internal/upload"
)

// LookForCopies verifies the remote copy of every local segment and schedules missing ones for
// upload. After it returns nil, the result survives a restart. Segments missing from both tiers
// are reported but are not an error. Retry after any error except NotLeader.
func (o *Owner) LookForCopies(ctx context.Context) error {
	const op = "verify remote segments"
	checked := map[tiers.SegmentID]bool{}
	for {
		j, err := query(ctx, o, op, func(s *state) (verifyCopiesJob, error) { return s.evictor.nextAudit(s, op, checked) })
		if err != nil || len(j.pieces) == 0 {
			return err
		}
		r := j.verify(ctx, o.tools())
		if r.Late {
			continue
		}
		for _, p := range r.pieces[:r.Seen] {
			checked[p.Segment.ID] = true
		}
		switch {
		case r.Err == nil:
			continue
		case !errors.Is(r.Err, upload.ErrGone):
			return tiers.E(fault.ReadKind(r.Err), op, o.place, "%w", r.Err)
		}
		gone := r.pieces[r.Seen].Segment
		err = o.do(ctx, op, func(s *state) {
			row, ok := s.index().Get(gone.ID)
			if s.offline() != nil || r.tokens != s.tokens() || !ok || row.State != tiers.CopyFinished {
				return // the next round checks the segment again if it still exists
			}
			checked[gone.ID] = true
			s.evictor.handleMissingCopy(s, gone, r.Err, r.LocalErr)
		})
		if err != nil {
			return err
		}
	}
}

// nextAudit returns a job for the next unchecked remote segments that overlap the local log.
func (*localEvictor) nextAudit(s *state, op string, checked map[tiers.SegmentID]bool) (verifyCopiesJob, error) {
	if err := s.checkLeader(op); err != nil {
		return verifyCopiesJob{}, err
	}
	if !s.bucket || !s.catalog.Complete() {
		return verifyCopiesJob{}, tiers.E(tiers.RemoteUnavailable, op, s.place, "remote segment metadata is unavailable")
	}
	v := s.view
	j := verifyCopiesJob{tokens: s.tokens(), name: s.id.Name, view: v, onDisk: s.local.Segments()}
	for row := range s.index().All() {
		from, end := remoteindex.SafeRange(row, v.log.Readable())
		if row.State != tiers.CopyFinished || checked[row.ID] || end <= max(from, v.LocalLogStart) {
			continue
		}
		j.pieces = append(j.pieces, remoteindex.Piece{Segment: row, From: from, End: end})
		if len(j.pieces) == verifyBatch {
			break
		}
	}
	if len(j.pieces) == 0 && slices.ContainsFunc(s.catalog.Deletions(), func(d *catalog.Obsolete) bool { return d.Reason == catalog.ReasonGone && d.Phase == catalog.Unmarked }) {
		return j, tiers.Unlabeled(tiers.RemoteUnavailable, tiers.E(tiers.Other, op, s.place, "the control database still lists a segment that is missing from the bucket; retry after the node has removed that entry"))
	}
	return j, nil
}
