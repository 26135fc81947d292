package seal

import (
	"fmt"
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
)

// Phase is the progress of a partition through the switch. The values are stored.
type Phase uint8

// The phases of a partition.
const (
	Classic Phase = iota // the leader appends to its local log
	Pending              // appends are held while the leader determines the seal
	Phase1               // the seal is committed; part of the classic prefix may exist only on disk
	Phase2               // the classic prefix is in the bucket; local segments are a cache
	Native               // created or purged as object-first; there is no classic prefix
)

// String returns the name of the phase in logs, tables and JSON.
func (p Phase) String() string {
	if p > Native {
		return fmt.Sprintf("phase(%d)", uint8(p))
	}
	return [...]string{"classic", "pending", "phase-1", "phase-2", "object-first"}[p]
}

// Range is the offsets [From, End).
type Range struct{ From, End tiers.Offset }

// String returns the range in interval notation.
func (r Range) String() string { return fmt.Sprintf("[%d,%d)", r.From, r.End) }

// State is the control database's record of a partition's switch. The zero value describes a classic
// partition. Its slices are never modified in place.
type State struct {
	Phase   Phase
	Offset  tiers.Offset      // the seal
	Epoch   tiers.LeaderEpoch // the object-first epoch
	Lineage tiers.Lineage     // the leader's lineage below the seal, recorded with the seal
	Lost    []Range           // offsets whose loss the operator accepted
}

// Sealed reports whether new records go to the WAL.
func (s State) Sealed() bool { return s.Phase >= Phase1 }

// Switching reports whether a switch has begun and the classic prefix may still depend on the
// disks of the in-sync replicas.
func (s State) Switching() bool { return s.Phase == Pending || s.Phase == Phase1 }

// RecordedEpoch returns the leader epoch of the last classic record, or NoEpoch if there was none.
func (s State) RecordedEpoch() tiers.LeaderEpoch { return s.Lineage.Last() }

// FullLineage returns the authoritative lineage of a sealed partition: the recorded lineage, then
// the object-first epoch. Later leader epochs never appear in it (SEAL-L4).
func (s State) FullLineage() tiers.Lineage {
	return append(slices.Clip(s.Lineage), tiers.EpochStart{Epoch: s.Epoch, Start: s.Offset})
}

// Truth returns the bounds for remote reads of a sealed partition with the given cross-tier start
// and WAL end. A segment that crosses the seal is capped there by its epochs (SEAL-L7).
func (s State) Truth(start, walEnd tiers.Offset) remoteindex.Truth {
	return remoteindex.Truth{Lineage: s.FullLineage().TruncateStart(start), Start: start, Bound: max(walEnd, s.Offset)}
}

// Accepts reports whether the operator accepted the loss of all of r.
func (s State) Accepts(r Range) bool {
	return slices.ContainsFunc(s.Lost, func(l Range) bool { return l.From <= r.From && r.End <= l.End })
}

// Valid returns an error if the fields contradict each other or the current leader epoch.
func (s State) Valid(leaderEpoch tiers.LeaderEpoch) error {
	switch {
	case s.Phase > Native:
		return fmt.Errorf("the state of the switch to object-first storage has the unknown value %s", s.Phase)
	case !s.Sealed() && (s.Offset != 0 || s.Epoch != 0 || len(s.Lineage)+len(s.Lost) > 0):
		return fmt.Errorf("the partition has not switched to object-first storage (phase %s), but its metadata records a switch at offset %d in leader epoch %d", s.Phase, s.Offset, s.Epoch)
	case s.Phase == Native && s.Offset != 0:
		return fmt.Errorf("the partition was created with object-first storage, but records a switch to it at offset %d", s.Offset)
	case s.Epoch > leaderEpoch:
		return fmt.Errorf("the partition became object-first in leader epoch %d, which is above its current leader epoch %d", s.Epoch, leaderEpoch)
	case slices.ContainsFunc(s.Lost, func(r Range) bool { return r.From < 0 || r.End <= r.From }):
		return fmt.Errorf("one of the offset ranges recorded as lost at the switch to object-first storage is empty or negative: %v", s.Lost)
	}
	return s.FullLineage().Valid()
}
