package model

import (
	"bytes"
	"context"
	"maps"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
)

// PutUser stores a user.
func (s *Store) PutUser(ctx context.Context, ses control.Session, u control.User, replace bool) error {
	const op = "store user"
	return s.do(ctx, op, func() (err error) {
		if err := s.session(op, ses); err != nil {
			return err
		}
		was, exists := s.users[u.Name]
		if err := control.CheckPutUser(op, u, replace, exists); err != nil {
			return err
		}
		u = u.Clone()
		u.CreatedAt, u.ChangedAt = control.Instant(u.CreatedAt), control.Instant(u.ChangedAt)
		if exists {
			u.CreatedAt = was.CreatedAt
		}
		s.users[u.Name] = u
		return nil
	})
}

// EditUser implements [control.EditUser] atomically.
func (s *Store) EditUser(ctx context.Context, ses control.Session, name string, edit control.UserEdit) error {
	const op = "store user"
	return s.do(ctx, op, func() error {
		if err := s.session(op, ses); err != nil {
			return err
		}
		u, exists := s.users[name]
		u = u.Clone()
		keep, err := edit(&u, exists)
		if err != nil {
			return err
		}
		if !keep {
			delete(s.users, name)
			return nil
		}
		if err := control.CheckUser(op, u); err != nil {
			return err
		}
		u.CreatedAt, u.ChangedAt = control.Instant(u.CreatedAt), control.Instant(u.ChangedAt)
		s.users[name] = u.Clone()
		return nil
	})
}

// DeleteUser deletes a user.
func (s *Store) DeleteUser(ctx context.Context, ses control.Session, name string) error {
	const op = "delete user"
	return s.do(ctx, op, func() (err error) {
		if err := s.session(op, ses); err != nil {
			return err
		}
		_, exists := s.users[name]
		if err := control.CheckDeleteUser(op, name, exists); err != nil {
			return err
		}
		delete(s.users, name)
		return nil
	})
}

// User returns a user.
func (s *Store) User(ctx context.Context, name string) (u control.User, ok bool, err error) {
	err = s.do(ctx, "read user", func() (err error) {
		u, ok = s.users[name]
		u = u.Clone()
		return nil
	})
	return u, ok, err
}

// Users returns all users, sorted by name.
func (s *Store) Users(ctx context.Context) (out []control.User, err error) {
	err = s.do(ctx, "list users", func() (err error) {
		for _, name := range slices.Sorted(maps.Keys(s.users)) {
			out = append(out, s.users[name].Clone())
		}
		return nil
	})
	return out, err
}

// Secret returns the cluster secret.
func (s *Store) Secret(ctx context.Context) (out []byte, err error) {
	err = s.do(ctx, "read cluster secret", func() (err error) {
		out = bytes.Clone(s.secret)
		return nil
	})
	return out, err
}
