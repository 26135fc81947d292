// Package users knows who may connect, and finds out who does.
//
// A user is a row of the control plane: a name, and keys that were made of a password
// (keys.go). PLAIN and both SCRAMs check the same ones. A Login is one try to show
// who somebody is; it belongs to the connection that it came on.
//
// # Invariants
//
//   - No password is kept, logged or sent to anybody.
//   - A name without a user is treated like one with another password: the same
//     answers, in the same number of steps, after the same work. Keys that a client
//     has made (alter.go) have the salt and the work that it chose.
//   - A change is in the bucket before it is answered, so that a rebuild neither locks
//     anybody out nor lets anybody back in.
package users

import (
	"context"
	"crypto/rand"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// Options is what a directory is handed.
type Options struct {
	Store   control.Store
	Session control.Session
	Publish func(context.Context) error // puts the control plane into the bucket; nil: there is none
	Now     func() time.Time            // nil: time.Now
}

// Directory is the users of the cluster. It is safe for concurrent use.
type Directory struct {
	o       Options
	secret  []byte              // of the cluster: of it come the keys of names without a user
	deleted atomic.Int64        // counts deletions, so that a connection knows when to ask again
	work    *semaphore.Weighted // of those who try passwords: they leave others a processor

	failures atomic.Int64 // how often the bucket has not taken a change
	mended   atomic.Int64 // of these, how many it had when it last took one

	changes sync.Mutex // held from reading a user to storing what became of it

	mu    sync.Mutex
	own   [32]byte // of this process: what right passwords are remembered under
	right map[string][32]byte

	confirmed map[string]Who // last successful lookup by Gone; guarded by mu
}

// Open returns the directory of a store.
func Open(ctx context.Context, o Options) (*Directory, error) {
	if o.Now == nil {
		o.Now = time.Now
	}
	secret, err := o.Store.Secret(ctx)
	if err != nil {
		return nil, tiers.E(tiers.Other, "open users", "control plane", "%w", err)
	}
	d := &Directory{o: o, secret: secret, work: semaphore.NewWeighted(int64(max(1, runtime.GOMAXPROCS(0)-1))), right: map[string][32]byte{}, confirmed: map[string]Who{}}
	_, _ = rand.Read(d.own[:]) // it never fails: the program would end
	return d, nil
}

// List returns all users by name.
func (d *Directory) List(ctx context.Context) ([]control.User, error) { return d.o.Store.Users(ctx) }

// Create adds a user. Error kinds: UserExists, InvalidRequest, and RemoteUnavailable
// if the bucket does not know of it yet.
func (d *Directory) Create(ctx context.Context, u control.User) error { return d.put(ctx, u, false) }

// SetKeys gives a user another password: UserNotFound if there is none of the name.
// Connections that are open go on.
func (d *Directory) SetKeys(ctx context.Context, u control.User) error { return d.put(ctx, u, true) }

func (d *Directory) put(ctx context.Context, u control.User, replace bool) error {
	d.changes.Lock()
	err := d.store(ctx, u, replace)
	d.changes.Unlock()
	return d.settle(ctx, "store user", u.Name, err)
}

// store needs changes to be held.
func (d *Directory) store(ctx context.Context, u control.User, replace bool) error {
	u.CreatedAt = d.o.Now()
	u.ChangedAt = u.CreatedAt
	return d.o.Store.PutUser(ctx, d.o.Session, u, replace)
}

// Delete removes a user. Its connections end with their next request.
func (d *Directory) Delete(ctx context.Context, name string) error {
	d.changes.Lock()
	err := d.forget(ctx, name)
	d.changes.Unlock()
	return d.settle(ctx, "delete user", name, err)
}

// forget needs changes to be held.
func (d *Directory) forget(ctx context.Context, name string) error {
	if err := d.o.Store.DeleteUser(ctx, d.o.Session, name); err != nil {
		return err
	}
	d.deleted.Add(1)
	d.mu.Lock()
	delete(d.right, name)
	delete(d.confirmed, name)
	d.mu.Unlock()
	return nil
}

// settle has the bucket know of a change before it is answered; err is what became of that
// here. If it says that there is nothing to change, an earlier try may have done it that did
// not reach the bucket.
func (d *Directory) settle(ctx context.Context, op, name string, err error) error {
	kind := tiers.KindOf(err)
	if err == nil || d.failures.Load() > d.mended.Load() && (kind == tiers.UserExists || kind == tiers.UserNotFound) {
		if err := d.publish(ctx, op, name); err != nil {
			return err
		}
	}
	return err
}

func (d *Directory) publish(ctx context.Context, op, name string) error {
	if d.o.Publish == nil {
		return nil
	}
	failures := d.failures.Load()
	if err := d.o.Publish(ctx); err != nil {
		d.failures.Add(1)
		return tiers.E(tiers.RemoteUnavailable, op, name,
			"it is done here, but not in the bucket: until the next snapshot a rebuild would not know of it: %w", err)
	}
	d.mended.Store(failures)
	return nil
}

// Who identifies an authenticated user.
type Who struct {
	Name    string
	created time.Time
	deleted int64     // Directory.deleted before the last lookup
	checked time.Time // when the last lookup began
}

// recheckInterval bounds how long a deletion through another node goes unnoticed.
const recheckInterval = time.Second

func (w Who) fresh(deleted int64) bool {
	return w.deleted == deleted && time.Since(w.checked) < recheckInterval
}

// Gone reports whether the user was deleted after authenticating, even if the name has been reused.
// It detects a deletion through this Directory immediately, and one through another node within a
// second. The connections of one user share their lookups.
func (d *Directory) Gone(ctx context.Context, w *Who) (bool, error) {
	n := d.deleted.Load()
	if w.fresh(n) {
		return false, nil
	}
	d.mu.Lock()
	shared := d.confirmed[w.Name]
	d.mu.Unlock()
	if shared.fresh(n) && shared.created.Equal(w.created) {
		*w = shared
		return false, nil
	}
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, recheckInterval)
	defer cancel()
	u, ok, err := d.o.Store.User(ctx, w.Name)
	if err != nil {
		w.checked = time.Now() // an unavailable store must not delay every request
		return false, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if !ok || !u.CreatedAt.Equal(w.created) {
		delete(d.confirmed, w.Name)
		return true, nil
	}
	w.deleted, w.checked = n, began
	d.confirmed[w.Name] = *w
	return false, nil
}
