package model

import (
	"context"
	"maps"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
)

// ExpireOffsets deletes offsets that have not been committed again.
func (s *Store) ExpireOffsets(ctx context.Context, ses control.Session, group string, cs []control.OffsetCommit) error {
	const op = "expire offsets"
	return s.do(ctx, op, func() (err error) {
		if err := s.coordinator(op, ses, group); err != nil {
			return err
		}
		for _, c := range cs {
			key := offsetKey{group, c.Partition, c.Gen}
			if now, ok := s.offsets[key]; ok && now.Offset == c.Offset && now.At.Equal(control.Instant(c.At)) {
				delete(s.offsets, key)
			}
		}
		if s.groups[group].Size == 0 && !s.hasOffsets(group) {
			delete(s.groups, group)
		}
		return nil
	})
}

func (s *Store) hasOffsets(group string) bool {
	for k := range s.offsets {
		if k.group == group {
			return true
		}
	}
	return false
}

// PutGroup stores a group's membership.
func (s *Store) PutGroup(ctx context.Context, ses control.Session, g control.Group) error {
	const op = "store group"
	return s.do(ctx, op, func() (err error) {
		if err := s.coordinator(op, ses, g.ID); err != nil {
			return err
		}
		if err := control.CheckGroup(op, g); err != nil {
			return err
		}
		g = g.Clone()
		g.Since = control.Instant(g.Since)
		s.groups[g.ID] = g
		return nil
	})
}

// Group returns a group's membership.
func (s *Store) Group(ctx context.Context, id string) (g control.Group, err error) {
	err = s.do(ctx, "read group", func() (err error) {
		g = s.groups[id].Clone()
		g.ID = id
		return nil
	})
	return g, err
}

// MemberGroups lists the groups that have or had members.
func (s *Store) MemberGroups(ctx context.Context) (out []control.Group, err error) {
	err = s.do(ctx, "list groups", func() (err error) {
		for _, id := range slices.Sorted(maps.Keys(s.groups)) {
			g := s.groups[id]
			g.Members = nil
			out = append(out, g)
		}
		return nil
	})
	return out, err
}

// DeleteGroup deletes a group and its offsets.
func (s *Store) DeleteGroup(ctx context.Context, ses control.Session, id string) (found bool, err error) {
	const op = "delete group"
	err = s.do(ctx, op, func() (err error) {
		if err := s.coordinator(op, ses, id); err != nil {
			return err
		}
		_, found = s.groups[id]
		found = found || s.hasOffsets(id)
		delete(s.groups, id)
		maps.DeleteFunc(s.offsets, func(k offsetKey, _ control.OffsetCommit) bool { return k.group == id })
		return nil
	})
	return found, err
}
