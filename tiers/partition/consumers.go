package partition

import (
	"context"

	"github.com/strandline-io/strandline/tiers"
)

// consumers tracks polling consumers and their positions in memory; committed offsets are in the
// control plane. Consumers with polls in flight are pinned, and the others are evicted in LRU
// order.
type consumers struct {
	most   int
	turn   uint64
	byName map[string]consumer
}

type consumer struct {
	inFlight int          // number of polls in flight
	last     tiers.Offset // last delivered offset, or NoOffset
	turn     uint64       // sequence number of the last poll, for LRU order
}

// reserve pins the named consumer for a poll. It returns false if all entries are pinned.
func (cs *consumers) reserve(name string) bool {
	c, known := cs.byName[name]
	if !known {
		if len(cs.byName) >= cs.most && !cs.evictIdle() {
			return false
		}
		c.last = tiers.NoOffset
	}
	if cs.byName == nil {
		cs.byName = map[string]consumer{}
	}
	cs.turn++
	c.inFlight, c.turn = c.inFlight+1, cs.turn
	cs.byName[name] = c
	return true
}

// evictIdle removes the least recently used idle consumer.
func (cs *consumers) evictIdle() bool {
	oldest, found := "", false
	for name, c := range cs.byName {
		if c.inFlight == 0 && (!found || c.turn < cs.byName[oldest].turn) {
			oldest, found = name, true
		}
	}
	if found {
		delete(cs.byName, oldest)
	}
	return found
}

// release releases a reservation and removes a consumer that never received records.
func (cs *consumers) release(name string) {
	c, known := cs.byName[name]
	if !known {
		return // a poll without a name
	}
	c.inFlight--
	if c.inFlight == 0 && c.last == tiers.NoOffset {
		delete(cs.byName, name)
		return
	}
	cs.byName[name] = c
}

// recordDelivered records the last offset delivered to a consumer. It never lowers the offset.
func (cs *consumers) recordDelivered(name string, last tiers.Offset) {
	if c, known := cs.byName[name]; known {
		c.last = max(c.last, last)
		cs.byName[name] = c
	}
}

// clearLast clears a consumer's last delivered offset, and removes the consumer if it is idle.
func (cs *consumers) clearLast(name string) {
	c, known := cs.byName[name]
	switch {
	case !known:
	case c.inFlight == 0:
		delete(cs.byName, name)
	default:
		c.last = tiers.NoOffset
		cs.byName[name] = c
	}
}

// LastPolled returns the last offset delivered to a group since the partition opened, committed
// or not, or NoOffset.
func (o *Owner) LastPolled(ctx context.Context, group string) (last tiers.Offset, err error) {
	err = o.do(ctx, "look up a consumer", func(s *state) {
		last = tiers.NoOffset
		if c, known := s.poller.known.byName[group]; known {
			last = c.last
		}
	})
	if err != nil {
		return tiers.NoOffset, err
	}
	return last, nil
}

// ForgetPolled clears a group's last polled offset.
func (o *Owner) ForgetPolled(ctx context.Context, group string) error {
	return o.do(ctx, "delete consumer state", func(s *state) {
		s.poller.known.clearLast(group)
	})
}
