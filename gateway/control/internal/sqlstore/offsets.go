package sqlstore

import (
	"context"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

const offsetColumns = "o.group_id, o.topic, o.idx, o.gen, o.offset, o.epoch, o.metadata, o.at"

// fromCurrentOffsets selects only offsets of each partition's current history generation.
const fromCurrentOffsets = " FROM offsets o JOIN partitions p ON p.topic = o.topic AND p.idx = o.idx AND p.gen = o.gen "

func scanOffset(row Row) control.OffsetCommit {
	return control.OffsetCommit{
		Group:     row.Text(0),
		Partition: tiers.PartitionID{Topic: topicID(row, 1), Index: int32(row.Int(2))},
		Gen:       tiers.HistoryGen(row.Int(3)),
		Offset:    tiers.Offset(row.Int(4)),
		Epoch:     tiers.LeaderEpoch(row.Int(5)),
		Metadata:  row.Text(6),
		At:        instant(row, 7),
	}
}

func insertOffset(tx txn, c control.OffsetCommit) error {
	// Offset commits are too frequent to build the statement with upsert each time.
	return tx.Exec(`INSERT INTO offsets (group_id, topic, idx, gen, "offset", epoch, metadata, at) VALUES ($1, $2, $3, $4, $5, $6, $7, $8)
		ON CONFLICT (`+tx.longKey("group_id")+`, topic, idx, gen) DO UPDATE
		SET "offset" = excluded.offset, epoch = excluded.epoch, metadata = excluded.metadata, at = excluded.at`,
		c.Group, c.Partition.Topic[:], int64(c.Partition.Index), int64(c.Gen), int64(c.Offset), int64(c.Epoch), c.Metadata, c.At.UnixMilli())
}

// CommitOffsets stores offsets atomically.
func (s *Store) CommitOffsets(ctx context.Context, ses control.Session, cs []control.OffsetCommit) error {
	const op = "commit offsets"
	groups := make([]string, len(cs))
	for i, c := range cs {
		groups[i] = c.Group
	}
	return s.writeRows(ctx, op, "groups", groups, func(tx txn) (err error) {
		if err := checkSession(tx, op, ses); err != nil {
			return err
		}
		for i, c := range cs {
			if !c.Raise && (i == 0 || cs[i-1].Raise || cs[i-1].Group != c.Group) {
				if err := checkSlot(tx, op, ses, c.Group); err != nil {
					return err
				}
			}
			p, _, ok, err := readPartition(tx, c.Partition)
			if err != nil {
				return err
			}
			if err := control.CheckCommitOf(op, c, p, ok); err != nil {
				return err
			}
			if c.At.IsZero() {
				c.At = s.o.Now()
			}
			if c.Raise {
				stored, ok, err := readOffset(tx, c.Group, c.Partition)
				if err != nil {
					return err
				}
				if !c.Moves(stored.Offset, ok) {
					continue
				}
			}
			if err := insertOffset(tx, c); err != nil {
				return err
			}
		}
		return nil
	})
}

// readOffset reads a group's offset in the current history of a partition.
func readOffset(tx txn, group string, p tiers.PartitionID) (c control.OffsetCommit, ok bool, err error) {
	err = tx.Query("SELECT "+offsetColumns+fromCurrentOffsets+"WHERE o.group_id = $1 AND o.topic = $2 AND o.idx = $3", []any{group, p.Topic[:], int64(p.Index)}, func(row Row) error {
		c, ok = scanOffset(row), true
		return nil
	})
	return c, ok, err
}

// Offset returns a group's offset for one partition.
func (s *Store) Offset(ctx context.Context, group string, p tiers.PartitionID) (c control.OffsetCommit, ok bool, err error) {
	err = s.read(ctx, "read committed offset", func(tx txn) (err error) {
		c, ok, err = readOffset(tx, group, p)
		return err
	})
	return c, ok, err
}

// Offsets returns the offsets of a group.
func (s *Store) Offsets(ctx context.Context, group string) (out []control.OffsetCommit, err error) {
	err = s.read(ctx, "list committed offsets", func(tx txn) (err error) {
		return tx.Query("SELECT "+offsetColumns+fromCurrentOffsets+"WHERE o.group_id = $1 ORDER BY o.topic, o.idx", []any{group}, func(row Row) error {
			out = append(out, scanOffset(row))
			return nil
		})
	})
	return out, err
}

// DeleteOffsets deletes a group's offsets for ps, or all of its offsets if ps is empty.
func (s *Store) DeleteOffsets(ctx context.Context, ses control.Session, group string, ps []tiers.PartitionID) error {
	const op = "delete offsets"
	return s.writeRows(ctx, op, "groups", []string{group}, func(tx txn) (err error) {
		if err := checkCoordinator(tx, op, ses, group); err != nil {
			return err
		}
		if len(ps) == 0 {
			return tx.Exec("DELETE FROM offsets WHERE group_id = $1", group)
		}
		for _, p := range ps {
			if err := tx.Exec("DELETE FROM offsets WHERE group_id = $1 AND topic = $2 AND idx = $3", group, p.Topic[:], int64(p.Index)); err != nil {
				return err
			}
		}
		return nil
	})
}

// Groups lists the groups that have offsets.
func (s *Store) Groups(ctx context.Context) (out []string, err error) {
	err = s.read(ctx, "list groups", func(tx txn) (err error) {
		return tx.Query("SELECT DISTINCT o.group_id"+fromCurrentOffsets+"ORDER BY o.group_id", nil, func(row Row) error {
			out = append(out, row.Text(0))
			return nil
		})
	})
	return out, err
}
