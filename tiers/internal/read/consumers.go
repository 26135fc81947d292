package read

import "github.com/strandline-io/strandline/tiers"

// Consumers tracks polling consumers and their positions in memory; committed offsets are in the
// control database. Consumers with polls in flight are pinned, and the others are evicted in LRU
// order.
type Consumers struct {
	Limit  int
	turn   uint64
	byName map[string]consumer
}

type consumer struct {
	inFlight int          // number of polls in flight
	last     tiers.Offset // last delivered offset, or NoOffset
	turn     uint64       // sequence number of the last poll, for LRU order
}

// Reserve pins the named consumer for a poll. It returns false if all entries are pinned.
func (cs *Consumers) Reserve(name string) bool {
	c, known := cs.byName[name]
	if !known {
		if cs.Len() >= cs.Limit && !cs.evictIdle() {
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
func (cs *Consumers) evictIdle() bool {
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

// Release releases a reservation and removes a consumer that never received records.
func (cs *Consumers) Release(name string) {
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

// RecordDelivered records the last offset delivered to a consumer. It never lowers the offset.
func (cs *Consumers) RecordDelivered(name string, last tiers.Offset) {
	if c, known := cs.byName[name]; known {
		c.last = max(c.last, last)
		cs.byName[name] = c
	}
}

// Len returns the number of tracked consumers.
func (cs *Consumers) Len() int { return len(cs.byName) }

// Last returns the last offset delivered to a consumer, or NoOffset.
func (cs *Consumers) Last(name string) tiers.Offset {
	if c, known := cs.byName[name]; known {
		return c.last
	}
	return tiers.NoOffset
}

// ClearLast clears a consumer's last delivered offset, and removes the consumer if it is idle.
func (cs *Consumers) ClearLast(name string) {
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
