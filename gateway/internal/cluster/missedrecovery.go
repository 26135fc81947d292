package cluster

// Which of a disk's logs have moved there unknown to the database depends on the first recovery that the disk has
// missed. A later one restores a state that is newer than the disk, but that has never seen it (N14).

import (
	"cmp"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/tiers"
)

// Assignments dates the replica assignments that a recovery or a rollback has restored.
type Assignments struct {
	// After is their time, or zero if it is unknown.
	After time.Time `json:"after,omitzero"`
	// Rev takes the place of After for a bucket alone. It is the last revision there.
	Rev control.Rev `json:"rev,omitempty"`
}

func (a Assignments) precede(disk Disk) bool {
	if a.After.IsZero() {
		return a.Rev > 0 && disk.Witness.Rev > a.Rev
	}
	return disk.Claim != nil && disk.Claim.Reached.Ran > a.After.UnixMilli()
}

// Missed has the last assignments that the database knows of one node.
type Missed struct {
	Assignments
	// Disk is the directory that a start has found to be newer, or empty. The entry then applies to no other one.
	Disk string `json:"disk,omitempty"`
}

// Superseded has assignments that still apply to a directory which has not run since Until, as when its node has
// started without it.
type Superseded struct {
	Assignments
	Until time.Time `json:"until"`
}

// Continued returns the LostMoves of a recovery that continues this database, without the nodes to await.
func (s *State) Continued() LostMoves {
	l := LostMoves{Assignments: s.LostMoves.Assignments, Missed: s.unseen(), Earlier: s.LostMoves.Earlier}
	if s.Claim.Ran == 0 { // no node of this release has run on it
		return l
	}
	if l.Assignments != (Assignments{}) {
		l.Earlier = append(slices.Clip(l.Earlier), Superseded{l.Assignments, s.Claim.Since})
	}
	l.Assignments = Assignments{After: time.UnixMilli(s.Claim.Ran).UTC()}
	return l
}

// unseen returns the last assignments that the database knows of the nodes that it still awaits.
func (s *State) unseen() map[tiers.NodeID]Missed {
	unseen := map[tiers.NodeID]Missed{}
	for _, id := range s.PossibleHolders() {
		known := s.LostMoves.Assignments
		if n := s.Node(id); n != nil && n.Disk != "" {
			known = Assignments{After: cmp.Or(n.IdleSince, n.Renewed)}
		} else if known == (Assignments{}) { // it has joined after a state to which the database was rolled back
			known.After = s.Claim.Since
		}
		unseen[id] = Missed{Assignments: known}
	}
	for id, earlier := range s.LostMoves.Missed {
		if _, awaited := unseen[id]; awaited || earlier.Disk != "" {
			unseen[id] = earlier
		}
	}
	return unseen
}

// MissedBy returns the assignments after which a node's directory has run: its own, this recovery's, or else an earlier
// one's. claim is the bucket's, which lists the earlier recoveries even if their databases are lost.
func (l *LostMoves) MissedBy(id tiers.NodeID, disk Disk, claim *compare.Claim) (Assignments, bool) {
	candidates := []Assignments{l.Assignments}
	if own := l.Missed[id]; own.Disk == "" || own.Disk == disk.ID {
		candidates = []Assignments{own.Assignments, l.Assignments}
	}
	if l.Assignments != (Assignments{}) && disk.Claim != nil { // only a recovery adds logs
		for _, earlier := range l.Earlier {
			if time.UnixMilli(disk.Claim.Reached.Ran).Before(earlier.Until) {
				candidates = append(candidates, earlier.Assignments)
			}
		}
		for _, h := range claim.RebuildsSince(disk.Claim) {
			if h.Copied != 0 {
				candidates = append(candidates, Assignments{After: time.UnixMilli(h.Copied).UTC()})
			}
			// A round can be later than its assignments, if it has copied a rolled-back bucket.
			candidates = append(candidates, Assignments{Rev: control.Rev(h.Reached.Revision)})
		}
	}
	for _, a := range candidates {
		if a.precede(disk) {
			return a, true
		}
	}
	return Assignments{}, false
}

// noteMissed records that a node's directory is newer than the assignments of a recovery, and has not joined since.
// claim is the bucket's, and may be nil. This precedes recordClaim, which replaces the evidence, so that a start which
// fails can be repeated.
func (s *State) noteMissed(n Node, disk Disk, claim *compare.Claim) {
	removed := n.Disk == "" && s.lastStamp(n) > 0
	if n.Disk == disk.ID || removed || disk.ranUnder(s.Claim) {
		return
	}
	if missed, ok := s.LostMoves.MissedBy(n.ID, disk, cmp.Or(claim, s.Claim.Remembered())); ok {
		if s.LostMoves.Missed == nil {
			s.LostMoves.Missed = map[tiers.NodeID]Missed{}
		}
		s.LostMoves.Missed[n.ID] = Missed{missed, disk.ID}
	}
}

// recordedFor returns what noteMissed has recorded for a node's directory.
func (l *LostMoves) recordedFor(id tiers.NodeID, disk Disk) (Assignments, bool) {
	missed, ok := l.Missed[id]
	return missed.Assignments, ok && missed.Disk == disk.ID
}

// assignedUntil returns the assignments that the database has of a starting node, if its directory has run for longer.
// previous is the node's entry from before this start.
func (s *State) assignedUntil(disk Disk, previous Node, rolledBack bool) (_ Assignments, outdated bool) {
	switch missed, ok := s.LostMoves.recordedFor(previous.ID, disk); {
	case ok:
		return missed, true
	case rolledBack && previous.Disk != "":
		return Assignments{After: previous.IdleSince}, true
	}
	return Assignments{}, rolledBack
}
