package plan

import "github.com/strandline-io/strandline/tiers"

// Divergence is the leader's response to a follower whose log is not a prefix of its own: the
// newest epoch that both may share, and its end offset on the leader (T2). The offset alone could
// equal the follower's end, and the follower would never truncate (KAFKA-10487).
type Divergence struct {
	Epoch tiers.LeaderEpoch
	End   tiers.Offset
}

// Cut returns the truncation offset for a follower whose log ends at logEnd (T3). The remainder
// matches the leader or is checked by the next fetch. A response that allows no progress is a
// protocol error, since it would repeat indefinitely (T4).
func Cut(l tiers.Lineage, logEnd tiers.Offset, d Divergence) (tiers.Offset, error) {
	to := min(d.End, logEnd)
	if e, end, ok := l.EndFor(d.Epoch, logEnd); ok {
		if to = end; e == d.Epoch {
			to = min(end, d.End, logEnd)
		}
	}
	if to >= logEnd {
		return logEnd, tiers.E(tiers.Conflict, "truncate", "", "cannot resolve the divergence: the leader reports that the logs diverge after leader epoch %d, which ends at offset %d, but this replica (leader epochs %s, log end offset %d) has nothing to truncate",
			d.Epoch, d.End, l, logEnd)
	}
	return to, nil
}
