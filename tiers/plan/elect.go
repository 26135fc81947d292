package plan

import (
	"cmp"

	"github.com/strandline-io/strandline/tiers"
)

// Candidate is a replica's log in an election that cannot rely on the in-sync replicas.
type Candidate struct {
	Epoch tiers.LeaderEpoch // of its last record, or NoEpoch if it has none
	End   tiers.Offset
}

// Compare returns a positive number if c makes a better leader than d, and zero if they are equally good.
// The newer epoch comes first, because a longer log of an older epoch ends with records that a later leader
// has replaced. Logs that end in the same epoch are prefixes of each other, so the longer one has every record.
func (c Candidate) Compare(d Candidate) int {
	return cmp.Or(cmp.Compare(c.Epoch, d.Epoch), cmp.Compare(c.End, d.End))
}
