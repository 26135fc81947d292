package broker

import (
	"context"
	"sync"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// install replaces the catalog with these topics. It opens new replicas, applies changed settings
// and removes deleted topics. purging means that the outcome of a purge is undecided. The caller
// holds the token. gained means that a partition has moved to this node.
func (h *host) install(topics []control.Topic, purging bool) (gained bool) {
	old := h.catalog.Load()
	entries := make([]*entry, len(topics))
	var fresh []*slot
	for i, t := range topics {
		before := old.byID[t.ID]
		if before.shows(t) {
			entries[i] = before
			continue
		}
		e := &entry{topic: t, usesSeal: t.UsesSeal(), purging: purging}
		config := sync.OnceValue(func() partition.Config { return h.effective(t) })
		for _, p := range t.Partitions {
			var was *slot
			if before != nil && int(p.Index) < len(before.slots) {
				was = before.slots[p.Index]
			}
			if was.serves(p, purging) {
				e.slots = append(e.slots, was)
				continue
			}
			s := h.newSlot(t, p, config()) // only when needed, because a slot holds a context
			if s.onDisk.Store(h.has(s.identity) || was == nil && h.found[s.identity.ID]); was != nil && was.onDisk.Load() {
				s.before = was
				s.onDisk.Store(true)
			}
			gained = gained || was != nil && !h.has(was.identity) && h.has(s.identity)
			s.newStart = was != nil && p.LogStart > was.logStart()
			s.epochUsed.Store(was == nil && h.usedBeforeStart(s))
			was.supersede(s)
			s.bridge(was)
			e.slots = append(e.slots, s)
			fresh = append(fresh, s)
		}
		entries[i] = e
	}
	next := newCatalog(entries)
	gone := h.dropped(old, next)
	h.catalog.Store(next)
	h.installed = true
	for _, s := range fresh {
		if s.onDisk.Load() {
			h.begin(s, nil, nil)
		}
	}
	h.reconfigure(old, next)
	wake(h.switches)
	h.ownersChanged.Broadcast()
	if h.o.Cluster != nil && len(fresh) > 0 {
		wake(h.deletions) // the controller may have no replica of a purged partition
	}
	for _, e := range gone {
		h.retire(e)
	}
	return gained
}

// shows reports whether e, which may be nil, needs no update for t. It takes constant time: a changed
// topic has a new slice of partitions.
func (e *entry) shows(t control.Topic) bool {
	return e != nil && !e.purging && e.topic.Rev == t.Rev && len(t.Partitions) > 0 && &e.topic.Partitions[0] == &t.Partitions[0]
}

// reconfigure applies changed topic settings to the partitions, even if the client has
// disconnected.
func (h *host) reconfigure(old, next *Catalog) {
	for _, e := range next.entries {
		before := old.byID[e.topic.ID]
		if before == nil || before.topic.Rev == e.topic.Rev {
			continue
		}
		h.configure(e)
	}
}

func (h *host) configure(e *entry) {
	config := h.effective(e.topic)
	for _, s := range e.slots {
		if err := s.configure(h.life, config); err != nil {
			h.o.Log.Error("failed to apply settings to a partition", "partition", s.identity.Name.String(), "err", err)
		}
	}
}

// dropped returns the entries of topics that are in old but not in next. They are marked as
// retiring before they leave the catalog, so that their objects never appear deletable too early.
func (h *host) dropped(old, next *Catalog) []*entry {
	var gone []*entry
	for id, e := range old.byID {
		if _, stays := next.byID[id]; !stays {
			h.retiring.begin(id)
			gone = append(gone, e)
		}
	}
	return gone
}

// inherit takes over from the slot that s replaces. If only the leader epoch changed, s continues
// the open log, and the result is true. Otherwise the old owner is closed.
func (h *host) inherit(s *slot) bool {
	s.mu.Lock()
	was, config := s.before, s.config
	s.mu.Unlock()
	if was == nil {
		return false
	}
	defer wake(h.deletions)
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.before = nil
	}()
	ctx, cancel := context.WithTimeout(h.life, closeBroken)
	defer cancel()
	old := was.retire()
	if old != nil && was.identity.Gen == s.identity.Gen && h.has(s.identity) {
		next, err := old.Succeed(ctx, s.identity, config, h.deps(s.identity))
		if err == nil {
			h.serve(ctx, s, next, config)
			return true
		}
		if h.life.Err() == nil { // a shutdown cancels the handoff
			h.o.Log.Warn("failed to move the open partition to a new leader epoch; reopening the partition", "partition", s.identity.Name.String(), "leader_epoch", s.identity.Epoch, "err", err)
		}
	}
	if err := was.close(ctx); err != nil {
		h.o.Log.Debug("failed to close the partition before reopening it in a new leader epoch", "partition", s.identity.Name.String(), "err", err)
	}
	if was.identity.Gen == s.identity.Gen && h.has(s.identity) {
		s.remember(was, h.o.Now())
	}
	return false
}

// remember copies the offsets that a closed slot has reached and its log start, to verify the
// reopened log. It also continues the backoff, since a failed leader reopens in a new slot.
func (s *slot) remember(was *slot, now time.Time) {
	was.mu.Lock()
	acked, started, closedAt, relapse := was.acked, was.started, was.closedAt, was.relapse
	durable := was.durable
	was.mu.Unlock()
	if o := was.state.Load().leaving; o != nil {
		v := o.View()
		acked, started, closedAt = max(acked, v.HighWatermark), max(started, v.LogStart), now
		durable = v.DurableEnd
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.acked, s.started, s.closedAt, s.relapse = acked, started, closedAt, relapse
	s.durable = durable
	s.epochUsed.Store(was.epochUsed.Load() && was.identity.Epoch == s.identity.Epoch) // as after a failed purge
}

// retire stops the attempts to open the slot's partition. It returns the current owner, or nil if
// there is none to take over.
func (s *slot) retire() *partition.Owner {
	s.giveUp()
	if o := s.state.Load().owner; o != nil && !failed(o) {
		return o
	}
	return nil
}

// bridge keeps the owner of was visible until s has taken over its log during a switch. That owner
// holds appends and passes them on, so producers need not retry.
func (s *slot) bridge(was *slot) {
	if was == nil || was.identity.Gen != s.identity.Gen || !s.identity.Leads() || !was.identity.Seal.Switching() && !s.identity.Seal.Switching() {
		return
	}
	s.state.Store(&slotState{err: s.state.Load().err, previous: was.state.Load().owner})
}

// serves reports whether s, which may be nil, stays the slot of p. A slot that was fenced for a
// purge stays closed while the outcome of the purge is undecided.
func (s *slot) serves(p control.Partition, undecided bool) bool {
	if s == nil || s.identity.Gen != p.Gen {
		return false
	}
	if s.purged.Load() != nil {
		return undecided
	}
	return s.identity.Epoch == p.Epoch && s.identity.Seal.Phase == p.Seal.Phase
}

// supersede stops s, which may be nil, from acknowledging anything if next has another leader.
func (s *slot) supersede(next *slot) {
	switch {
	case s == nil:
	case !s.onDisk.Load():
		s.stop()
	case s.identity.Leader != next.identity.Leader:
		s.state.Load().fence(tiers.E(tiers.FencedLeaderEpoch, "", "", "the leader is now node %d, in leader epoch %d", next.identity.Leader, next.identity.Epoch))
	}
}
