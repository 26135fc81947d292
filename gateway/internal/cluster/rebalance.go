package cluster

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers"
)

const opRebalance = "rebalance"

// Throttle limits the copying of reassigned replicas.
type Throttle struct {
	Rate int64     `json:"bytes_per_second"` // for each receiving node; 0: no limit
	Set  time.Time `json:"set"`
}

// throttleGrace is how long a throttle waits for its reassignments to begin.
const throttleGrace = time.Minute

// DefaultFactor returns the configured replication factor of new topics, or -1 if there is none.
func (m *Member) DefaultFactor() int16 { return cmp.Or(m.o.ReplicationFactor, -1) }

// Plan returns the moves that lead to a goal. It fails if one of them must not begin yet.
func (m *Member) Plan(ctx context.Context, goal Goal) ([]Move, error) {
	moves, err := m.plan(ctx, goal)
	if err == nil {
		err = m.checkMoves(ctx, moves)
	}
	return moves, err
}

func (m *Member) checkMoves(ctx context.Context, moves []Move) error {
	for _, move := range moves {
		id := move.Partition
		if move.To == nil || slices.Equal(move.From, move.To) || m.rowOf(id).Placement.Rebuilt {
			continue
		}
		if err := m.checkLeaving(ctx, id, move.To); err != nil {
			return tiers.E(tiers.Other, opRebalance, tiers.TopicPartition{Topic: move.Topic, Partition: id.Index}.String(),
				"%w", err)
		}
	}
	return nil
}

func (m *Member) plan(ctx context.Context, goal Goal) ([]Move, error) {
	s, err := m.Read(ctx)
	if err != nil {
		return nil, err
	}
	topics, err := m.o.Store.Topics(ctx)
	switch {
	case err != nil:
		return nil, err
	case goal.Factor < 0 || goal.Factor > len(s.Nodes):
		return nil, tiers.E(tiers.InvalidReplicationFactor, opRebalance, "",
			"replication factor %d is not possible in a %d-node cluster", goal.Factor, len(s.Nodes))
	case goal.Evacuate != nil && s.Node(*goal.Evacuate) == nil && s.Summarize(topics).Replicas[*goal.Evacuate] > 0:
		return nil, unstartedNode(opRebalance, *goal.Evacuate)
	case goal.Evacuate != nil && s.Node(*goal.Evacuate) == nil:
		return nil, unknownNode(opRebalance, *goal.Evacuate)
	case goal.Evacuate != nil:
		return s.planEvacuation(topics, *goal.Evacuate, goal.Factor), nil
	}
	factors := map[string]int{}
	for _, t := range topics {
		if len(goal.Topics) == 0 || slices.Contains(goal.Topics, t.Name) {
			factors[t.Name] = max(cmp.Or(goal.Factor, int(m.o.ReplicationFactor), defaultFactor), m.minInSync(t))
		}
	}
	for _, name := range goal.Topics {
		if factors[name] == 0 {
			return nil, tiers.E(tiers.UnknownTopicOrPartition, opRebalance, name, "there is no such topic")
		}
	}
	return s.planBalance(topics, factors), nil
}

// PlanCancel returns the moves that undo the reassignments in progress.
func (m *Member) PlanCancel(ctx context.Context) (out []Move, err error) {
	topics, err := m.o.Store.Topics(ctx)
	for _, t := range topics {
		for _, p := range t.Partitions {
			if move := p.Placement; !slices.Equal(move.Target, move.Original) {
				id := tiers.PartitionID{Topic: t.ID, Index: p.Index}
				out = append(out, Move{id, t.Name, move.Target, move.Original, ""})
			}
		}
	}
	return out, err
}

// Reassigning counts the partitions that are moving, including those that View does not show yet.
func (m *Member) Reassigning(ctx context.Context) (int, error) {
	topics, err := m.o.Store.Topics(ctx)
	return m.State().Summarize(topics).Reassigning, err
}

// Start begins moves in one transaction. It fails if a partition has changed since it was planned,
// and the other moves then continue.
func (m *Member) Start(ctx context.Context, moves []Move) error {
	rules := map[tiers.PartitionID]Rule{}
	for _, move := range moves {
		if move.To == nil {
			continue
		}
		reassign := m.Reassign(ctx, move.Partition, move.To)
		rules[move.Partition] = func(s *State, p control.Partition) (control.Partition, error) {
			if !slices.Equal(planned(p), move.From) {
				return p, tiers.E(tiers.Conflict, "", "",
					"another request has reassigned the partition meanwhile: try again")
			}
			return reassign(s, p)
		}
	}
	if len(rules) == 0 {
		return nil
	}
	for _, err := range m.Apply(ctx, opRebalance, rules) {
		if tiers.KindOf(err) != tiers.UnknownTopicOrPartition { // a deleted topic needs no move
			return err
		}
	}
	return nil
}

// SetThrottle limits the bytes per second that each node copies for reassignments, until none is
// left. A rate of zero ends the limit.
func (m *Member) SetThrottle(ctx context.Context, rate int64) error {
	if rate > 0 {
		if err := m.format.Require(ctx, format.Rebalancing); err != nil {
			return err
		}
	}
	_, err := m.update(ctx, func(s *State) error {
		if s.Throttle = (Throttle{}); rate > 0 {
			s.Throttle = Throttle{rate, s.record.Now}
		}
		return nil
	})
	return err
}

// Throttles reports whether the throttle applies to this node's replica of p. A partition whose
// producers wait for the new replica is exempt.
func (m *Member) Throttles(t control.Topic, p control.Partition) bool {
	self := m.o.Node
	return in(p.Placement.Target)(self) && !in(p.Placement.Original)(self) && !in(p.InSync)(self) &&
		enoughInSync(p, m.minInSync(t))
}

// tendPlacement is the controller's task that spreads object-first partitions over new nodes, and
// ends a throttle that is no longer needed.
func (m *Member) tendPlacement(ctx context.Context) error {
	s, v := m.State(), m.View()
	if !m.IsController() || v == nil || v.latest.rev < s.record.Rev {
		return nil
	}
	due := func(id tiers.NodeID) bool {
		n := s.Node(id)
		return n.Newcomer && s.eligible(id) && s.record.Now.Sub(n.Since) >= m.o.BalanceDelay
	}
	newcomers := only(s.rotation(0), due)
	if len(newcomers) > 0 && m.o.BalanceDelay > 0 {
		moves := s.planSpread(v.latest.topics, newcomers)
		if m.checkMoves(ctx, moves) != nil { // they get their share after the recovery
			moves, newcomers = nil, nil
		}
		if err := m.Start(ctx, moves); err != nil {
			return err
		}
		if len(moves) > 0 {
			m.o.Log.Info("spreading object-first partitions over new nodes",
				"nodes", newcomers, "partitions", len(moves))
		}
	}
	unused := s.Throttle.Rate > 0 && s.record.Now.Sub(s.Throttle.Set) > throttleGrace &&
		s.Summarize(v.Topics).Reassigning == 0
	if len(newcomers) == 0 && !unused {
		return nil
	}
	_, err := m.update(ctx, func(next *State) error {
		for i, n := range next.Nodes {
			next.Nodes[i].Newcomer = n.Newcomer && !in(newcomers)(n.ID)
		}
		if unused && next.Throttle.Set.Equal(s.Throttle.Set) {
			next.Throttle = Throttle{}
		}
		return nil
	})
	return err
}
