package seal

import (
	"math"
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
)

// Diverged returns the remote segments that hold records outside the authoritative lineage. An
// unclean election or a lower seal discarded these records after they were uploaded (SEAL-L13).
func (t Tiers) Diverged() (diverged []tiers.RemoteSegment) {
	truth := t.Truth(t.Start, math.MaxInt64) // the lineage is final, so the WAL's end does not matter
	for s := range t.Remote.All() {
		if c := remoteindex.Classify(s, truth); s.State == tiers.CopyFinished && (c == remoteindex.Foreign || c == remoteindex.Partial) {
			diverged = append(diverged, s)
		}
	}
	return diverged
}

// Discarded returns the diverged segments that no reader or rebuild needs (SEAL-L6). A segment that
// begins with valid records is needed until other segments serve them. Segments that may themselves
// be deleted as diverged or duplicate do not count for that.
func (t Tiers) Discarded() []tiers.RemoteSegment {
	diverged := t.Diverged()
	if len(diverged) == 0 {
		return nil
	}
	var unreliable []tiers.SegmentID
	for _, s := range slices.Concat(diverged, t.Remote.Unreferenced()) {
		unreliable = append(unreliable, s.ID)
	}
	rest, _ := t.Remote.MoveAll(unreliable, tiers.DeleteStarted)
	return slices.DeleteFunc(diverged, func(s tiers.RemoteSegment) bool {
		from, end := remoteindex.SafeRange(s, t.Truth(t.Start, math.MaxInt64))
		return rest.Coverage(t.Truth(from, end)) < end
	})
}
