package sqlstore

import (
	"context"
	"math/bits"
	"slices"
	"strconv"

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
	return insertOffsets(tx, []control.OffsetCommit{c})
}

// maxOffsetRows is the number of offsets in one statement.
const maxOffsetRows = 64

// insertOffsets stores offsets with distinct keys. Each statement has a power of two of rows, because
// engines keep every distinct statement prepared.
func insertOffsets(tx txn, cs []control.OffsetCommit) error {
	for len(cs) > 0 {
		n := min(maxOffsetRows, 1<<(bits.Len(uint(len(cs)))-1))
		sql := []byte(`INSERT INTO offsets (group_id, topic, idx, gen, "offset", epoch, metadata, at) VALUES `)
		var args []any
		for _, c := range cs[:n] {
			separator := "("
			if len(args) > 0 {
				separator = ", ("
			}
			for _, arg := range []any{
				c.Group, c.Partition.Topic[:], int64(c.Partition.Index), int64(c.Gen),
				int64(c.Offset), int64(c.Epoch), c.Metadata, c.At.UnixMilli(),
			} {
				args = append(args, arg)
				sql, separator = strconv.AppendInt(append(append(sql, separator...), '$'), int64(len(args)), 10), ", "
			}
			sql = append(sql, ')')
		}
		err := tx.Exec(string(sql)+" ON CONFLICT ("+tx.longKey("group_id")+`, topic, idx, gen) DO UPDATE
			SET "offset" = excluded.offset, epoch = excluded.epoch, metadata = excluded.metadata, at = excluded.at`,
			args...)
		if err != nil {
			return err
		}
		cs = cs[n:]
	}
	return nil
}

// CommitOffsets stores offsets atomically. The number of queries does not depend on the number of
// partitions, because elections wait for the transaction.
func (s *Store) CommitOffsets(ctx context.Context, ses control.Session, cs []control.OffsetCommit) error {
	const op = "commit offsets"
	groups, ids := make([]string, len(cs)), make([]tiers.PartitionID, len(cs))
	var raising []string
	for i, c := range cs {
		if groups[i], ids[i] = c.Group, c.Partition; c.Raise {
			raising = append(raising, c.Group)
		}
	}
	return s.writeRows(yielding(ctx, len(cs)), op, "groups", groups, func(tx txn) (err error) {
		if err := checkSession(tx, op, ses); err != nil || len(cs) == 0 {
			return err
		}
		partitions, err := readHistories(tx, ids)
		if err != nil {
			return err
		}
		type key struct {
			group     string
			partition tiers.PartitionID
		}
		stored := map[key]tiers.Offset{}
		err = scanOffsets(tx, raising, ids, func(c control.OffsetCommit) {
			stored[key{c.Group, c.Partition}] = c.Offset
		})
		if err != nil {
			return err
		}
		var rows []control.OffsetCommit
		position := make(map[key]int, len(cs)) // in rows
		for i, c := range cs {
			if !c.Raise && (i == 0 || cs[i-1].Raise || cs[i-1].Group != c.Group) {
				if err := checkSlot(tx, op, ses, c.Group); err != nil {
					return err
				}
			}
			p, ok := partitions[c.Partition]
			if err := control.CheckCommitOf(op, c, p, ok); err != nil {
				return err
			}
			if c.At.IsZero() {
				c.At = s.o.Now()
			}
			k := key{c.Group, c.Partition}
			if was, ok := stored[k]; !c.Moves(was, ok) {
				continue
			}
			stored[k] = c.Offset
			if at, repeated := position[k]; repeated {
				rows[at] = c
			} else {
				position[k], rows = len(rows), append(rows, c)
			}
		}
		return insertOffsets(tx, rows)
	})
}

// readHistories returns the history generation and first leader epoch of at least the given partitions.
func readHistories(tx txn, ids []tiers.PartitionID) (map[tiers.PartitionID]control.Partition, error) {
	out := make(map[tiers.PartitionID]control.Partition, len(ids))
	for _, f := range (filter{}).partitions("p", ids) {
		err := tx.Query("SELECT topic, idx, gen, first_epoch FROM partitions p "+f.where, f.args, func(row Row) error {
			p := control.Partition{
				Index: int32(row.Int(1)), Gen: tiers.HistoryGen(row.Int(2)), FirstEpoch: tiers.LeaderEpoch(row.Int(3)),
			}
			out[tiers.PartitionID{Topic: topicID(row, 0), Index: p.Index}] = p
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return out, nil
}

// scanOffsets visits the current offsets of groups in at least the given partitions, or in all if ids is nil.
func scanOffsets(tx txn, groups []string, ids []tiers.PartitionID, visit func(control.OffsetCommit)) error {
	for some := range slices.Chunk(slices.Compact(slices.Sorted(slices.Values(groups))), maxList) {
		filters := []filter{in(filter{}, "o.group_id", some)}
		if ids != nil {
			filters = filters[0].partitions("o", ids)
		}
		for _, f := range filters {
			query := "SELECT " + offsetColumns + fromCurrentOffsets + f.where + " ORDER BY o.topic, o.idx"
			err := tx.Query(query, f.args, func(row Row) error {
				visit(scanOffset(row))
				return nil
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// OffsetsOf implements [control.OffsetsOf] in one transaction.
func (s *Store) OffsetsOf(
	ctx context.Context, groups []string, ids []tiers.PartitionID,
) (out []control.OffsetCommit, err error) {
	err = s.read(ctx, "list committed offsets", func(tx txn) error {
		return scanOffsets(tx, groups, ids, func(c control.OffsetCommit) { out = append(out, c) })
	})
	return out, err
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
