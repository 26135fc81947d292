package cluster

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// isrChange is a leader's request to change the in-sync replicas of a partition.
type isrChange struct {
	fence   partition.Fence
	members []partition.Member
	intact  nodeIDs // the followers that the leader knows to have every committed record
	err     error
	done    chan struct{}
}

// Store returns the control database as the node's components should use it. Its Nodes reflects the
// leases, and its SetInSync groups concurrent calls.
func (m *Member) Store() control.Store {
	return memberStore{control.Forwarder{Store: m.o.Store}, m}
}

type memberStore struct {
	control.Forwarder
	m *Member
}

func (s memberStore) Nodes(context.Context) ([]control.NodeInfo, error) {
	return s.m.State().Infos(), nil
}

func (s memberStore) SetInSync(ctx context.Context, f partition.Fence, members []partition.Member) error {
	return s.m.SetElectable(ctx, f, members, nil)
}

// SetElectable implements partition.Deps.SetElectable.
func (m *Member) SetElectable(
	ctx context.Context, f partition.Fence, members []partition.Member, intact nodeIDs,
) error {
	f.NodeEpoch = cmp.Or(f.NodeEpoch, m.session.Epoch)
	c := &isrChange{fence: f, members: members, intact: intact, done: make(chan struct{})}
	for queue := m.isr; ; queue = nil {
		select {
		case queue <- c:
		case <-c.done:
			return c.err
		case <-ctx.Done():
			return tiers.E(tiers.TimedOut, opSetInSync, f.Partition.String(), "%w", context.Cause(ctx))
		case <-m.life.Done():
			return context.Cause(m.life)
		}
	}
}

const opSetInSync = "change in-sync replicas"

// isrLinger is how long a change waits for others. Every change stores a whole topic, and a node
// that returns catches up on many partitions at once.
const isrLinger = 20 * time.Millisecond

func (m *Member) isrLoop() {
	var group []*isrChange
	for due := (<-chan time.Time)(nil); ; {
		select {
		case c := <-m.isr:
			if group = append(group, c); due == nil {
				due = time.After(isrLinger)
			}
		case <-due:
			m.storeISRs(group)
			group, due = nil, nil
		case <-m.life.Done():
			return
		}
	}
}

func (m *Member) storeISRs(group []*isrChange) {
	byTopic := map[tiers.TopicID][]*isrChange{}
	for _, c := range group {
		byTopic[c.fence.Partition.Topic] = append(byTopic[c.fence.Partition.Topic], c)
		c.err = control.CheckFence(opSetInSync, c.fence, control.Partition{}, false, 0)
	}
	_, err := m.edit(m.life, slices.Collect(maps.Keys(byTopic)), func(s *State, topics []control.Topic) error {
		for i, t := range topics {
			rules := m.policyOf(s, t)
			for _, c := range byTopic[t.ID] {
				c.err = s.setInSync(&topics[i], c, rules)
			}
		}
		return nil
	})
	for _, c := range group {
		c.err = cmp.Or(err, c.err)
		close(c.done)
	}
}

// setInSync applies a leader's request. Only replicas that join must have proved their progress in
// their current session, because the restart of an in-sync replica ends the leader epoch.
func (s *State) setInSync(t *control.Topic, c *isrChange, rules policy) error {
	f, members := c.fence, slices.Clone(c.members)
	session := func(id tiers.NodeID) int64 { return cmp.Or(s.Node(id), &Node{}).Epoch }
	p := t.Partitions[f.Partition.Index]
	if err := control.CheckFence(opSetInSync, f, p, true, session(p.Leader)); err != nil {
		return err
	}
	for i, member := range members {
		if in(p.InSync)(member.Node) {
			members[i].Epoch = session(member.Node)
		}
	}
	if _, err := t.SetInSync(f, members, session); err != nil {
		return err
	}
	kept := func(id tiers.NodeID) bool { return in(c.intact)(id) && s.keptRecords(id, rules) }
	next := rules.withEligible(t.Partitions[p.Index], only(electable(p), kept))
	if slices.Equal(next.Placement.Eligible, p.Placement.Eligible) {
		return nil
	}
	next.Epoch++
	t.Partitions[p.Index] = next
	return tiers.E(tiers.FencedLeaderEpoch, opSetInSync, f.Partition.String(),
		"the change took effect in leader epoch %d, which has other eligible replicas", next.Epoch)
}
