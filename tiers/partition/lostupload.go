package partition

import (
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/plan"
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
