package sqlstore

import (
	"context"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// readPartition returns a partition's row and its leader's node epoch.
func readPartition(tx txn, id tiers.PartitionID) (p control.Partition, nodeEpoch int64, ok bool, err error) {
	ok, err = tx.one("SELECT p.gen, p.leader, p.epoch, p.log_start, coalesce(n.epoch, 0), p.first_epoch FROM partitions p LEFT JOIN nodes n ON n.node = p.leader WHERE p.topic = $1 AND p.idx = $2",
		[]any{id.Topic[:], int64(id.Index)}, func(row Row) error {
			p = control.Partition{
				Index: id.Index, Gen: tiers.HistoryGen(row.Int(0)), Leader: tiers.NodeID(row.Int(1)),
				Epoch: tiers.LeaderEpoch(row.Int(2)), LogStart: tiers.Offset(row.Int(3)), FirstEpoch: tiers.LeaderEpoch(row.Int(5)),
			}
			nodeEpoch = row.Int(4)
			return nil
		})
	return p, nodeEpoch, ok, err
}

// checkFence validates f against the stored partition and returns that partition.
func checkFence(tx txn, op string, f partition.Fence) (control.Partition, error) {
	p, nodeEpoch, ok, err := readPartition(tx, f.Partition)
	if err != nil {
		return p, err
	}
	return p, control.CheckFence(op, f, p, ok, nodeEpoch)
}

// RaiseLogStart raises a partition's log start.
func (s *Store) RaiseLogStart(ctx context.Context, f partition.Fence, o tiers.Offset) (control.Rev, error) {
	const op = opRaiseLogStart
	var rev control.Rev
	err := s.write(ctx, op, func(tx txn) (err error) {
		if err := control.CheckRaise(op, f, o); err != nil {
			return err
		}
		p, err := checkFence(tx, op, f)
		if err != nil {
			return err
		}
		if o <= p.LogStart {
			rev, err = lastRev(tx)
			return err
		}
		if rev, err = nextRev(tx); err != nil {
			return err
		}
		err = tx.Exec("UPDATE partitions SET log_start = $1 WHERE topic = $2 AND idx = $3", int64(o), f.Partition.Topic[:], int64(f.Partition.Index))
		if err != nil {
			return err
		}
		return recordChange(tx, control.Change{Rev: rev, Raised: &control.Raised{Partition: f.Partition, Gen: f.Gen, LogStart: o}})
	})
	if err != nil {
		return 0, err
	}
	return rev, nil
}

// savePartition stores a partition's leader, leader epoch, replicas and placement.
func savePartition(tx txn, id tiers.TopicID, p control.Partition) error {
	return tx.Exec("UPDATE partitions SET leader = $1, epoch = $2, in_sync = $3, replicas = $6, placement = $7 WHERE topic = $4 AND idx = $5",
		int64(p.Leader), int64(p.Epoch), encodeNodes(p.InSync), id[:], int64(p.Index), encodeNodes(p.Replicas), encodePlacement(p.Placement))
}

// Elect sets a partition's leader and starts a new leader epoch.
func (s *Store) Elect(ctx context.Context, ses control.Session, e control.Election) (control.Topic, error) {
	return s.updateTopic(ctx, "elect leader", ses, e.Partition.Topic, func(tx txn, t *control.Topic) (bool, error) {
		if err := t.Elect(e); err != nil {
			return false, err
		}
		return true, savePartition(tx, t.ID, t.Partitions[e.Partition.Index])
	})
}

// SetInSync replaces a partition's in-sync replica set.
func (s *Store) SetInSync(ctx context.Context, f partition.Fence, in []partition.Member) error {
	const op = "set in-sync replicas"
	return s.write(ctx, op, func(tx txn) error {
		if _, err := checkFence(tx, op, f); err != nil {
			return err
		}
		t, err := readTopic(tx, op, f.Partition.Topic)
		if err != nil {
			return err
		}
		epochs, err := nodeEpochs(tx)
		if err != nil {
			return err
		}
		changed, err := t.SetInSync(f, in, func(n tiers.NodeID) int64 { return epochs[n] })
		if err != nil || !changed {
			return err
		}
		if err := savePartition(tx, t.ID, t.Partitions[f.Partition.Index]); err != nil {
			return err
		}
		return reviseTopic(tx, t)
	})
}
