package plan

import "github.com/strandline-io/strandline/tiers"

// Divergence is what a leader answers to a replica whose log is not a prefix of its
// own: the newest epoch that both may have, and where that ends at the leader (T2).
// Both are needed: an end alone can be the replica's own end, and nothing would be
// cut, for ever (KAFKA-10487).
type Divergence struct {
	Epoch tiers.LeaderEpoch
	End   tiers.Offset
}

// Cut returns the offset at which a replica whose log ends at logEnd cuts it (T3).
// What stays is either part of the leader's log or is asked about in the next
// round. A round that would bring it no further is a protocol error: to go on would
// mean to ask the same for ever (T4).
func Cut(l tiers.Lineage, logEnd tiers.Offset, d Divergence) (tiers.Offset, error) {
	to := min(d.End, logEnd)
	if e, end, ok := l.EndFor(d.Epoch, logEnd); ok {
		if to = end; e == d.Epoch {
			to = min(end, d.End, logEnd)
		}
	}
	if to >= logEnd {
		return logEnd, tiers.E(tiers.Conflict, "truncate", "", "the leader reports divergence after epoch %d, which ends at %d, but log %s up to %d has nothing to truncate",
			d.Epoch, d.End, l, logEnd)
	}
	return to, nil
}
