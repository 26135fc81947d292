package groups

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// Assigner decides which node should hold each coordinator slot.
type Assigner interface {
	Coordinator(slot int) (node tiers.NodeID, ok bool)
}

// announcer is an Assigner that signals its changes, so that slots move before the next periodic check.
type announcer interface {
	// Changed returns a channel that is closed when the assignment or the holders may have changed.
	Changed() <-chan struct{}
}

// term is the period in which this node coordinates a slot. Its writes carry the slot epoch and
// are rejected once another node takes over.
type term struct {
	slot    int
	session control.Session // with the slot's epoch
	life    context.Context // bounds the owners of the slot's groups
	end     context.CancelFunc
}

func (c *Coordinator) newTerm(slot int, epoch int64) *term {
	t := &term{slot: slot, session: c.o.Session}
	t.session.SlotEpoch = epoch
	t.life, t.end = context.WithCancel(c.life)
	return t
}

// refreshSlots takes the slots of offline nodes, or all slots on a standalone node, and releases those
// that others hold. Groups with members are loaded immediately so that sessions expire. Retry it
// on error.
func (c *Coordinator) refreshSlots(ctx context.Context) error {
	now, err := c.o.Store.Slots(ctx)
	if err != nil {
		return err
	}
	free, err := c.free(ctx, now)
	if err != nil {
		return err
	}
	var known []control.Group
	if len(free) > 0 {
		if now, err = c.o.Store.TakeSlots(ctx, c.o.Session, free); err != nil {
			return err
		}
		if known, err = c.o.Store.MemberGroups(ctx); err != nil {
			return err // a taken slot counts as free until it has a term
		}
	}
	begun := c.adopt(now)
	for _, g := range known {
		if g.Size == 0 || !begun[control.SlotOf(g.ID)] {
			continue
		}
		o, err := c.enter(g.ID)
		if err != nil {
			return err
		}
		c.leave(o)
	}
	return nil
}

// free returns the slots that this node should take, with their epochs.
func (c *Coordinator) free(ctx context.Context, now control.Slots) (map[int]int64, error) {
	self := c.o.Session.Node
	c.mu.Lock()
	terms := c.terms
	c.mu.Unlock()
	free, others := map[int]int64{}, false
	for i, s := range now {
		switch t := terms[i]; {
		case t != nil && t.session.SlotEpoch == s.Epoch:
		case c.o.Assigner != nil:
			if id, ok := c.o.Assigner.Coordinator(i); ok && id == self || s.Epoch > 0 && s.Holder == self {
				free[i] = s.Epoch
			}
		case s.Epoch == 0 || s.Holder == self || c.o.WatchEvery == 0:
			free[i] = s.Epoch
		default:
			others = true
		}
	}
	if !others {
		return free, nil
	}
	nodes, err := c.o.Store.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	for i, s := range now {
		if s.Holder != self && slices.ContainsFunc(nodes, func(n control.NodeInfo) bool { return n.ID == s.Holder && n.Away() }) {
			free[i] = s.Epoch
		}
	}
	return free, nil
}

// adopt starts and ends terms to match the control database, and returns the slots of the new terms.
// This node took each of its slots in the current session.
func (c *Coordinator) adopt(now control.Slots) (begun map[int]bool) {
	begun = map[int]bool{}
	c.mu.Lock()
	defer c.mu.Unlock()
	defer c.adopted.Broadcast()
	c.slots = now
	for i, s := range now {
		mine := s.Epoch > 0 && s.Holder == c.o.Session.Node
		if t := c.terms[i]; t != nil && (!mine || t.session.SlotEpoch != s.Epoch) {
			c.quit(t)
		}
		if mine && c.terms[i] == nil {
			c.terms[i], begun[i] = c.newTerm(i, s.Epoch), true
		}
	}
	return begun
}

// quit ends a term with its owners. The caller holds mu.
func (c *Coordinator) quit(t *term) {
	t.end()
	c.terms[t.slot] = nil
	maps.DeleteFunc(c.owners, func(_ string, o *owner) bool { return o.term == t })
}

// checkResult checks the result of a mutation and ends the term if another node holds the slot. A
// successful mutation is not acknowledged if the node was fenced meanwhile.
func (c *Coordinator) checkResult(t *term, err error) error {
	if err == nil {
		return c.o.Node.Fenced()
	}
	if tiers.KindOf(err) != tiers.NotCoordinator {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.terms[t.slot] == t {
		c.slots[t.slot] = control.Slot{} // the next refresh finds the new holder
		c.quit(t)
	}
	return err
}

// Holder returns the node that coordinates a group. ok is false if it is currently unknown.
func (c *Coordinator) Holder(group string) (node tiers.NodeID, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.slots[control.SlotOf(group)]
	return s.Holder, s.Epoch > 0
}

// holds returns nil if this node coordinates a group.
func (c *Coordinator) holds(group string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, err := c.termOf(group)
	return err
}

// termOf returns the term in which a group is coordinated here. The caller holds mu.
func (c *Coordinator) termOf(group string) (*term, error) {
	if c.closed {
		return nil, errGone(group)
	}
	t := c.terms[control.SlotOf(group)]
	if t == nil {
		return nil, errGone(group)
	}
	return t, nil
}

func errGone(group string) error {
	return tiers.E(tiers.NotCoordinator, "find group", "group "+group, "this node is stopping or does not coordinate the group: rediscover the coordinator")
}

// moving reports whether a slot whose holder is selected by from is assigned to another node.
func (c *Coordinator) moving(from func(tiers.NodeID) bool) bool {
	if c.o.Assigner == nil {
		return false
	}
	c.mu.Lock()
	slots := c.slots
	c.mu.Unlock()
	for i, s := range slots {
		if id, ok := c.o.Assigner.Coordinator(i); ok && id != s.Holder && (s.Epoch == 0 || from(s.Holder)) {
			return true
		}
	}
	return false
}

// AwaitHandover waits until other nodes have taken this node's slots that are assigned to them. A
// stopping node serves until then, because some clients give up their partitions if they are directed
// to a coordinator that refuses connections.
func (c *Coordinator) AwaitHandover(ctx context.Context) error {
	for {
		adopted := c.adopted.Next()
		if !c.moving(func(holder tiers.NodeID) bool { return holder == c.o.Session.Node }) {
			return nil
		}
		select {
		case <-adopted:
		case <-ctx.Done():
			return tiers.E(tiers.TimedOut, "hand over the coordinator slots", "", "%w", context.Cause(ctx))
		}
	}
}

// watch checks for slots that have moved between nodes: periodically, and after every announcement
// while one is due to move.
func (c *Coordinator) watch() {
	tick := time.NewTicker(c.o.WatchEvery)
	defer tick.Stop()
	announced := func() <-chan struct{} { return nil }
	if a, ok := c.o.Assigner.(announcer); ok {
		announced = a.Changed
	}
	for failing, changed := false, announced(); ; {
		select {
		case <-tick.C:
		case <-changed:
			if changed = announced(); failing || !c.moving(func(tiers.NodeID) bool { return true }) {
				continue
			}
		case <-c.life.Done():
			return
		}
		err := c.refreshSlots(c.life)
		if err != nil && !failing && c.life.Err() == nil {
			c.o.Log.Warn("reading the assignment of group coordinators to nodes failed and will be retried", "err", err)
		}
		failing = err != nil
	}
}
