package plan

import (
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// Replica is the leader's state for one follower.
type Replica struct {
	Node     tiers.NodeID
	Life     int64 // node epoch of its last fetch
	InSync   bool  // in the ISR
	Joining  bool  // its addition to the ISR is being stored
	Eligible bool  // out of sync, but electable in this leader epoch (KIP-966)
	Known    bool  // has fetched in this leader epoch
	Next     tiers.Offset
	CaughtUp time.Time // when it last caught up; initially the start of the epoch
}

// Agreed returns the end offset replicated to the whole ISR, given the leader's end (safe) and the
// previous result (was). Joining and eligible replicas count, since they may be elected. A replica
// that has not fetched yet holds the result at was.
func Agreed(safe, was tiers.Offset, others []Replica) tiers.Offset {
	for _, r := range others {
		if !r.InSync && !r.Joining && !r.Eligible {
			continue
		}
		if !r.Known {
			return min(safe, was)
		}
		safe = min(safe, r.Next)
	}
	return safe
}

// InSyncFacts is the input of Synced.
type InSyncFacts struct {
	Others    []Replica
	Committed tiers.Offset
	Began     tiers.Offset // where the leader's log ended when its epoch began
	LogEnd    tiers.Offset
	Lag       time.Duration // maximum follower lag
}

// Synced reports whether a replica belongs in the ISR. A member leaves after lagging for longer
// than Lag. A non-member joins once it has reached the high watermark and the start of the
// leader's epoch; otherwise electing it could lose acknowledged records. It must also be within
// Lag, or two offline replicas could alternate and stall the high watermark.
func (f InSyncFacts) Synced(r Replica, now time.Time) bool {
	stays := r.Known && r.Next >= f.LogEnd || now.Sub(r.CaughtUp) <= f.Lag
	return stays && (r.InSync || r.Known && r.Next >= max(f.Committed, f.Began))
}
