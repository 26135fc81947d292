package control

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// User holds a user's SCRAM credentials (RFC 5802) for SHA-256 and SHA-512. The password is not
// stored.
type User struct {
	Name      string
	SHA256    Keys
	SHA512    Keys
	CreatedAt time.Time
	ChangedAt time.Time // last key change
}

// Keys are derived from a password. Leaked keys allow offline guessing and impersonating the
// server, but are not enough to log in.
type Keys struct {
	Salt       []byte
	Iterations int
	Stored     []byte // StoredKey: the hash of the client's key
	Server     []byte // ServerKey
}

// Limits of a user's row.
const (
	MaxUserName   = 255     // bytes
	MinIterations = 4096    // RFC 7677
	MaxIterations = 1 << 20 // more would make a login take over a second
	maxSalt       = 64      // bytes
	secretSize    = 32      // bytes
)

// Clone returns a deep copy of u.
func (u User) Clone() User {
	u.SHA256, u.SHA512 = u.SHA256.clone(), u.SHA512.clone()
	return u
}

func (k Keys) clone() Keys {
	k.Salt, k.Stored, k.Server = bytes.Clone(k.Salt), bytes.Clone(k.Stored), bytes.Clone(k.Server)
	return k
}

// CheckUserName validates a user name. It rejects path and line separators, and characters that
// clients encode inconsistently.
func CheckUserName(op, name string) error {
	const extra = "._@+-"
	for i := range len(name) {
		b := name[i]
		plain := b >= 'a' && b <= 'z' || b >= 'A' && b <= 'Z' || b >= '0' && b <= '9'
		if !plain && (i == 0 || strings.IndexByte(extra, b) < 0) {
			return tiers.E(tiers.InvalidRequest, op, "", "invalid user name %q: use letters, digits and %s, and begin with a letter or digit", name, extra)
		}
	}
	if name == "" || len(name) > MaxUserName {
		return tiers.E(tiers.InvalidRequest, op, "", "the user name must have 1 to %d characters, got %d", MaxUserName, len(name))
	}
	return nil
}

// CheckUser validates u.
func CheckUser(op string, u User) error {
	if err := CheckUserName(op, u.Name); err != nil {
		return err
	}
	for _, k := range []struct {
		hash string
		Keys
		size int
	}{{"SHA-256", u.SHA256, sha256.Size}, {"SHA-512", u.SHA512, sha512.Size}} {
		switch {
		case len(k.Stored) != k.size || len(k.Server) != k.size:
			return tiers.E(tiers.InvalidRequest, op, u.Name, "SCRAM keys for %s must be %d bytes; the stored key has %d and the server key %d", k.hash, k.size, len(k.Stored), len(k.Server))
		case len(k.Salt) < 8 || len(k.Salt) > maxSalt:
			return tiers.E(tiers.InvalidRequest, op, u.Name, "the salt must be 8 to %d bytes; the salt for %s has %d", maxSalt, k.hash, len(k.Salt))
		case k.Iterations < MinIterations || k.Iterations > MaxIterations:
			return tiers.E(tiers.InvalidRequest, op, u.Name, "invalid SCRAM iteration count %d for %s: choose %d to %d", k.Iterations, k.hash, MinIterations, MaxIterations)
		}
	}
	return nil
}

// CheckPutUser checks that a user exists when replaced and does not when created.
func CheckPutUser(op string, u User, replace, exists bool) error {
	switch {
	case exists && !replace:
		return tiers.E(tiers.UserExists, op, u.Name, "choose another name, or change this user's password")
	case !exists && replace:
		return tiers.E(tiers.UserNotFound, op, u.Name, "check the user name")
	}
	return CheckUser(op, u)
}

// CheckDeleteUser checks that a user exists when deleted.
func CheckDeleteUser(op, name string, exists bool) error {
	if !exists {
		return tiers.E(tiers.UserNotFound, op, name, "check the user name")
	}
	return nil
}

// UserEdit changes a user, which is the zero value unless it exists. It returns false to delete the
// user. It may run more than once, and must not use the store.
type UserEdit func(u *User, exists bool) (keep bool, err error)

// EditUser reads, changes and stores a user, so that no change by another node is lost. If s lacks
// the optional method EditUser, the steps are separate, and the caller must serialize them.
func EditUser(ctx context.Context, s Store, ses Session, name string, edit UserEdit) error {
	if editor, ok := s.(UserEditStore); ok {
		return editor.EditUser(ctx, ses, name, edit)
	}
	u, exists, err := s.User(ctx, name)
	if err != nil {
		return err
	}
	switch keep, err := edit(&u, exists); {
	case err != nil:
		return err
	case keep:
		return s.PutUser(ctx, ses, u, exists)
	case exists:
		return s.DeleteUser(ctx, ses, name)
	}
	return nil
}

func (st State) validUsers() error {
	if n := len(st.Secret); n != 0 && n != secretSize {
		return fmt.Errorf("the cluster secret has %d bytes, expected %d", n, secretSize)
	}
	names := make(map[string]bool, len(st.Users))
	for _, u := range st.Users {
		if err := CheckUser("check state", u); err != nil {
			return err
		}
		if names[u.Name] {
			return fmt.Errorf("duplicate user %q", u.Name)
		}
		names[u.Name] = true
	}
	return nil
}

// RandomSecret generates a cluster secret from r, or from the operating system if r is nil.
func RandomSecret(r io.Reader) ([]byte, error) {
	if r == nil {
		r = rand.Reader
	}
	secret := make([]byte, secretSize)
	if _, err := io.ReadFull(r, secret); err != nil {
		return nil, tiers.E(tiers.Other, "generate secret", "", "read random bytes: %w", err)
	}
	return secret, nil
}
