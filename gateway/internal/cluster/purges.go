package cluster

// A purge can be lost with the database and the bucket. A recovery does not see all disks, so the first replica that
// has the purge repeats it when its node joins, unless the partition has had a leader without it (N14). Otherwise the
// purged records would return in place of those that followed them. After a rollback that no recovery has followed,
// the operator must ask for that, because the rollback may have been meant to undo the purge.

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

// lastStarts returns the last starts of the stores that can have preceded a write to a partition, or none if a purge of
// it must not be repeated.
type lastStarts func(*State, control.Partition) compare.Starts

// lostPurge is a purge that a node may repeat, since it has followed some starts.
type lostPurge struct {
	Purge
	follows compare.Starts
}

// repeatPurges stores the purges that only this node's directory shows. A log whose purge is not repeated is set aside
// when it opens. previous is the node's entry from before this start.
func (m *Member) repeatPurges(ctx context.Context, disk Disk, previous Node) error {
	starts := (*State).startsBeforeRecovery
	if m.o.RepeatPurges && previous.Disk == disk.ID {
		starts = func(s *State, p control.Partition) compare.Starts {
			if starts := s.startsBeforeRecovery(p); starts != nil {
				return starts
			}
			return s.startsBeforeLeaders(p, disk, m.o.Lease)
		}
	}
	purges, err := m.findLostPurges(ctx, disk, starts)
	if err != nil || len(purges) == 0 {
		return err
	}
	if err := m.recordRepeats(ctx, purges); err != nil { // first, because the other replicas act on the rows at once
		return err
	}
	skipped := m.State().skippedSince(disk.Witness.Skipped) // a log that opens subtracts them from its row's epoch
	var repeated []string
	_, err = m.edit(ctx, nil, func(s *State, topics []control.Topic) error {
		repeated = nil
		for _, t := range topics {
			for i, p := range t.Partitions {
				purge := purges[tiers.PartitionID{Topic: t.ID, Index: p.Index}]
				if purge.Gen > p.Gen && slices.Equal(starts(s, p), purge.follows) { // no leader has come meanwhile
					// Any replica may have the most of the new history, and the move to this one may be lost too.
					p = purge.Repeat(awaitReplicas(withReplica(p, m.o.Node)))
					p.Epoch = control.SkipEpoch(p.Epoch, skipped)
					t.Partitions[i] = p
					repeated = append(repeated, tiers.TopicPartition{Topic: t.Name, Partition: p.Index}.String())
				}
			}
		}
		return nil
	})
	if err == nil && len(repeated) > 0 {
		m.o.Log.Warn("repeated purges that the control database lacked", "partitions", repeated)
	}
	return err
}

// checkLostPurges refuses a start on a rolled-back database and bucket while a purge could still be repeated. After
// that start, the purged records would return for good.
func (m *Member) checkLostPurges(ctx context.Context, disk Disk) error {
	s := m.State()
	entry := *cmp.Or(s.Node(m.o.Node), &Node{})
	found, rolledBack := s.examine(disk, entry)
	if m.o.RepeatPurges || entry.Disk != disk.ID || found.Doubted <= disk.Stamp {
		return nil
	}
	if !rolledBack { // a power failure looks the same, and after that one unreadable log must not stop the node
		disk = disk.withoutUnreadablePurges()
	}
	purges, err := m.findLostPurges(ctx, disk, func(s *State, p control.Partition) compare.Starts {
		if s.startsBeforeRecovery(p) != nil { // the operator has agreed
			return nil
		}
		return s.startsBeforeLeaders(p, disk, m.o.Lease)
	})
	if err != nil || len(purges) == 0 {
		return err
	}
	// A recovery judges all partitions by the last start.
	last, recoverable := compare.Starts{s.Claim.Remembered().LastStart()}, !s.anyRunning()
	for _, purge := range purges {
		recoverable = recoverable && purge.isAfter(last, disk)
	}
	command, remedy := "serve --take-over", "start this node once with `strandline serve --take-over`"
	if recoverable {
		command, remedy = "recover", "start no node and run `strandline recover` on this machine"
	}
	return advice.Next(command, tiers.E(tiers.StaleFence, "join cluster", disk.Dir, "the control database is older than "+
		"this data directory, and lacks the purge of %s: to keep the purge and the records that followed it, %s; to get "+
		"the purged records back instead, restore this node's data directory from the same time as the database, and "+
		"keep the current one", human.Count(len(purges), "partition"), remedy))
}

func (d Disk) withoutUnreadablePurges() Disk {
	if read := d.LastPurge; read != nil {
		d.LastPurge = func(id tiers.PartitionID) (Purge, bool, error) {
			purge, ok, err := read(id)
			return purge, ok && err == nil, nil
		}
	}
	return d
}

