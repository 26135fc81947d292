package plan

import "github.com/strandline-io/strandline/tiers"

// HoleReplica is what another replica has answered about a Hole.
type HoleReplica struct {
	Node     tiers.NodeID
	InSync   bool
	Has      bool // records in the hole
	Withheld bool // its node runs, but its log cannot be read
}

// Hole is the evidence about offsets that a leader has in no tier, and has not copied from another replica.
type Hole struct {
	// Tiered means that the loss can be stored in the bucket. Otherwise it becomes a trim, of which no replica keeps
	// a copy.
	Tiered   bool
	Replicas []HoleReplica // in the order in which they take over
}

// HoleVerdict decides whether the loss of a Hole may be accepted.
type HoleVerdict struct {
	Held     bool          // a running replica may have records there, so the loss must not become a trim
	Blocking []HoleReplica // the hole stays while these run, because they could lead or could not keep a copy
	// Handover lists the replicas that take over in turn, up to the first that has records there. It is empty if no
	// in-sync replica has any.
	Handover []tiers.NodeID
}

// Verdict never takes a replica that cannot be read for one without records.
func (h Hole) Verdict() (v HoleVerdict) {
	var inSync []tiers.NodeID
	for _, r := range h.Replicas {
		mayHave, canLead := r.Has || r.Withheld, r.Has && r.InSync
		v.Held = v.Held || mayHave
		if canLead || mayHave && !h.Tiered {
			v.Blocking = append(v.Blocking, r)
		}
		if r.InSync && v.Handover == nil {
			inSync = append(inSync, r.Node)
		}
		if canLead {
			v.Handover = inSync
		}
	}
	return v
}
