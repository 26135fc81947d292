package cluster

import (
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// RebuiltWithin reports whether the database comes from a rebuild that kept the nodes' disks, and that
// is at most age old. Such a database lists a node only once it has registered again.
func (s *State) RebuiltWithin(age time.Duration) bool {
	return s.rebuilt() && s.record.Now.Sub(s.Claim.Since) <= age
}

func (s *State) rebuilt() bool {
	return strings.HasPrefix(s.Claim.Replaces, "rebuild-") && !s.EmptyDisks
}

// Awaited returns the replicas of a rebuilt partition whose nodes are not online, or report a log that they cannot
// open, and then the PossibleHolders.
func (s *State) Awaited(p control.Partition) []tiers.NodeID {
	return union(only(p.Replicas, func(id tiers.NodeID) bool {
		return !s.online(id) || s.Node(id).Health.Offline > 0 || s.Node(id).Health.Disk != ""
	}), s.PossibleHolders())
}

// Recoverable reports whether a recovery ends the wait of a partition whose last in-sync replica has lost its disk. A
// switch to object-first has its own remedy.
func Recoverable(t control.Topic, p control.Partition) bool {
	return p.Placement.DiskLost && !p.Seal.Switching() && !t.Deleted()
}

// awaitReplicas returns p as a rebuild leaves it, so that the best log or the bucket continues it once all replicas
// have answered.
func awaitReplicas(p control.Partition) control.Partition {
	p.Placement.DiskLost, p.Placement.Rebuilt, p.Placement.Eligible = false, true, nil
	p.Epoch++
	return p
}
