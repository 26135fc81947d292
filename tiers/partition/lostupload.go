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

// LostUpload is the end of a classic log's uploads to a bucket that a backup has replaced.
type LostUpload struct {
	End   tiers.Offset
	Epoch tiers.LeaderEpoch // of the last record
}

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

// lostUploads returns the segments of the log from an offset on, if the bucket has lost all of their records. It
// returns none if one is a rewrite, because the local log can have the records which that removed.
func (s *state) lostUploads(o opening, log remoteindex.Truth, from tiers.Offset) (lost []tiers.RemoteSegment) {
	log.Start = from
	for row := range s.index().All() {
		if start, end := remoteindex.SafeRange(row, log); row.State != tiers.CopyFinished || start == end {
			continue
		}
		var err error
		o.outside(func() { _, err = o.deps.Cache.Bucket().Stat(o.ctx, remote.SegmentKey(row)) })
		if !errors.Is(err, remote.ErrNotFound) || row.Generation > 0 {
			return nil
		}
		lost = append(lost, row)
	}
	return lost
}

// continueBefore keeps a local log that has all that is left of the lost uploads, which end at end. Once their loss
// is accepted, the log is uploaded in their place.
func (s *state) continueBefore(o opening, lost []tiers.RemoteSegment, end tiers.Offset) error {
	o.deps.Acknowledged = max(o.deps.Acknowledged, end)
	if err := s.checkAcknowledged(o); err != nil {
		return err
	}
	for _, row := range lost {
		s.catalog.Condemn(row, catalog.ReasonGone)
	}
	return nil
}
