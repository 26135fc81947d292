package cluster

// A purge can be lost with the database and the bucket. A recovery does not see all disks, so the first replica that
// has the purge repeats it when its node joins, while the partition still awaits its replicas (N14). Otherwise the
// purged records would return in place of those that followed them.

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/advice"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/tiers"
)

// repeatedKind is the kind of the document with a topic's repeated purges. docs/internals/format/control-plane.md has
// the format.
const repeatedKind = "repeated-purges"

// generations has a history generation for some partitions of a topic.
type generations map[int32]tiers.HistoryGen

// Purge is local.Purge.
type Purge struct {
	Gen         tiers.HistoryGen
	First, Last tiers.LeaderEpoch
	At          time.Time
}

// RepeatedPurge reports whether a history has begun with a purge that a node has repeated. Other replicas may then have
// records that the original purge never covered.
func RepeatedPurge(
	ctx context.Context, s control.DocumentStore, id tiers.PartitionID, gen tiers.HistoryGen,
) (bool, error) {
	d, err := s.Document(ctx, repeatedKind, id.Topic.Hex())
	if err != nil || d.Version == 0 {
		return false, err
	}
	var repeated generations // it can be ahead of the row, if two nodes repeat different purges
	if json.Unmarshal(d.Body, &repeated) != nil {
		return true, nil //nolint:nilerr // a corrupt document may have named the partition
	}
	return repeated[id.Index] >= gen, nil
}

// repeatPurges stores the purges that only this node's directory shows. A log whose purge is not repeated is set aside
// when it opens.
func (m *Member) repeatPurges(ctx context.Context, disk Disk) error {
	now := m.State()
	purges, err := m.findLostPurges(ctx, disk, now.Claim.Follows, now.awaitsFirstLeader)
	if err != nil || len(purges) == 0 {
		return err
	}
	if err := m.recordRepeats(ctx, purges); err != nil { // first, because the other replicas act on the rows at once
		return err
	}
	var repeated []string
	_, err = m.edit(ctx, nil, func(s *State, topics []control.Topic) error {
		repeated = nil
		for _, t := range topics {
			for i, p := range t.Partitions {
				purge := purges[tiers.PartitionID{Topic: t.ID, Index: p.Index}]
				if purge.Gen > p.Gen && s.awaitsFirstLeader(t, p) {
					t.Partitions[i] = afterPurge(p, purge)
					repeated = append(repeated, tiers.TopicPartition{Topic: t.Name, Partition: p.Index}.String())
				}
			}
		}
		return nil
	})
	if err == nil && len(repeated) > 0 {
		m.o.Log.Warn("repeated purges that the recovered control database lacked", "partitions", repeated)
	}
	return err
}

// checkLostPurges refuses the first start on a rolled-back database and bucket while a recovery could still repeat a
// purge. After that start, the purged records would return for good.
func (m *Member) checkLostPurges(ctx context.Context, disk Disk) error {
	s := m.State()
	claim, entry := s.Claim.Remembered(), *cmp.Or(s.Node(m.o.Node), &Node{})
	if entry.Disk != disk.ID { // a recovery examines only a directory that the database knows
		return nil
	}
	_, rolledBack := s.examine(disk, entry)
	if !rolledBack || claim == nil || s.anyRunning() {
		return nil
	}
	exists := func(t control.Topic, _ control.Partition) bool { return !t.Deleted() }
	purges, err := m.findLostPurges(ctx, disk, compare.Starts{claim.LastStart()}, exists)
	if err != nil || len(purges) == 0 {
		return err
	}
	return advice.Recover(tiers.E(tiers.StaleFence, "join cluster", disk.Dir, "the control database is older than this "+
		"data directory, and lacks the purge of %s: to keep the purge and the records that followed it, start no node "+
		"and run `strandline recover` on this machine; to get the purged records back instead, restore this node's "+
		"data directory from the same time as the database, and keep the current one", human.Count(len(purges), "partition")))
}

// findLostPurges returns those purges of the selected partitions that the node may repeat. That deletes records, so the
// stores must not have run on without the purge: the directory has seen their last starts, and was purged after those.
func (m *Member) findLostPurges(
	ctx context.Context, disk Disk, starts compare.Starts, selected func(control.Topic, control.Partition) bool,
) (map[tiers.PartitionID]Purge, error) {
	purges := map[tiers.PartitionID]Purge{}
	if disk.LastPurge == nil || !disk.Claim.Saw(starts) {
		return purges, nil
	}
	topics, err := m.o.Store.Topics(ctx)
	for _, t := range topics {
		for _, p := range t.Partitions {
			// The election would not ask another node, and so would assign the offsets of its records again.
			if !selected(t, p) || !slices.Contains(p.Replicas, m.o.Node) {
				continue
			}
			id := tiers.PartitionID{Topic: t.ID, Index: p.Index}
			purge, ok, err := disk.LastPurge(id)
			if err != nil {
				return nil, tiers.E(tiers.StorageFailed, "check for a lost purge", disk.Dir, "partition %s/%d: %w; "+
					"repair the disk, or else move that partition's directory away, which gives up this replica's "+
					"records and any purge that only it shows", t.Name, p.Index, err)
			}
			if ok && purge.Gen > p.Gen && purge.At.UnixMilli() >= slices.Max(starts) {
				purges[id] = purge
			}
		}
	}
	return purges, err
}

// recordRepeats stores what RepeatedPurge reads, and requests a snapshot with it.
func (m *Member) recordRepeats(ctx context.Context, purges map[tiers.PartitionID]Purge) error {
	documents, ok := m.o.Store.(control.DocumentStore)
	if !ok {
		return tiers.E(tiers.InvalidConfig, "repeat a purge", "", "the control database store does not support documents")
	}
	topics := map[tiers.TopicID]generations{}
	for id, purge := range purges {
		if topics[id.Topic] == nil {
			topics[id.Topic] = generations{}
		}
		topics[id.Topic][id.Index] = purge.Gen
	}
	writer := control.DocumentWriter{Store: documents, Session: m.session}
	for id, added := range topics {
		err := writer.Update(ctx, repeatedKind, id.Hex(), func(stored []byte) ([]byte, error) {
			all := generations{}
			_ = json.Unmarshal(stored, &all) // it is empty at first
			for index, gen := range added {
				all[index] = max(all[index], gen) // another node may have a later purge
			}
			return json.Marshal(all)
		})
		if err != nil {
			return err
		}
	}
	_, err := m.insist(ctx, func(s *State) error { s.SnapshotsWanted++; return nil })
	return err
}

// awaitsFirstLeader reports whether nothing can have been written to p since the recovery.
func (s *State) awaitsFirstLeader(t control.Topic, p control.Partition) bool {
	return p.Placement.Rebuilt && s.Claim.Follows != nil && !t.Deleted()
}

// afterPurge returns p in the history of a local log. The new leader epoch voids the answers to its election.
func afterPurge(p control.Partition, purge Purge) control.Partition {
	p.Gen, p.LogStart, p.FirstEpoch, p.Epoch = purge.Gen, 0, purge.First, max(p.Epoch, purge.Last)+1
	p.Seal, _ = p.Seal.AfterPurge(purge.Last) // all object-first records have one epoch; a pending switch stays so
	return p
}
