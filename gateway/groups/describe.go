package groups

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/groups/classic"
	"github.com/strandline-io/strandline/tiers"
)

// Listed describes a group in a listing.
type Listed struct {
	ID string
	Summary
}

// empty is the state of a group without members.
const empty = "Empty"

// List returns all groups that this node coordinates, sorted by ID. It includes empty groups and
// groups that only have offsets.
func (c *Coordinator) List(ctx context.Context) ([]Listed, error) {
	if err := c.o.Node.Fenced(); err != nil {
		return nil, err
	}
	all := map[string]Summary{}
	simple, err := c.o.Store.Groups(ctx)
	if err != nil {
		return nil, err
	}
	for _, id := range simple {
		all[id] = newSummary(empty, 0, "", 0)
	}
	rows, err := c.o.Store.MemberGroups(ctx)
	if err != nil {
		return nil, err
	}
	for _, g := range rows {
		all[g.ID] = newSummary(empty, g.Generation, g.ProtocolType, 0)
	}
	for id, s := range c.inUse() {
		if _, known := all[id]; known || s.State != empty {
			all[id] = s
		}
	}
	out := make([]Listed, 0, len(all))
	for _, id := range slices.Sorted(maps.Keys(all)) {
		if c.holds(id) != nil {
			continue
		}
		out = append(out, Listed{id, all[id]})
	}
	return out, nil
}

// inUse returns the groups that have an owner.
func (c *Coordinator) inUse() map[string]Summary {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := make(map[string]Summary, len(c.owners))
	for id, o := range c.owners {
		if s := o.shown.Load(); s != nil {
			out[id] = *s
		}
	}
	return out
}

// Describe describes a group of the classic protocol. It fails with GroupNotFound if the group has
// neither members nor offsets, or uses the KIP-848 protocol (see DescribeConsumer).
func (c *Coordinator) Describe(ctx context.Context, group string) (d classic.Description, err error) {
	err = c.query(ctx, group, func(m machine, _ time.Time) error {
		g, _ := classicOf(m)
		if summaryOf(m).Type != TypeClassic {
			return tiers.E(tiers.GroupNotFound, "describe", "group "+group, "the group does not use the classic protocol")
		}
		d = g.Describe()
		return nil
	})
	if err == nil && d.State == classic.Empty {
		err = c.exists(ctx, "describe", group)
	}
	return d, err
}

// exists returns nil if a group without members is stored. It does not query the group's owner,
// which may be waiting for the caller.
func (c *Coordinator) exists(ctx context.Context, op, group string) error {
	row, err := c.o.Store.Group(ctx, group)
	if err != nil || row.Generation > 0 {
		return err
	}
	offsets, err := c.o.Store.Offsets(ctx, group)
	if err == nil && len(offsets) == 0 {
		err = tiers.E(tiers.GroupNotFound, op, "group "+group, "the group has neither members nor offsets")
	}
	return err
}

// Delete deletes an empty group and its offsets.
func (c *Coordinator) Delete(ctx context.Context, group string) error {
	o, err := c.enterAny(group)
	if err != nil {
		return err
	}
	defer c.leave(o)
	return o.send(ctx, c.event(func(s *state, _ time.Time, call classic.Call) []classic.Answer {
		return []classic.Answer{{Call: call, Err: o.deleteGroup(s)}}
	}))
}

// CheckDelete returns the error with which Delete would refuse, and changes nothing.
func (c *Coordinator) CheckDelete(ctx context.Context, group string) error {
	_, done, err := c.permit(ctx, group, func(g machine, _ time.Time) error { return checkDeletable(group, g) })
	if err != nil {
		return err
	}
	defer done()
	return c.exists(ctx, opDeleteGroup, group)
}

const opDeleteGroup = "delete group"

func checkDeletable(id string, g machine) error {
	if n := g.Size(); n > 0 {
		return tiers.E(tiers.GroupNotEmpty, opDeleteGroup, "group "+id, "the group has members (%d): stop them first", n)
	}
	return nil
}

// deleteGroup deletes the group after accepted commits are stored, so that they are deleted too.
func (o *owner) deleteGroup(s *state) error {
	if err := checkDeletable(o.id, s.group); err != nil {
		return err
	}
	o.changes.Wait()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(o.c.life), saveTimeout)
	defer cancel()
	defer o.c.offsetsChanged(o.id)
	found, err := o.c.o.Store.DeleteGroup(ctx, o.term.session, o.id)
	switch err = o.c.checkResult(o.term, err); {
	case err != nil:
		return err
	case !found:
		return tiers.E(tiers.GroupNotFound, opDeleteGroup, "group "+o.id, "the group has neither members nor offsets")
	}
	s.group = classic.New(o.id, o.c.o.Limits.classic())
	return nil
}
