package users

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// A cluster keeps serving while its database fails over, so clients must be able to log in. The
// store stays the authority whenever it answers. Otherwise a login uses a copy of the users that was
// at most copyEvery old when the store became unreachable.

const (
	copyEvery = 5 * time.Second
	// lookupWait is how long a login waits for the store if there is a copy.
	lookupWait = 2 * time.Second
)

// userCopy is all users as of one moment. It is never modified.
type userCopy struct {
	users  map[string]control.User
	outage bool // the last attempt to replace it failed
}

// KeepCopy maintains the copy of the users until ctx ends.
func (d *Directory) KeepCopy(ctx context.Context) {
	for {
		attempt, cancel := context.WithTimeout(ctx, copyEvery)
		all, err := d.o.Store.Users(attempt)
		cancel()
		if old := d.copied.Load(); err == nil {
			next := &userCopy{users: make(map[string]control.User, len(all))}
			for _, u := range all {
				next.users[u.Name] = u
			}
			d.copied.Store(next)
		} else if old != nil {
			d.copied.Store(&userCopy{old.users, true})
		}
		select {
		case <-time.After(copyEvery):
		case <-ctx.Done():
			return
		}
	}
}

// lookUp returns a user from the store, or from the copy if the store is unreachable.
func (d *Directory) lookUp(ctx context.Context, name string) (control.User, bool, error) {
	c := d.copied.Load()
	if c == nil {
		return d.o.Store.User(ctx, name)
	}
	wait := lookupWait
	if c.outage {
		wait /= 8
	}
	attempt, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	u, ok, err := d.o.Store.User(attempt, name)
	if ctx.Err() == nil && err != nil && (attempt.Err() != nil || tiers.KindOf(err) == tiers.TimedOut) {
		u, ok = c.users[name]
		return u, ok, nil
	}
	return u, ok, err
}
