package sqlstore

import (
	"bytes"
	"context"

	"github.com/strandline-io/strandline/gateway/control"
)

const groupColumns = "id, generation, protocol_type, since, size"

func scanGroup(row Row) control.Group {
	return control.Group{
		ID: row.Text(0), Generation: int32(row.Int(1)), ProtocolType: row.Text(2), Since: instant(row, 3), Size: int(row.Int(4)),
	}
}

// scanMembers is like scanGroup but also reads the members column, which follows groupColumns.
func scanMembers(row Row) control.Group {
	g := scanGroup(row)
	if g.Size > 0 {
		g.Members = bytes.Clone(row.Bytes(5))
	}
	return g
}

func insertGroup(tx txn, g control.Group) error {
	members := g.Members
	if members == nil {
		members = []byte{}
	}
	return tx.Exec(upsert("groups", tx.longKey("id"), groupColumns+", members"),
		g.ID, int64(g.Generation), g.ProtocolType, g.Since.UnixMilli(), int64(g.Size), members)
}

// ExpireOffsets deletes the given offsets unless they have been committed again. It also deletes
// the group if no members or offsets remain.
func (s *Store) ExpireOffsets(ctx context.Context, ses control.Session, group string, cs []control.OffsetCommit) error {
	const op = "expire offsets"
	return s.writeRows(ctx, op, "groups", []string{group}, func(tx txn) (err error) {
		if err := checkCoordinator(tx, op, ses, group); err != nil {
			return err
		}
		for _, c := range cs {
			err := tx.Exec(`DELETE FROM offsets WHERE group_id = $1 AND topic = $2 AND idx = $3 AND gen = $4 AND "offset" = $5 AND at = $6`,
				group, c.Partition.Topic[:], int64(c.Partition.Index), int64(c.Gen), int64(c.Offset), c.At.UnixMilli())
			if err != nil {
				return err
			}
		}
		return tx.Exec("DELETE FROM groups WHERE id = $1 AND size = 0 AND NOT EXISTS (SELECT 1 FROM offsets WHERE group_id = groups.id)", group)
	})
}

// PutGroup stores a group's membership.
func (s *Store) PutGroup(ctx context.Context, ses control.Session, g control.Group) error {
	const op = "store group"
	return s.writeRows(ctx, op, "groups", []string{g.ID}, func(tx txn) (err error) {
		if err := checkCoordinator(tx, op, ses, g.ID); err != nil {
			return err
		}
		if err := control.CheckGroup(op, g); err != nil {
			return err
		}
		return insertGroup(tx, g)
	})
}

// Group returns a group's stored membership.
func (s *Store) Group(ctx context.Context, id string) (g control.Group, err error) {
	err = s.read(ctx, "read group", func(tx txn) (err error) {
		_, err = tx.one("SELECT "+groupColumns+", members FROM groups WHERE id = $1", []any{id}, func(row Row) error {
			g = scanMembers(row)
			return nil
		})
		return err
	})
	g.ID = id
	return g, err
}

// MemberGroups lists the groups that have or had members.
func (s *Store) MemberGroups(ctx context.Context) (out []control.Group, err error) {
	err = s.read(ctx, "list groups", func(tx txn) (err error) {
		return tx.Query("SELECT "+groupColumns+" FROM groups ORDER BY id", nil, func(row Row) error {
			out = append(out, scanGroup(row))
			return nil
		})
	})
	return out, err
}

// DeleteGroup deletes a group and its committed offsets.
func (s *Store) DeleteGroup(ctx context.Context, ses control.Session, id string) (found bool, err error) {
	const op = "delete group"
	err = s.writeRows(ctx, op, "groups", []string{id}, func(tx txn) (err error) {
		if err := checkCoordinator(tx, op, ses, id); err != nil {
			return err
		}
		found, err = tx.exists("SELECT 1 WHERE EXISTS (SELECT 1 FROM groups WHERE id = $1) OR EXISTS (SELECT 1 FROM offsets WHERE group_id = $2)", id, id)
		if err != nil {
			return err
		}
		if err := tx.Exec("DELETE FROM groups WHERE id = $1", id); err != nil {
			return err
		}
		return tx.Exec("DELETE FROM offsets WHERE group_id = $1", id)
	})
	return found, err
}
