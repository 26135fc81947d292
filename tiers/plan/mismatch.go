package plan

import (
	"fmt"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
)

// Mistrust compares local segments with their remote copies. Closed segments are immutable, so a
// size mismatch means that a file was removed, truncated or replaced externally. It returns the
// offset below which the local log is unusable, or 0, and the reason. Remote segments outside the
// lineage are ignored.
func Mistrust(segs []LocalSegment, rows []tiers.RemoteSegment, t remoteindex.Truth) (below tiers.Offset, why string) {
	byBase := make(map[tiers.Offset]LocalSegment, len(segs))
	for _, s := range segs {
		if !s.Active {
			byBase[s.Base] = s
		}
	}
	for _, row := range rows {
		s, ok := byBase[row.Base]
		if !ok || row.State != tiers.CopyFinished || row.Size == tiers.StandInSize || s.Next <= below {
			continue
		}
		if from, end := remoteindex.SafeRange(row, t); from > row.Base && from > t.Start || end < row.End {
			continue
		}
		switch {
		case row.End != s.Next:
			below, why = s.Next, fmt.Sprintf("the local segment has offsets [%d,%d), but its remote copy has offsets [%d,%d)", s.Base, s.Next, row.Base, row.End)
		case row.Size != s.Size:
			below, why = s.Next, fmt.Sprintf("the local segment [%d,%d) has %d bytes, but its remote copy has %d", s.Base, s.Next, s.Size, row.Size)
		}
	}
	return below, why
}
