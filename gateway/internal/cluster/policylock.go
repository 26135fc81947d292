package cluster

import (
	"context"
	"slices"
)

// LockPolicies takes the cluster-wide lock that orders the deletion of a policy module against its
// attachment to a topic. The lock ends with the node's lease at the latest.
func (m *Member) LockPolicies(ctx context.Context) (unlock func(), err error) {
	select {
	case m.policyLock <- struct{}{}:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	unlock = func() { <-m.policyLock } // renew releases the lock in the database
	available := func(s *State) bool {
		return !slices.ContainsFunc(s.Nodes, func(n Node) bool { return n.Process == s.PolicyLock && n.Process != m.process && s.leased(&n) })
	}
	for err == nil {
		var s *State
		s, err = m.update(ctx, func(s *State) error {
			if available(s) {
				s.PolicyLock = m.process
			}
			return nil
		})
		if err != nil {
			break
		}
		if s.PolicyLock == m.process {
			return unlock, nil
		}
		err = m.await(ctx, available)
	}
	unlock()
	return nil, err
}
