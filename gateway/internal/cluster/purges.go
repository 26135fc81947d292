package cluster

// A purge can be lost with the database and the bucket. A rebuild does not see the disks, so the first node that has
// the purge repeats it when it joins, while the partition still awaits its replicas (N14). Otherwise the purged records
// would return in place of those that followed them.

import (
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// Purge is local.Purge.
type Purge struct {
	Gen         tiers.HistoryGen
	First, Last tiers.LeaderEpoch
	At          time.Time
}

// repeatPurges stores the purges that only this node's directory shows. It deletes records, so it requires that the
// rebuilt stores have not run on without the purge: the directory has seen their last starts, and was purged after
// those. A log whose purge is not repeated is set aside when it opens.
func (m *Member) repeatPurges(ctx context.Context, disk Disk) error {
	starts := m.State().Claim.Follows
	if disk.LastPurge == nil || !disk.Claim.Saw(starts) {
		return nil
	}
	topics, err := m.o.Store.Topics(ctx)
	if err != nil {
		return err
	}
	purges := map[tiers.PartitionID]Purge{}
	for _, t := range topics {
		for _, p := range t.Partitions {
			if !awaitsFirstLeader(m.State(), t, p) {
				continue
			}
			id := tiers.PartitionID{Topic: t.ID, Index: p.Index}
			purge, ok, err := disk.LastPurge(id)
			if err != nil { // a broken replica must not stop the node, and the election waits for it
				m.o.Log.Warn("failed to check a log for a lost purge", "topic", t.Name, "partition", p.Index, "err", err)
			}
			if ok && purge.Gen > p.Gen && purge.At.UnixMilli() >= slices.Max(starts) {
				purges[id] = purge
			}
		}
	}
	if len(purges) == 0 {
		return nil
	}
	var repeated []string
	_, err = m.edit(ctx, nil, func(s *State, topics []control.Topic) error {
		repeated = nil
		for _, t := range topics {
			for i, p := range t.Partitions {
				purge := purges[tiers.PartitionID{Topic: t.ID, Index: p.Index}]
				if purge.Gen > p.Gen && awaitsFirstLeader(s, t, p) {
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

// awaitsFirstLeader reports whether nothing can have been written to p since the rebuild.
func awaitsFirstLeader(s *State, t control.Topic, p control.Partition) bool {
	return p.Placement.Rebuilt && s.Claim.Follows != nil && !t.Deleted()
}

// afterPurge returns p in the history of a local log. The new leader epoch voids the answers to its election.
func afterPurge(p control.Partition, purge Purge) control.Partition {
	p.Gen, p.LogStart, p.FirstEpoch, p.Epoch = purge.Gen, 0, purge.First, max(p.Epoch, purge.Last)+1
	p.Seal, _ = p.Seal.AfterPurge(purge.Last) // all object-first records have one epoch; a pending switch stays so
	return p
}
