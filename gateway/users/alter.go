package users

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/sha512"
	"hash"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// Change sets or deletes a user's keys for one SCRAM mechanism.
type Change struct {
	Mechanism  Mechanism
	Forget     bool   // delete the keys; the remaining fields are ignored
	Salted     []byte // the SaltedPassword of RFC 5802
	Salt       []byte
	Iterations int
}

// Alter atomically changes a user's keys for the given mechanisms. It creates a missing user and
// deletes one that loses its last keys.
//
// A mechanism without keys holds the decoy keys of an unknown user. Logins then fail in the same
// way, and older releases can still read the row.
//
// Error kinds: InvalidRequest, UserNotFound if there are no keys to delete, and RemoteUnavailable
// if the change has not reached the bucket.
func (d *Directory) Alter(ctx context.Context, name string, changes []Change) error {
	d.changes.Lock()
	err := d.alter(ctx, name, changes)
	d.changes.Unlock()
	return d.publishResult(ctx, "alter user", name, err)
}

func (d *Directory) alter(ctx context.Context, name string, changes []Change) error {
	keep := true
	err := control.EditUser(ctx, d.o.Store, d.o.Session, name, func(u *control.User, exists bool) (bool, error) {
		now := d.o.Now()
		if !exists {
			*u = d.decoy(name)
			u.CreatedAt = now
		}
		err := d.apply(u, changes)
		u.ChangedAt, keep = now, !exists || len(d.Scrams(*u)) > 0
		return keep, err
	})
	if err == nil && !keep {
		d.forget(name)
	}
	return err
}

func (d *Directory) apply(u *control.User, changes []Change) error {
	const op = "alter user"
	name := u.Name
	for _, c := range changes {
		h, keys := keysFor(u, c.Mechanism)
		switch {
		case keys == nil:
			return tiers.E(tiers.InvalidRequest, op, name, "cannot set credentials for mechanism %s; use %s or %s", c.Mechanism, ScramSHA256, ScramSHA512)
		case c.Forget && !d.has(*u, c.Mechanism):
			return tiers.E(tiers.UserNotFound, op, name, "the user has no credentials for mechanism %s", c.Mechanism)
		case c.Forget:
			none := d.decoy(name)
			_, without := keysFor(&none, c.Mechanism)
			*keys = *without
		case len(c.Salted) != h().Size():
			return tiers.E(tiers.InvalidRequest, op, name, "a salted password for %s must have %d bytes, not %d", c.Mechanism, h().Size(), len(c.Salted))
		default:
			*keys = control.Keys{Salt: c.Salt, Iterations: c.Iterations, Stored: storedKey(h, c.Salted), Server: mac(h, c.Salted, "Server Key")}
		}
	}
	return nil
}

// Scrams returns the iteration count of each mechanism for which u has keys.
func (d *Directory) Scrams(u control.User) map[Mechanism]int {
	out := map[Mechanism]int{}
	for _, m := range []Mechanism{ScramSHA256, ScramSHA512} {
		if d.has(u, m) {
			_, keys := keysFor(&u, m)
			out[m] = keys.Iterations
		}
	}
	return out
}

// has reports whether u has real keys, as opposed to decoys, for m.
func (d *Directory) has(u control.User, m Mechanism) bool {
	none := d.decoy(u.Name)
	_, keys := keysFor(&u, m)
	_, without := keysFor(&none, m)
	return !bytes.Equal(keys.Stored, without.Stored)
}

// keysFor returns the hash and u's keys for a SCRAM mechanism, and nil for any other.
func keysFor(u *control.User, m Mechanism) (func() hash.Hash, *control.Keys) {
	switch m {
	case ScramSHA256:
		return sha256.New, &u.SHA256
	case ScramSHA512:
		return sha512.New, &u.SHA512
	default:
		return nil, nil
	}
}
