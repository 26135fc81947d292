package broker

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// A purge empties partitions and restarts them at offset 0, in a new history and leader epoch. One
// control database change decides it and deletes the committed offsets. The order is: fence the
// owners, change the row, publish the change, open new owners that delete the old files, and delete
// the objects. The partition is closed until its new owner opens.

// History identifies the history of a partition that Purge ends.
type History struct {
	Partition int32
	Gen       tiers.HistoryGen
}

// Purged describes what a purge deletes from one partition.
type Purged struct {
	History
	LogStart, LogEnd        tiers.Offset
	Segments                int
	LocalBytes, RemoteBytes int64
	Unknown                 error // why the partition is unavailable; its offsets and sizes are then zero

	UndoObstacle string // why the purge could not be fully undone now
	TrashGap     TrashGap
	GapUnknown   bool // the leader's release does not report what TrashGap needs
}

// PlanPurge returns what purging the given partitions, or all of them, would delete.
func (b *Broker) PlanPurge(ctx context.Context, topic string, partitions ...int32) ([]Purged, error) {
	t, ok := b.Catalog().Topic(topic)
	if !ok {
		return nil, tiers.E(tiers.UnknownTopicOrPartition, "purge", topic, "there is no such topic")
	}
	if err := b.configs.CheckHold("purge", t.Configs, topic); err != nil {
		return nil, err
	}
	if len(partitions) == 0 {
		for _, p := range t.Partitions {
			partitions = append(partitions, p.Index)
		}
	}
	var out []Purged
	stalled := map[tiers.NodeID]error{}
	for _, i := range partitions {
		if i < 0 || int(i) >= len(t.Partitions) {
			return nil, tiers.E(tiers.UnknownTopicOrPartition, "purge", topic, "partition %d does not exist; the topic's partition count is %d", i, len(t.Partitions))
		}
		p := Purged{History: History{i, t.Partitions[i].Gen}}
		var held holdings
		held, p.Unknown = b.settledHoldings(ctx, tiers.TopicPartition{Topic: topic, Partition: i}, stalled)
		if p.Unknown == nil {
			p.LogStart, p.LogEnd, p.Segments = held.Marks.LogStart, held.Marks.HighWatermark, len(held.Segments)
			for _, s := range held.Segments {
				p.LocalBytes += localBytes(s)
				p.RemoteBytes += remoteBytes(s)
			}
			p.GapUnknown = held.DiskShort == nil
			p.TrashGap = b.trashGap(t, held.Marks, !p.GapUnknown && *held.DiskShort, held.Marks.LogEnd)
		}
		if p.Unknown == nil && b.o.Trash.Promises(t) {
			p.UndoObstacle = trash.Unstable(held.Marks, held.Marks.LogEnd)
		}
		out = append(out, p)
	}
	return out, nil
}

// settledHoldings is holdings with a high watermark that covers all acknowledged records, which a new leader's can
// lack. A lookup of the latest offset waits for those in the WAL, and fails while the others are missing. During an
// outage each lookup takes seconds, so a leader that has failed one is noted in stalled and not asked again.
func (b *Broker) settledHoldings(
	ctx context.Context, tp tiers.TopicPartition, stalled map[tiers.NodeID]error,
) (holdings, error) {
	leader := b.LeaderOf(tp)
	if err := stalled[leader]; err != nil {
		return holdings{}, err
	}
	held, err := b.holdings(ctx, tp.Topic, tp.Partition)
	if err != nil {
		return held, err
	}
	latest, err := b.ListOffset(ctx, tp, partition.Latest)
	switch {
	case err == nil && latest.Offset > held.Marks.HighWatermark:
		return b.holdings(ctx, tp.Topic, tp.Partition)
	case err != nil && tiers.KindOf(err) != tiers.OffsetNotAvailable:
		stalled[leader] = fmt.Errorf("not read, because its leader did not answer for partition %d: %w", tp.Partition, err)
	}
	return held, err
}

