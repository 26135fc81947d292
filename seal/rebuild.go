package seal

import (
	"fmt"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
)

// Tiers describes a sealed partition's data in the bucket.
type Tiers struct {
	State
	Start  tiers.Offset // the cross-tier start
	WAL    Range        // the offsets that the WAL has not pruned
	Remote *remoteindex.Index
}

// WALStart returns the first offset that can be read from the WAL. It is never below the seal.
func (t Tiers) WALStart() tiers.Offset { return max(t.WAL.From, t.Offset) }

func (t Tiers) truth() remoteindex.Truth { return t.Truth(t.Start, t.WAL.End) }

// PruneBound returns the offset below which the WAL is not needed: every record is either below
// the cross-tier start or in a contiguous run of remote segments of the authoritative lineage
// (SEAL-P11, SEAL-P12).
func (t Tiers) PruneBound() tiers.Offset { return t.Remote.Coverage(t.truth()) }

// Missing returns the ranges between the cross-tier start and end that no remote segment serves.
func (t Tiers) Missing(end tiers.Offset) []Range {
	var missing []Range
	for truth := t.truth(); ; {
		hole := Range{t.Remote.Coverage(truth), end}
		if hole.From >= end {
			return missing
		}
		if next, ok := t.Remote.Next(hole.From, truth); ok {
			hole.End = min(end, next.From)
		}
		missing, truth.Start = append(missing, hole), hole.End
	}
}

// Action is what a replica does with its local log before it reads the WAL.
type Action uint8

// The actions of a Plan.
const (
	Resume  Action = iota // keep the log
	Reset                 // start an empty log at the cross-tier start
	Rebuild               // start an empty log after the anchor segment
)

// Plan specifies where a replica's local log continues.
type Plan struct {
	Action  Action
	At      tiers.Offset        // the next offset to read from the WAL
	Lineage tiers.Lineage       // of the offsets from the cross-tier start to At
	Anchor  tiers.RemoteSegment // for Rebuild: the segment that holds the last offset before the WAL
}

// RestoresProducers reports whether the anchor's producer snapshot describes the log at p.At. It
// does not if the anchor ends in a discarded tail (SEAL-L11).
func (p Plan) RestoresProducers() bool {
	return p.Action == Rebuild && p.Anchor.End == p.At && p.Anchor.Epochs.Last() == p.Lineage.Last()
}

// MissingError reports offsets that a rebuild needs and the bucket does not have.
type MissingError struct{ Ranges []Range }

// Error lists the missing ranges.
func (e *MissingError) Error() string {
	return fmt.Sprintf("offsets %v are not in the bucket", e.Ranges)
}

// LostSegmentError reports that a rebuild needs a remote segment that is missing, corrupt or not uploaded.
type LostSegmentError struct {
	WALStart tiers.Offset // a replica whose local log reaches this offset needs no rebuild
	Err      error
}

// Error returns the text of the cause.
func (e *LostSegmentError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *LostSegmentError) Unwrap() error { return e.Err }

// Plan decides where a local log that ends at logEnd continues. A wiped or recreated replica passes
// NoOffset. hasRecords indicates that the replica has local records, which a rebuild would delete.
//
// The anchor is looked up by offset and authoritative epoch: seal-1 in the recorded epoch, or, once
// the WAL is pruned beyond the seal, the last pruned offset in the object-first epoch (SEAL-G9).
// The newest or longest segment is never used for that, because it may hold discarded records.
func (t Tiers) Plan(logEnd tiers.Offset, hasRecords bool) (Plan, error) {
	truth, walStart := t.truth(), t.WALStart()
	switch {
	case logEnd > max(truth.Bound, t.Start):
		return Plan{}, tiers.E(tiers.OffsetOutOfRange, "", "", "the local log ends at offset %d, beyond the end of the write-ahead log at offset %d", logEnd, truth.Bound)
	case logEnd >= max(walStart, t.Start):
		return Plan{Action: Resume, At: logEnd, Lineage: truth.Lineage.TruncateEnd(logEnd)}, nil
	case t.Start >= walStart:
		return Plan{Action: Reset, At: t.Start}, nil
	}
	anchor, where := t.Remote.Find(walStart-1, truth)
	if missing := t.Missing(walStart); where != remoteindex.Covered || len(missing) > 0 && (hasRecords || t.Phase == Phase1) {
		return Plan{}, &MissingError{missing}
	}
	// The piece ends where the segment leaves the lineage, so a discarded tail is ignored (SEAL-G8).
	// Segments that follow it and are not pruned from the WAL yet need no second consolidation.
	truth.Start = anchor.End
	at := t.Remote.Coverage(truth)
	return Plan{Action: Rebuild, At: at, Lineage: truth.Lineage.TruncateEnd(at), Anchor: anchor.Segment}, nil
}
