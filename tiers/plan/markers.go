package plan

import (
	"math"
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
)

// LaterMarkers says what has become of the transaction markers that followed a segment in its uploader's log (R26).
type LaterMarkers struct {
	// DiscardedFrom is where the next leader's log begins, or math.MaxInt64 if there is none.
	DiscardedFrom tiers.Offset
	// Repeated means that the next leader began at the end of an upload, and so wrote the markers that it records.
	Repeated bool
	// Overruled means that no record of the uploader's epoch survives. An election may then have restored an older
	// log, in which its transactions end differently.
	Overruled bool
}

// MarkersAfter judges the markers after seg. find returns the piece that serves an offset.
func MarkersAfter(
	seg tiers.RemoteSegment, lineage tiers.Lineage, find func(tiers.Offset) (remoteindex.Piece, bool),
) LaterMarkers {
	i := slices.IndexFunc(lineage, func(e tiers.EpochStart) bool { return e.Epoch > seg.CopierEpoch })
	if i < 0 {
		return LaterMarkers{DiscardedFrom: math.MaxInt64}
	}
	next := lineage[i]
	before, found := find(next.Start - 1)
	followsUpload := found && before.Segment.End == next.Start && before.Segment.CopierEpoch < next.Epoch
	return LaterMarkers{
		DiscardedFrom: max(next.Start, seg.End), Repeated: next.Start <= seg.End || followsUpload,
		Overruled: i == 0 || lineage[i-1].Epoch != seg.CopierEpoch,
	}
}