// Purge deletes the records and committed offsets of partitions, which restart at offset 0. If one
// of them has another history, it fails with Conflict and purges none. It returns once the
// partitions serve again. After a timeout or RemoteUnavailable, the purge continues in the
// background. In a cluster, each leader purges its partitions in turn, and an error names those that
// were already purged. It also fails with Conflict if a Purged.UndoObstacle outlasts a brief wait.
func (b *Broker) Purge(ctx context.Context, topic string, hs ...History) error {
	return b.purgeUndoably(ctx, topic, hs, false)
}

// PurgeAcceptingLoss is like Purge, but continues despite a Purged.UndoObstacle.
func (b *Broker) PurgeAcceptingLoss(ctx context.Context, topic string, hs ...History) error {
	return b.purgeUndoably(ctx, topic, hs, true)
}

func (b *Broker) purgeUndoably(ctx context.Context, topic string, hs []History, acceptLoss bool) error {
	const op = "purge"
	t, ok := b.Catalog().Topic(topic)
	if !ok {
		return tiers.E(tiers.UnknownTopicOrPartition, op, topic, "there is no such topic")
	}
	usable := func(leader tiers.NodeID) bool { return b.o.Mesh == nil || !b.offline(leader) }
	if err := b.checkPurge(b.Catalog(), t.ID, topic, hs, usable); err != nil {
		return err
	}
	purge := func(ctx context.Context) error { return b.purge(ctx, t, topic, hs) }
	return b.undoably(ctx, Removal{Topic: t, Cause: trash.Purged, Histories: hs, AcceptLoss: acceptLoss}, purge)
}

func (b *Broker) purge(ctx context.Context, t control.Topic, topic string, hs []History) error {
	if b.o.Mesh == nil {
		_, err := b.purgeLocal(ctx, purgeRequest{ID: t.ID, Topic: topic, Histories: hs})
		return err
	}
	byLeader := map[tiers.NodeID][]History{}
	for _, h := range hs {
		leader := b.LeaderOf(tiers.TopicPartition{Topic: topic, Partition: h.Partition})
		byLeader[leader] = append(byLeader[leader], h)
	}
	var purged []int32
	for leader, share := range byLeader {
		if _, err := b.leaders.purge.Call(ctx, leader, purgeRequest{ID: t.ID, Topic: topic, Histories: share}); err != nil && len(purged) > 0 {
			return fmt.Errorf("partitions %v were purged, but purging those led by node %d failed: %w", purged, leader, err)
		} else if err != nil {
			return err
		}
		for _, h := range share {
			purged = append(purged, h.Partition)
		}
	}
	return nil
}

type purgeRequest struct {
	ID        tiers.TopicID
	Topic     string
	Histories []History
	Importing bool // fail unless the topic is being imported
}

// purgeLocal purges partitions that this node leads. Only the leader can fence them first.
func (b *Broker) purgeLocal(ctx context.Context, r purgeRequest) (struct{}, error) {
	to := make(map[int32]tiers.HistoryGen, len(r.Histories))
	for _, h := range r.Histories {
		to[h.Partition] = h.Gen + 1
	}
	here := func(leader tiers.NodeID) bool { return leader == b.o.Node.ID }
	err := b.updates.change(ctx, "purge", r.Topic,
		func(c *Catalog) error {
			if t, ok := c.TopicByID(r.ID); ok && r.Importing && !topicconfig.Importing(t.Configs) {
				return tiers.E(tiers.PolicyViolation, "purge", r.Topic, "the topic is not being imported")
			}
			return b.checkPurge(c, r.ID, r.Topic, r.Histories, here)
		},
		func(ctx context.Context) error { return b.updates.endHistories(ctx, r.ID, to) })
	if err == nil {
		b.o.Log.Info("purged", "topic", r.Topic, "partitions", slices.Sorted(maps.Keys(to)))
		err = b.awaitPurged(ctx, r.ID, r.Topic, to)
	}
	return struct{}{}, err
}

