package plan

import (
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
)

// Marker is a transaction marker in the log from which a segment was uploaded.
type Marker struct {
	Offset tiers.Offset
	Epoch  tiers.LeaderEpoch // NoEpoch if the segment does not record it
}

// MarkerVerdict says what has become of a Marker (R26). It is zero if the marker is known to stand.
type MarkerVerdict struct {
	Discarded bool
	// From is the first offset after the segment at which the log may have another marker in its place.
	From tiers.Offset
	// Repeated means that the next leader began at the end of an upload, and so wrote the markers that it records.
	Repeated bool
	// OlderEnd is where the log's epochs before the marker's end, if no record of that epoch survives. An election may
	// have restored those records, with another marker. If the epoch is not recorded, only they can show that.
	OlderEnd tiers.Offset
}

// JudgeMarker judges a marker that seg has or records. find returns the piece of the log that serves an offset.
func JudgeMarker(
	m Marker, seg tiers.RemoteSegment, log remoteindex.Truth, find func(tiers.Offset) (remoteindex.Piece, bool),
) MarkerVerdict {
	epoch := m.Epoch
	if epoch == tiers.NoEpoch {
		epoch = seg.CopierEpoch // the marker's is at most that
	}
	next, i := tiers.EpochStart{Start: log.Bound}, len(log.Lineage)
	if j := slices.IndexFunc(log.Lineage, func(e tiers.EpochStart) bool { return e.Epoch > epoch }); j >= 0 {
		next, i = log.Lineage[j], j
	}
	var v MarkerVerdict
	if i > 0 && log.Lineage[i-1].Epoch != epoch {
		v.OlderEnd = next.Start
	}
	switch {
	case i < len(log.Lineage) && next.Start <= m.Offset:
		before, found := find(next.Start - 1)
		followsUpload := found && before.Segment.End == next.Start && before.Segment.CopierEpoch < next.Epoch
		v.Discarded, v.From, v.Repeated = true, max(next.Start, seg.End), next.Start <= seg.End || followsUpload
	case m.Epoch == tiers.NoEpoch: // the uploader may have written nothing in its own epoch
	case m.Offset < v.OlderEnd:
		v.Discarded, v.From = true, seg.End
	default:
		return MarkerVerdict{}
	}
	return v
}
