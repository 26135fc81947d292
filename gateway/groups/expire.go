package groups

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/groups/classic"
)

// grace delays offset expiration after startup, because clients could not commit during the
// downtime.
const grace = 24 * time.Hour

// expireLoop periodically deletes offsets unused for Limits.KeepOffsets.
func (c *Coordinator) expireLoop() {
	keep := c.o.Limits.KeepOffsets
	if keep == 0 {
		return
	}
	timer := time.NewTimer(min(keep, grace))
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-c.life.Done():
			return
		}
		if err := c.expire(c.life, keep); err != nil && c.life.Err() == nil {
			c.o.Log.Warn("failed to expire committed offsets; the next check retries", "retry_in", c.o.Limits.CheckEvery, "err", err)
		}
		timer.Reset(c.o.Limits.CheckEvery)
	}
}

// expire checks the offsets of every group, with or without members.
func (c *Coordinator) expire(ctx context.Context, keep time.Duration) error {
	ids := map[string]bool{}
	simple, err := c.o.Store.Groups(ctx)
	if err != nil {
		return err
	}
	for _, id := range simple {
		ids[id] = true
	}
	rows, err := c.o.Store.MemberGroups(ctx)
	if err != nil {
		return err
	}
	for _, g := range rows {
		ids[g.ID] = true
	}
	for _, id := range slices.Sorted(maps.Keys(ids)) {
		if err := c.o.Node.Fenced(); err != nil {
			return err
		}
		if c.holds(id) != nil {
			continue
		}
		if err := c.expireGroup(ctx, id, keep); err != nil {
			return err
		}
	}
	return nil
}

// expireGroup deletes a group's expired offsets, and the group itself once none remain. Offsets
// that are committed concurrently are kept.
func (c *Coordinator) expireGroup(ctx context.Context, id string, keep time.Duration) error {
	offsets, err := c.o.Store.Offsets(ctx, id)
	if err != nil {
		return err
	}
	o, err := c.enterAny(id)
	if err != nil {
		return err
	}
	defer c.leave(o)
	var due []control.OffsetCommit
	inUse := false
	e := c.event(func(s *state, now time.Time, call classic.Call) []classic.Answer {
		inUse = !s.group.AtRest()
		now = c.o.Clock.Earlier(now)
		old := now.Add(-keep) // equally old offsets of one topic expire together
		expired := once(func(topic string) bool { return s.group.Expired(now, keep, topic, old) })
		for _, m := range offsets {
			if m.At.After(old) {
				continue
			}
			if t, ok := c.o.Node.TopicByID(m.Partition.Topic); ok && expired(t.Name) {
				due = append(due, m)
			}
		}
		return []classic.Answer{{Call: call}}
	})
	if err := o.send(ctx, e); err != nil || len(due) == 0 && (inUse || len(offsets) > 0) {
		return err
	}
	defer c.offsetsChanged(id)
	if err := c.checkResult(o.term, c.o.Store.ExpireOffsets(ctx, o.term.session, id, due)); err != nil {
		return err
	}
	if len(due) > 0 {
		c.metrics.expired.Add(float64(len(due)))
		c.o.Log.Info("expired unused committed offsets", "group", id, "offsets", len(due), "retention", keep)
	}
	return nil
}
