package groups

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/groups/classic"
	"github.com/strandline-io/strandline/tiers"
)

// Join adds a member to a group's next generation. It blocks until the join phase completes, at
// most for the rebalance timeout.
func (c *Coordinator) Join(ctx context.Context, group string, j classic.Join) (classic.Joined, error) {
	if l := c.o.Limits; j.Session < l.MinSession || j.Session > l.MaxSession {
		return classic.Joined{}, tiers.E(tiers.InvalidSessionTimeout, "join", "group "+group,
			"session timeout %v is outside the range %v to %v (groups.min_session_timeout, groups.max_session_timeout)", j.Session, l.MinSession, l.MaxSession)
	}
	switch n := len(j.ProtocolType); {
	case n > control.MaxGroupID: // the group could no longer be saved
		return classic.Joined{}, tiers.E(tiers.InvalidRequest, "join", "group "+group, "the protocol type must be at most %d bytes, got %d", control.MaxGroupID, n)
	case j.ProtocolType == newerProtocol: // the group would be mistaken for a KIP-848 group
		return classic.Joined{}, tiers.E(tiers.InvalidRequest, "join", "group "+group, "protocol type %s is reserved: choose another name", newerProtocol)
	}
	a, err := c.await(ctx, group, func(s *state, now time.Time, call classic.Call) []classic.Answer {
		g, ok := c.classicFor(group, s.group, now, j)
		if !ok {
			return []classic.Answer{{Call: call, Err: tiers.E(tiers.InconsistentProtocol, "join", "group "+group, "the group's members use group.protocol=consumer: use the same protocol, or stop those consumers first")}}
		}
		j.Full = c.full(g.Has(j.Identity))
		responses := g.Join(now, call, j)
		if g.Size() > 0 {
			s.group = g
		}
		return responses
	})
	return a.Join, err
}

// Sync returns a member's assignment once the leader has sent it.
func (c *Coordinator) Sync(ctx context.Context, group string, s classic.Sync) (classic.Synced, error) {
	s.HistoryOf = c.historyOf
	a, err := c.await(ctx, group, func(st *state, now time.Time, call classic.Call) []classic.Answer {
		g, _ := classicOf(st.group)
		s.Full = c.full(true)
		responses := g.Sync(now, call, s)
		s.Assignments = nil // only the leader's assignments are used
		return responses
	})
	return a.Sync, err
}

// Heartbeat keeps a member's session alive, or returns the reason why the member must rejoin.
func (c *Coordinator) Heartbeat(ctx context.Context, group string, who classic.Identity, generation int32) error {
	o, err := c.enterMember(group)
	if err != nil {
		return err
	}
	defer c.leave(o)
	return o.send(ctx, c.event(func(s *state, now time.Time, call classic.Call) []classic.Answer {
		g, _ := classicOf(s.group)
		return []classic.Answer{{Call: call, Err: g.Heartbeat(now, who, generation)}}
	}))
}

// Leave removes members from a group. It returns one result per member, in order, or an error for
// the whole request.
func (c *Coordinator) Leave(ctx context.Context, group string, who []classic.Identity) (errs []error, err error) {
	if most := c.o.Limits.MaxSize; len(who) > most {
		return nil, tiers.E(tiers.InvalidRequest, "leave", "group "+group, "cannot remove %d members in one request: the limit is %d", len(who), most)
	}
	o, err := c.enter(group)
	if err != nil {
		return nil, err
	}
	defer c.leave(o)
	e := c.event(func(s *state, now time.Time, call classic.Call) []classic.Answer {
		g, _ := classicOf(s.group)
		var responses []classic.Answer
		errs, responses = g.Leave(now, who)
		return append(responses, classic.Answer{Call: call})
	})
	err = o.send(ctx, e) // the event sets errs
	return errs, err
}

// event wraps a function in an event.
func (c *Coordinator) event(do func(s *state, now time.Time, call classic.Call) []classic.Answer) event {
	call := classic.Call(c.calls.Add(1))
	return event{
		call: call, done: make(chan classic.Answer, 1),
		do: func(s *state, now time.Time) []classic.Answer { return do(s, now, call) },
	}
}

// await submits an event to a group and waits for the response. It notifies the group if ctx ends
// first.
func (c *Coordinator) await(
	ctx context.Context, group string, do func(*state, time.Time, classic.Call) []classic.Answer,
) (classic.Answer, error) {
	o, err := c.enter(group)
	if err != nil {
		return classic.Answer{}, err
	}
	defer c.leave(o)
	e := c.event(do)
	if err := o.post(ctx, e); err != nil {
		return classic.Answer{}, err
	}
	select {
	case a := <-e.done:
		return a, a.Err
	case <-ctx.Done():
	}
	gone := c.event(func(s *state, now time.Time, call classic.Call) []classic.Answer {
		g, _ := classicOf(s.group)
		return append(g.HungUp(now, e.call), classic.Answer{Call: call})
	})
	if err := o.send(context.WithoutCancel(ctx), gone); err != nil {
		return classic.Answer{}, err
	}
	a := <-e.done
	return a, a.Err
}

// query runs f on the group's loop and returns its result.
func (c *Coordinator) query(ctx context.Context, group string, do func(machine, time.Time) error) error {
	o, err := c.enter(group)
	if err != nil {
		return err
	}
	defer c.leave(o)
	return o.send(ctx, c.event(func(s *state, now time.Time, call classic.Call) []classic.Answer {
		return []classic.Answer{{Call: call, Err: do(s.group, now)}}
	}))
}

// permit checks whether a group's offsets may be changed, and returns the term in which to change
// them. If so, no new generation starts until done is called.
func (c *Coordinator) permit(ctx context.Context, group string, may func(machine, time.Time) error) (t *term, done func(), err error) {
	o, err := c.enterAny(group)
	if err != nil {
		return nil, nil, err
	}
	err = o.send(ctx, c.event(func(s *state, now time.Time, call classic.Call) []classic.Answer {
		err := may(s.group, now)
		if err == nil {
			o.changes.Add(1)
			s.used = now
		}
		return []classic.Answer{{Call: call, Err: err}}
	}))
	if err != nil {
		c.leave(o)
		return nil, nil, err
	}
	return o.term, func() {
		o.changes.Done()
		c.leave(o)
	}, nil
}

// post submits an event to the loop, which responds to every event that it accepts.
func (o *owner) post(ctx context.Context, e event) error {
	to := o.mail
	if e.then != nil {
		to = o.beats
	}
	select {
	case to <- e:
		return nil
	case <-o.term.life.Done():
		return errGone(o.id)
	case <-ctx.Done():
		return tiers.E(tiers.TimedOut, "wait for the coordinator of", "group "+o.id, "%w", context.Cause(ctx))
	}
}

// send submits an event that gets an immediate response, and waits for it.
func (o *owner) send(ctx context.Context, e event) error {
	if err := o.post(ctx, e); err != nil {
		return err
	}
	return (<-e.done).Err
}

// historyOf returns a partition's current history.
func (c *Coordinator) historyOf(p tiers.TopicPartition) classic.History {
	t, ok := c.o.Node.Topic(p.Topic)
	if !ok || p.Partition < 0 || int(p.Partition) >= len(t.Partitions) {
		return classic.History{}
	}
	return classic.History{Topic: t.ID, Gen: t.Partitions[p.Partition].Gen}
}
