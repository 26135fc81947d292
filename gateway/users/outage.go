package users

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// A cluster keeps serving while its database fails over, so clients must be able to log in. The
// store stays the authority whenever it answers. Otherwise a login uses a copy of the users. An outage
// can be long, so the copy follows each change at once: an outdated one would accept a revoked password.

const (
	// copyEvery limits the age of the copy if a change is not announced.
	copyEvery = 5 * time.Second
	// lookupWait is how long a login waits for the store if there is a copy.
	lookupWait = 2 * time.Second
)

// userCopy is all users as of one moment. It is never modified.
type userCopy struct {
	users  map[string]control.User
	outage bool // the last attempt to replace it failed
}

// ChangeFeed returns a number that grows after any node has changed a user, and a channel that is
// closed when the number may have changed.
type ChangeFeed func() (version int64, changed <-chan struct{})

// KeepCopy maintains the copy of the users until ctx ends.
func (d *Directory) KeepCopy(ctx context.Context, feed ChangeFeed) {
	for ctx.Err() == nil {
		copied, changed := feed()
		d.copyUsers(ctx)
		period, cancel := context.WithTimeout(ctx, copyEvery)
		for version := copied; version == copied && period.Err() == nil; version, changed = feed() {
			select {
			case <-changed:
			case <-period.Done():
			}
		}
		cancel()
	}
}

func (d *Directory) copyUsers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, copyEvery)
	defer cancel()
	all, err := d.o.Store.Users(ctx)
	if old := d.copied.Load(); err == nil {
		next := &userCopy{users: make(map[string]control.User, len(all))}
		for _, u := range all {
			next.users[u.Name] = u
		}
		d.copied.Store(next)
	} else if old != nil {
		d.copied.Store(&userCopy{old.users, true})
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
