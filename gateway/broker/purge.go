package broker

import (
	"context"
	"maps"
	"slices"

	"github.com/strandline-io/strandline/tiers"
)

// A purge empties partitions: offsets begin at 0 again, in a new history and a new
// leader epoch (spec s2.3). It is one change of the control plane, which also
// forgets the progress of every group (H11); everything else follows from that row,
// now or after a crash. In this order: the owners are fenced, so that nobody is
// told any more that a record of the old history was taken; the row; the bucket's
// journal; new owners, which remove what is on disk before they serve (package
// local, purge); objects (bury.go). Until that is done the partition is closed (H8).

// History is a partition's history: what Purge ends.
type History struct {
	Partition int32
	Gen       tiers.HistoryGen
}

// Purged is what a purge deletes of one partition.
type Purged struct {
	History
	LogStart, LogEnd        tiers.Offset
	Segments                int
	LocalBytes, RemoteBytes int64
	Unknown                 error // the partition could not be asked; its offsets and sizes are 0 then
}

// PlanPurge says what a purge of these partitions, or of all if there is none,
// would delete. Nothing is changed.
func (b *Broker) PlanPurge(ctx context.Context, topic string, partitions ...int32) ([]Purged, error) {
	t, ok := b.Catalog().Topic(topic)
	if !ok {
		return nil, tiers.E(tiers.UnknownTopicOrPartition, "purge", topic, "there is no such topic")
	}
	if err := b.configs.checkHold("purge", t.Configs, topic); err != nil {
		return nil, err
	}
	if len(partitions) == 0 {
		for _, p := range t.Partitions {
			partitions = append(partitions, p.Index)
		}
	}
	var out []Purged
	for _, i := range partitions {
		if i < 0 || int(i) >= len(t.Partitions) {
			return nil, tiers.E(tiers.UnknownTopicOrPartition, "purge", topic, "partition %d: the topic has %d", i, len(t.Partitions))
		}
		p := Purged{History: History{i, t.Partitions[i].Gen}}
		var held holdings
		held, p.Unknown = b.holdings(ctx, topic, i)
		if p.Unknown == nil {
			p.LogStart, p.LogEnd, p.Segments = held.marks.LogStart, held.marks.HighWatermark, len(held.segments)
			for _, s := range held.segments {
				p.LocalBytes += localBytes(s)
				p.RemoteBytes += remoteBytes(s)
			}
		}
		out = append(out, p)
	}
	return out, nil
}

// Purge ends histories of a topic's partitions: their records and the progress of
// all consumers are gone, and offsets begin at 0. A partition that has another
// history by now is a Conflict, and none is purged then. It returns once the
// partitions serve, or when ctx ends: the purge goes on then. With an error of kind
// RemoteUnavailable it goes on too, and the partitions are closed until it is done.
func (b *Broker) Purge(ctx context.Context, topic string, hs ...History) error {
	const op = "purge"
	t, ok := b.Catalog().Topic(topic)
	if !ok {
		return tiers.E(tiers.UnknownTopicOrPartition, op, topic, "there is no such topic")
	}
	to := make(map[int32]tiers.HistoryGen, len(hs))
	for _, h := range hs {
		to[h.Partition] = h.Gen + 1
	}
	err := b.updates.change(ctx, op, topic,
		func(c *Catalog) error { return b.checkPurge(c, t.ID, topic, hs) },
		func(ctx context.Context) error { return b.updates.endHistories(ctx, t.ID, to) })
	if err != nil {
		return err
	}
	b.o.Log.Info("purged", "topic", topic, "partitions", slices.Sorted(maps.Keys(to)))
	return b.awaitPurged(ctx, t.ID, topic, to)
}

func (b *Broker) checkPurge(c *Catalog, id tiers.TopicID, topic string, hs []History) error {
	const op = "purge"
	t, ok := c.TopicByID(id)
	switch {
	case !ok:
		return tiers.E(tiers.UnknownTopicOrPartition, op, topic, "it was deleted meanwhile")
	case len(hs) == 0:
		return tiers.E(tiers.InvalidRequest, op, topic, "say which partitions")
	}
	if err := b.configs.checkHold(op, t.Configs, topic); err != nil {
		return err
	}
	for _, h := range hs {
		if h.Partition < 0 || int(h.Partition) >= len(t.Partitions) {
			return tiers.E(tiers.UnknownTopicOrPartition, op, topic, "partition %d: the topic has %d", h.Partition, len(t.Partitions))
		}
		if leader := t.Partitions[h.Partition].Leader; leader != b.o.Node.ID {
			return tiers.E(tiers.NotLeader, op, topic, "partition %d: ask node %d, which leads it and acknowledges its records", h.Partition, leader)
		}
		if _, err := t.Partitions[h.Partition].Seal.AfterPurge(0); err != nil {
			return tiers.E(tiers.Other, op, topic, "partition %d: %w", h.Partition, err)
		}
		if now := t.Partitions[h.Partition].Gen; now != h.Gen {
			return tiers.E(tiers.Conflict, op, topic, "nothing was purged: partition %d has history %d, not %d; look at what it holds now, then ask again", h.Partition, now, h.Gen)
		}
	}
	return nil
}

// endHistories fences the owners and changes the rows. Whether or not the rows
// change, the partitions are opened anew from what they say: the outcome may be
// unknown, and an owner that was fenced never serves again. The caller holds the
// token.
func (u *catalogUpdater) endHistories(ctx context.Context, id tiers.TopicID, to map[int32]tiers.HistoryGen) error {
	e := u.catalog.Load().byID[id]
	u.stale = true
	for i := range to {
		e.slots[i].endHistory()
	}
	_, err := u.o.Store.Purge(ctx, u.validated(), id, to)
	return err
}

// endHistory has whoever still uses the history told that it is gone, also by an
// owner that opens only now.
func (s *slot) endHistory() {
	reason := tiers.E(tiers.HistoryChanged, "purge", "", "history %d ends, and offsets begin at 0: try again", s.identity.Gen)
	s.purged.Store(reason)
	s.state.Load().fence(reason)
}

// alone reports whether nobody of an earlier history is left.
func (s *slot) alone() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.before == nil
}

// awaitPurged waits until the partitions were tried, and says which do not serve.
func (b *Broker) awaitPurged(ctx context.Context, id tiers.TopicID, topic string, to map[int32]tiers.HistoryGen) error {
	e := b.Catalog().byID[id]
	if e == nil {
		return nil // deleted meanwhile
	}
	for _, i := range slices.Sorted(maps.Keys(to)) {
		s := e.slots[i]
		awaitTried(ctx, []*slot{s})
		if st := s.state.Load(); st.offline {
			return tiers.E(tiers.StorageFailed, "purge", topic, "partition %d is purged and does not serve yet: %w", i, st.err)
		}
	}
	if ctx.Err() != nil {
		return tiers.E(tiers.TimedOut, "purge", topic, "it goes on in the background: %w", context.Cause(ctx))
	}
	return nil
}