// startsBeforeRecovery is the lastStarts of the partitions that have had no leader since a recovery.
func (s *State) startsBeforeRecovery(p control.Partition) compare.Starts {
	if !p.Placement.Rebuilt {
		return nil
	}
	return s.Claim.Follows
}

// ledUntil returns a time after which p has had no leader, or the zero time if that is unknown. The node that led p
// last is still its leader or in sync, and could serve for a lease after its last renewal.
func (s *State) ledUntil(p control.Partition, lease time.Duration) (until time.Time) {
	for _, id := range union(nodeIDs{p.Leader}, p.InSync) {
		n := s.Node(id)
		if n == nil {
			return time.Time{}
		}
		renewed := cmp.Or(n.IdleSince, n.Renewed)
		if p.Placement.DiskLost { // it has led nothing since
			renewed = cmp.Or(n.DiskLostSince, renewed)
		}
		if end := renewed.Add(max(n.Lease, lease)); end.After(until) {
			until = end
		}
	}
	return until
}

// startsBeforeLeaders is the lastStarts of a take-over with a directory.
func (s *State) startsBeforeLeaders(p control.Partition, disk Disk, lease time.Duration) compare.Starts {
	until := s.ledUntil(p, lease)
	if p.Placement.Rebuilt && !s.AwaitedSince.IsZero() && (until.IsZero() || until.After(s.AwaitedSince)) {
		until = s.AwaitedSince // its replicas have been online without leading it
	}
	own := s.Claim.Remembered()
	if own == nil || disk.Claim == nil || until.IsZero() || until.After(s.record.Now) {
		return nil
	}
	starts := own.Marks.LastBefore(until)
	if len(starts) == 0 || own.Outran(disk.Claim, starts[0]) {
		return nil
	}
	return starts
}

// isAfter reports whether a directory has seen some starts, and was purged after them.
func (purge Purge) isAfter(starts compare.Starts, disk Disk) bool {
	return disk.Claim.Saw(starts) && purge.At.UnixMilli() >= slices.Max(starts)
}

// findLostPurges returns the purges that the node may repeat. That deletes records, so the partition must not have run
// on without the purge.
func (m *Member) findLostPurges(
	ctx context.Context, disk Disk, starts lastStarts,
) (map[tiers.PartitionID]lostPurge, error) {
	purges := map[tiers.PartitionID]lostPurge{}
	if disk.LastPurge == nil {
		return purges, nil
	}
	topics, err := m.o.Store.Topics(ctx)
	s := m.State()
	for _, t := range topics {
		for _, p := range t.Partitions {
			follows := starts(s, p)
			if len(follows) == 0 || t.Deleted() {
				continue
			}
			id := tiers.PartitionID{Topic: t.ID, Index: p.Index}
			purge, ok, err := disk.LastPurge(id)
			if err != nil {
				return nil, unreadableLog("check for a lost purge", disk, t, p, err)
			}
			if ok && purge.Gen > p.Gen && purge.isAfter(follows, disk) {
				purges[id] = lostPurge{purge, follows}
			}
		}
	}
	return purges, err
}

// recordRepeats stores what RepeatedPurge and startsBeforeLeaders read, and requests a snapshot with it.
func (m *Member) recordRepeats(ctx context.Context, purges map[tiers.PartitionID]lostPurge) error {
	documents, ok := m.o.Store.(control.DocumentStore)
	if !ok {
		return tiers.E(tiers.InvalidConfig, "repeat a purge", "", "the control database store does not support documents")
	}
	topics := map[tiers.TopicID]generations{}
	var follows compare.Starts
	for id, purge := range purges {
		follows = append(follows, purge.follows...)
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
	all, err := m.o.Store.Topics(ctx)
	if err != nil {
		return err
	}
	_, err = m.insist(ctx, func(s *State) error {
		s.SnapshotsWanted++
		if !slices.ContainsFunc(all, hasRebuilt) { // after a take-over, another replica may have a still later purge
			s.Claim.Follows, s.AwaitedSince = nil, time.UnixMilli(slices.Max(follows)+1).UTC()
		}
		return nil
	})
	return err
}

func hasRebuilt(t control.Topic) bool {
	return slices.ContainsFunc(t.Partitions, func(p control.Partition) bool { return p.Placement.Rebuilt })
}

// Repeat returns p in the history that the purge began. The new leader epoch voids the answers to an election.
func (purge Purge) Repeat(p control.Partition) control.Partition {
	p.Gen, p.LogStart, p.FirstEpoch, p.Epoch = purge.Gen, 0, purge.First, max(p.Epoch, purge.Last)+1
	p.Seal, _ = p.Seal.AfterPurge(purge.Last) // all object-first records have one epoch; a pending switch stays so
	return p
}
