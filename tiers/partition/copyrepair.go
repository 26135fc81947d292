package partition

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/upload"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
)

// repairUpload is a request to the uploader to store a segment that is not in the local log.
type repairUpload struct {
	tokens  tokens
	like    tiers.RemoteSegment // provides the range, the epochs and the generation
	lineage tiers.Lineage
	files   *local.SegmentFiles
	err     error      // the result so far; only the loop uses it
	done    chan error // has capacity 1
}

// startRepair begins the first queued repair and reports whether there was one.
func (up *uploader) startRepair(s *state) bool {
	if len(up.repairs) == 0 {
		return false
	}
	r := up.repairs[0]
	up.repairs = up.repairs[1:]
	if r.like.State == tiers.CopyFinished && !s.view.log.Serves(r.like.ID) { // it has expired, or was rewritten
		r.done <- r.err
		return up.startRepair(s)
	}
	a := attempt{Segment: s.newSegment(r.like, r.lineage), tokens: r.tokens, repair: r}
	a.Row, a.Row.MaxTimestamp = upload.Replacing(a.Row, r.like), r.files.Segment.MaxTimestamp
	if old, ok := s.index().Get(r.like.ID); ok && (old.Base < r.like.Base || old.End > r.like.End) {
		a.replaces, a.standIns = []tiers.SegmentID{old.ID}, s.standIns(old, r.like)
	}
	up.start(s, a)
	return true
}

// standIns returns rows for the offsets that a lost segment serves beside its restored part. They name no objects, but
// keep those offsets reported as lost, and their epochs as evidence against discarded segments.
func (s *state) standIns(lost, part tiers.RemoteSegment) (rows []tiers.RemoteSegment) {
	_, end := remoteindex.SafeRange(lost, s.view.log.Whole())
	for _, rest := range []local.Range{{From: lost.Base, To: part.Base}, {From: part.End, To: end}} {
		if rest.To <= max(rest.From, s.view.LogStart) {
			continue
		}
		like := lost
		like.Base, like.End, like.Epochs = rest.From, rest.To, plan.SegmentLineage(lost.Epochs, rest.From, rest.To)
		row := s.newSegment(like, nil).Row
		row.Size, row.MetaSize, row.HasAborted = tiers.StandInSize, lost.MetaSize, lost.HasAborted
		rows = append(rows, row)
	}
	return rows
}

// finishRows commits an upload. Until a longer segment that it replaces is marked, the new one is a duplicate, so the
// loop must not learn of it before: an eviction could rely on it.
func (a attempt) finishRows(ctx context.Context, rows Registry) error {
	for _, row := range a.standIns {
		if err := rows.CopyStarted(ctx, a.fence, row); err != nil {
			return err
		}
		if err := rows.CopyFinished(ctx, a.fence, row); err != nil {
			return err
		}
	}
	err := rows.CopyFinished(ctx, a.fence, a.Row)
	for i := 0; err == nil && i < len(a.replaces); i++ {
		err = rows.DeleteStarted(ctx, a.fence, a.replaces[i])
	}
	return err
}

// queueRepair makes r the next upload after earlier repairs, without a backoff.
func (up *uploader) queueRepair(s *state, r *repairUpload) {
	up.repairs, up.retry.At = append(up.repairs, r), time.Time{}
	s.catalog.RetryNow()
}

// setRepairResult sets what the caller of repairHost.Upload gets when the current attempt ends.
func (up *uploader) setRepairResult(err error) {
	if up.current != nil && up.current.repair != nil {
		up.current.repair.err = err
	}
}

// noteMissing prepares the new upload of a segment whose object was lost.
func (up *uploader) noteMissing(row tiers.RemoteSegment) {
	if row.Generation == 0 {
		return
	}
	if up.missing == nil {
		up.missing = map[tiers.Offset]tiers.RemoteSegment{}
	}
	up.missing[row.Base] = row
}
