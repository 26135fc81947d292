package sqlstore

import (
	"bytes"
	"context"

	"github.com/strandline-io/strandline/gateway/control"
)

const userColumns = "name, created_at, changed_at, salt256, iterations256, stored256, server256, salt512, iterations512, stored512, server512"

func scanUser(row Row) control.User {
	keys := func(at int) control.Keys {
		return control.Keys{
			Salt: bytes.Clone(row.Bytes(at)), Iterations: int(row.Int(at + 1)),
			Stored: bytes.Clone(row.Bytes(at + 2)), Server: bytes.Clone(row.Bytes(at + 3)),
		}
	}
	return control.User{Name: row.Text(0), CreatedAt: instant(row, 1), ChangedAt: instant(row, 2), SHA256: keys(3), SHA512: keys(7)}
}

func insertUser(tx txn, u control.User) error {
	a, b := u.SHA256, u.SHA512
	return tx.Exec(upsert("users", "name", userColumns),
		u.Name, u.CreatedAt.UnixMilli(), u.ChangedAt.UnixMilli(),
		a.Salt, int64(a.Iterations), a.Stored, a.Server, b.Salt, int64(b.Iterations), b.Stored, b.Server)
}

func readUsers(tx txn) (out []control.User, err error) {
	err = tx.Query("SELECT "+userColumns+" FROM users ORDER BY name", nil, func(row Row) error {
		out = append(out, scanUser(row))
		return nil
	})
	return out, err
}

func readUser(tx txn, name string) (u control.User, ok bool, err error) {
	ok, err = tx.one("SELECT "+userColumns+" FROM users WHERE name = $1", []any{name}, func(row Row) error {
		u = scanUser(row)
		return nil
	})
	return u, ok, err
}

// PutUser stores a user.
func (s *Store) PutUser(ctx context.Context, ses control.Session, u control.User, replace bool) error {
	const op = "store user"
	return s.write(ctx, op, func(tx txn) error {
		if err := checkSession(tx, op, ses); err != nil {
			return err
		}
		was, exists, err := readUser(tx, u.Name)
		if err != nil {
			return err
		}
		if err := control.CheckPutUser(op, u, replace, exists); err != nil {
			return err
		}
		if exists {
			u.CreatedAt = was.CreatedAt
		}
		return insertUser(tx, u)
	})
}

// EditUser implements [control.EditUser] in one transaction.
func (s *Store) EditUser(ctx context.Context, ses control.Session, name string, edit control.UserEdit) error {
	const op = "store user"
	return s.write(ctx, op, func(tx txn) error {
		if err := checkSession(tx, op, ses); err != nil {
			return err
		}
		u, exists, err := readUser(tx, name)
		if err != nil {
			return err
		}
		keep, err := edit(&u, exists)
		if err != nil {
			return err
		}
		if !keep {
			return tx.Exec("DELETE FROM users WHERE name = $1", name)
		}
		if err := control.CheckUser(op, u); err != nil {
			return err
		}
		return insertUser(tx, u)
	})
}

// DeleteUser deletes a user.
func (s *Store) DeleteUser(ctx context.Context, ses control.Session, name string) error {
	const op = "delete user"
	return s.write(ctx, op, func(tx txn) error {
		if err := checkSession(tx, op, ses); err != nil {
			return err
		}
		_, exists, err := readUser(tx, name)
		if err != nil {
			return err
		}
		if err := control.CheckDeleteUser(op, name, exists); err != nil {
			return err
		}
		return tx.Exec("DELETE FROM users WHERE name = $1", name)
	})
}

// User returns a user.
func (s *Store) User(ctx context.Context, name string) (u control.User, ok bool, err error) {
	err = s.read(ctx, "read user", func(tx txn) (err error) {
		u, ok, err = readUser(tx, name)
		return err
	})
	return u, ok, err
}

// Users returns all users sorted by name.
func (s *Store) Users(ctx context.Context) (out []control.User, err error) {
	err = s.read(ctx, "list users", func(tx txn) (err error) {
		out, err = readUsers(tx)
		return err
	})
	return out, err
}
