package cluster

import (
	"strings"
	"time"
)

// RebuiltWithin reports whether the database comes from a rebuild that kept the nodes' disks, and that
// is at most age old. Such a database lists a node only once it has registered again.
func (s *State) RebuiltWithin(age time.Duration) bool {
	return s.rebuilt() && s.record.Now.Sub(s.Claim.Since) <= age
}

func (s *State) rebuilt() bool {
	return strings.HasPrefix(s.Claim.Replaces, "rebuild-") && !s.EmptyDisks
}
