package partition

import (
	"errors"
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/catalog"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
)

// LostUpload is the end of a classic log's uploads to a bucket that a backup has replaced, or that of a damaged
// interrupted upload.
type LostUpload struct {
	End   tiers.Offset
	Epoch tiers.LeaderEpoch // of the last record
}

// LostUploadError means that a leader cannot open only because its log ends before a LostUpload. It has then written
// nothing, and a replica that has the upload's records can lead instead.
type LostUploadError struct {
	Upload LostUpload
	Err    error
}

func (e *LostUploadError) Error() string { return e.Err.Error() }

func (e *LostUploadError) Unwrap() error { return e.Err }

// lostUploadEnd returns the offset that the log must reach because Deps.LostUpload has assigned it, or 0. The upload
// is judged like one that still exists, so it does not count if a later leader has discarded it.
func (s *state) lostUploadEnd(o opening) tiers.Offset {
	lost, lineage := o.deps.LostUpload, s.local.Lineage()
	if lost.End <= s.local.LogEnd() {
		return 0
	}
	row := tiers.RemoteSegment{
		Base: lost.End - 1, End: lost.End, State: tiers.CopyFinished,
		Epochs: tiers.Lineage{{Epoch: lost.Epoch, Start: lost.End - 1}},
	}
	uploads := plan.Uploads{Rows: slices.Values([]tiers.RemoteSegment{row}), LogStart: s.id.LogStart}
	standing, _ := uploads.Compare(plan.LocalLog{
		Start: s.local.LogStart(), End: s.local.LogEnd(), Lineage: lineage, Epoch: max(o.epoch, lineage.Last()),
	})
	if standing == plan.Current {
		return 0
	}
	return lost.End
}

// lostUploads returns the segments of the log from an offset on, if the bucket has lost the records of all of them.
func (s *state) lostUploads(o opening, log remoteindex.Truth, from tiers.Offset) (lost []tiers.RemoteSegment) {
	log.Start = from
	for row := range s.index().All() {
		if start, end := remoteindex.SafeRange(row, log); row.State != tiers.CopyFinished || start == end {
			continue
		}
		var object remote.Object
		var err error
		o.outside(func() { object, err = o.deps.Cache.Bucket().Stat(o.ctx, remote.SegmentKey(row)) })
		if !errors.Is(err, remote.ErrNotFound) && (err != nil || object.Size == row.Size) {
			return nil
		}
		lost = append(lost, row)
	}
	return lost
}

// continueBefore keeps a local log that has all that is left of the lost uploads with which a log ends. Once their
// loss is accepted, it is uploaded in their place.
func (s *state) continueBefore(o opening, lost []tiers.RemoteSegment, log remoteindex.Truth) error {
	from, end := max(log.Start, s.local.LocalLogStart()), s.local.LogEnd()
	usable := remoteindex.Agree(s.local.Lineage(), log.Lineage, from, end)
	if first := lost[0]; first.Generation > 0 { // the local log can have the records that this rewrite removed
		usable = min(usable, max(first.Base, from))
	}
	if usable < end {
		if from := max(usable, lost[0].Base); !o.deps.accepts(lostRecords(from, log.Bound)) {
			return s.lost(from, log.Bound)
		}
		if err := s.yieldFrom(usable); err != nil {
			return err
		}
		return s.catchUp(o)
	}
	o.deps.Acknowledged = max(o.deps.Acknowledged, log.Bound)
	if err := s.checkAcknowledged(o); err != nil {
		return err
	}
	for _, row := range lost {
		s.catalog.Condemn(row, catalog.ReasonGone)
	}
	return nil
}
