package seal

import (
	"fmt"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
)

// Replica describes the local log of one replica.
type Replica struct {
	Lineage   tiers.Lineage // covers evicted segments too
	LogStart  tiers.Offset
	LogEnd    tiers.Offset
	RemoteEnd tiers.Offset // end of the offsets that the replica considers uploaded
	Future    *Replica     // the copy being built on another disk, if any
}

// Divergence returns the first offset at which r differs from the authoritative lineage, or
// r.LogEnd if it does not differ. A short log that matches has not diverged (SEAL-L3).
func (s State) Divergence(r Replica) tiers.Offset {
	full := s.FullLineage()
	return remoteindex.Agree(r.Lineage, full, max(r.LogStart, full[0].Start), r.LogEnd)
}

// Check is the replica check. It returns nil if the replica may keep its log, and otherwise the
// reason why it must be recreated.
func (s State) Check(r Replica) error {
	if at := s.Divergence(r); at < r.LogEnd { // SEAL-G1 below the seal, SEAL-G2 from the seal on
		return fmt.Errorf("the replica's log has diverged: it has offset %d in leader epoch %d, but the partition has it in leader epoch %d", at, r.Lineage.EpochFor(at), s.FullLineage().EpochFor(at))
	}
	if r.RemoteEnd > r.LogEnd { // SEAL-G3
		return fmt.Errorf("the replica's upload progress, offset %d, is beyond its log end offset %d", r.RemoteEnd, r.LogEnd)
	}
	if f := r.Future; f != nil && f.LogEnd > f.LogStart { // SEAL-G4
		if f.LogEnd > r.LogEnd || f.Lineage.EpochFor(f.LogEnd-1) != r.Lineage.EpochFor(f.LogEnd-1) {
			return fmt.Errorf("the future log (the copy being moved to another disk) ends at offset %d and is not a prefix of the current log", f.LogEnd)
		}
	}
	return nil
}

// Validates reports whether a follower's fetch proves that it has the whole classic prefix. start
// is the cross-tier start; an empty prefix has no record that could differ.
func (s State) Validates(start, fetchOffset tiers.Offset, lastFetched tiers.LeaderEpoch) bool {
	return fetchOffset == s.Offset && (start >= s.Offset || lastFetched == s.RecordedEpoch())
}