func (b *Broker) checkPurge(c *Catalog, id tiers.TopicID, topic string, hs []History, usable func(leader tiers.NodeID) bool) error {
	const op = "purge"
	t, ok := c.TopicByID(id)
	switch {
	case !ok:
		return tiers.E(tiers.UnknownTopicOrPartition, op, topic, "the topic was deleted during the request")
	case len(hs) == 0:
		return tiers.E(tiers.InvalidRequest, op, topic, "no partitions were given")
	}
	if err := b.configs.CheckHold(op, t.Configs, topic); err != nil {
		return err
	}
	for _, h := range hs {
		if h.Partition < 0 || int(h.Partition) >= len(t.Partitions) {
			return tiers.E(tiers.UnknownTopicOrPartition, op, topic, "partition %d does not exist; the topic's partition count is %d", h.Partition, len(t.Partitions))
		}
		if leader := t.Partitions[h.Partition].Leader; !usable(leader) {
			return tiers.E(tiers.NotLeader, op, topic, "partition %d is led by node %d, which is offline or was just elected: check `strandline cluster status` and try again", h.Partition, leader)
		}
		if _, err := t.Partitions[h.Partition].Seal.AfterPurge(0); err != nil {
			return tiers.E(tiers.Other, op, topic, "partition %d: %w", h.Partition, err)
		}
		if now := t.Partitions[h.Partition].Gen; now != h.Gen {
			if err := checkHistoryExists(h.Gen, now); err != nil {
				return tiers.E(tiers.Conflict, op, topic, "nothing was purged: partition %d: %w", h.Partition, err)
			}
			return tiers.E(tiers.Conflict, op, topic, "nothing was purged: partition %d was already purged (its history generation is %d, the request has %d); check its records before you repeat the request", h.Partition, now, h.Gen)
		}
	}
	return nil
}

// endHistories fences the owners and changes the rows. The outcome can be unknown, so the
// partitions are reopened from their rows in either case. The caller holds the token.
func (u *catalogUpdater) endHistories(ctx context.Context, id tiers.TopicID, to map[int32]tiers.HistoryGen) error {
	e := u.catalog.Load().byID[id]
	u.stale, e.purging = true, true
	for i := range to {
		e.slots[i].endHistory()
	}
	// A commit that was abandoned can still become visible, after the reopened partitions have acknowledged records.
	ctx, cancel := u.whileAlive(context.WithoutCancel(ctx))
	defer cancel()
	_, err := u.o.Store.Purge(ctx, u.validated(), id, to)
	return err
}

// endHistory fences the slot's owner, including one that is still opening.
func (s *slot) endHistory() {
	reason := tiers.E(tiers.HistoryChanged, "purge", "", "the partition is being purged (history generation %d), and its offsets will restart at 0: try again", s.identity.Gen)
	s.purged.Store(reason)
	s.state.Load().fence(reason)
}

// alone reports whether the previous slot has closed.
func (s *slot) alone() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.before == nil
}

// awaitPurged waits for the partitions to open, and reports one that is offline.
func (b *Broker) awaitPurged(ctx context.Context, id tiers.TopicID, topic string, to map[int32]tiers.HistoryGen) error {
	e := b.Catalog().byID[id]
	if e == nil {
		return nil // deleted meanwhile
	}
	for _, i := range slices.Sorted(maps.Keys(to)) {
		s := e.slots[i]
		awaitTried(ctx, []*slot{s})
		if st := s.state.Load(); st.offline {
			return tiers.E(tiers.StorageFailed, "purge", topic, "partition %d was purged and is still offline: %w", i, st.err)
		}
	}
	if ctx.Err() != nil {
		return tiers.E(tiers.TimedOut, "purge", topic, "the request ended before the purge finished; the purge continues in the background: %w", context.Cause(ctx))
	}
	return nil
}

// checkHistoryExists returns an error if the partition never had the requested history generation.
// A purge does not explain such a mismatch.
func checkHistoryExists(requested, current tiers.HistoryGen) error {
	if requested < 1 || requested > current {
		return fmt.Errorf("history generation %d does not exist; the partition's current generation is %d", requested, current)
	}
	return nil
}
