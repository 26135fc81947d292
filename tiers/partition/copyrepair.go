package partition

import (
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/upload"
	"github.com/strandline-io/strandline/tiers/local"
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
	if old, ok := s.index().Get(r.like.ID); ok && old.End > r.like.End {
		a.replaces = []tiers.SegmentID{old.ID}
	}
	up.start(s, a)
	return true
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
