package model

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

func (s *Store) known(n tiers.NodeID) bool { return s.nodes[n].Epoch > 0 }

// Announce records a node's addresses.
func (s *Store) Announce(ctx context.Context, ses control.Session, n control.NodeInfo) error {
	const op = "register node"
	return s.do(ctx, op, func() error {
		if err := s.session(op, ses); err != nil {
			return err
		}
		n.ID, n.Epoch = ses.Node, ses.Epoch
		s.nodes[ses.Node] = n
		return nil
	})
}

// Nodes returns all nodes, sorted by ID.
func (s *Store) Nodes(ctx context.Context) (out []control.NodeInfo, err error) {
	err = s.do(ctx, "list nodes", func() error {
		out = slices.SortedFunc(maps.Values(s.nodes), func(a, b control.NodeInfo) int { return cmp.Compare(a.ID, b.ID) })
		return nil
	})
	return out, err
}

// Elect begins a leader epoch.
func (s *Store) Elect(ctx context.Context, ses control.Session, e control.Election) (control.Topic, error) {
	return s.edit(ctx, "elect leader", ses, e.Partition.Topic, func(t *control.Topic) (bool, error) { return true, t.Elect(e) })
}

// SetInSync replaces the ISR.
func (s *Store) SetInSync(ctx context.Context, f partition.Fence, in []partition.Member) error {
	const op = "set in-sync replicas"
	return s.do(ctx, op, func() error {
		if _, err := s.fence(op, f); err != nil {
			return err
		}
		t := s.topics[f.Partition.Topic].Clone()
		changed, err := t.SetInSync(f, in, func(n tiers.NodeID) int64 { return s.nodes[n].Epoch })
		if err == nil && changed {
			s.changed(t)
		}
		return err
	})
}
