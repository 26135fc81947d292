// Package users stores SASL credentials and authenticates clients.
//
// A user is a control database row with a name and keys derived from a password. PLAIN and both SCRAM
// mechanisms verify the same keys. A [Login] is one authentication attempt on one connection.
//
// # Invariants
//
//   - Passwords are never stored, logged or sent.
//   - An unknown user is indistinguishable from a wrong password: responses, steps and work are the
//     same. Keys supplied through [Directory.Alter] keep the client's salt and iteration count.
//   - A change is in the bucket before it is acknowledged, so a rebuild neither loses nor restores
//     a user.
//
// # Without the database
//
// While a cluster's control database is unreachable, logins use a copy of the users, which each node
// renews right after every change. A change made at the moment of the failure can be missing until
// the database returns.
package users

import (
	"cmp"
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

// Options configures a Directory.
type Options struct {
	Store   control.Store
	Session control.Session
	Publish func(context.Context) error // writes a snapshot to the bucket; nil without a bucket
	Now     func() time.Time            // nil: time.Now
	Shared  bool                        // other nodes change users too

	PublishLater func() // as in control.DocumentWriter
}

// Directory manages the users of the cluster. It is safe for concurrent use.
type Directory struct {
	o       Options
	secret  []byte              // cluster secret, from which decoy keys are derived
	deleted atomic.Int64        // number of deletions through this Directory
	work    *semaphore.Weighted // limits concurrent password hashing, leaving one CPU free

	failures              atomic.Int64 // number of failed publishes
	failuresAtLastPublish atomic.Int64 // value of failures when the last successful publish began

	copied atomic.Pointer[userCopy] // nil without KeepCopy

	changes sync.Mutex // serializes read-modify-write cycles

	mu       sync.Mutex
	cacheKey [32]byte // per-process HMAC key for the password cache
	verified map[string][32]byte

	confirmed map[string]Who // last successful lookup by Gone; guarded by mu
}

// Open returns the directory of a store.
func Open(ctx context.Context, o Options) (*Directory, error) {
	if o.Now == nil {
		o.Now = time.Now
	}
	secret, err := o.Store.Secret(ctx)
	if err != nil {
		return nil, tiers.E(tiers.Other, "open users", "control database", "%w", err)
	}
	d := &Directory{o: o, secret: secret, work: semaphore.NewWeighted(int64(max(1, runtime.GOMAXPROCS(0)-1))), verified: map[string][32]byte{}, confirmed: map[string]Who{}}
	_, _ = rand.Read(d.cacheKey[:]) // crypto/rand.Read never returns an error
	return d, nil
}

// List returns all users, sorted by name.
func (d *Directory) List(ctx context.Context) ([]control.User, error) { return d.o.Store.Users(ctx) }

// Create adds a user. Error kinds: UserExists, InvalidRequest, and RemoteUnavailable if the change
// has not reached the bucket.
func (d *Directory) Create(ctx context.Context, u control.User) error { return d.put(ctx, u, false) }

// SetKeys replaces a user's password, or fails with UserNotFound. Open connections are unaffected.
func (d *Directory) SetKeys(ctx context.Context, u control.User) error { return d.put(ctx, u, true) }

func (d *Directory) put(ctx context.Context, u control.User, replace bool) error {
	d.changes.Lock()
	err := d.store(ctx, u, replace)
	d.changes.Unlock()
	return d.publishResult(ctx, "store user", u.Name, err)
}

// store stores a user. The caller holds changes.
func (d *Directory) store(ctx context.Context, u control.User, replace bool) error {
	u.CreatedAt = d.o.Now()
	u.ChangedAt = u.CreatedAt
	return d.o.Store.PutUser(ctx, d.o.Session, u, replace)
}

// Delete deletes a user. The user's connections are closed at their next request.
func (d *Directory) Delete(ctx context.Context, name string) error {
	d.changes.Lock()
	err := d.remove(ctx, name)
	d.changes.Unlock()
	return d.publishResult(ctx, "delete user", name, err)
}

// CheckDelete returns the error with which Delete would refuse, and changes nothing.
func (d *Directory) CheckDelete(ctx context.Context, name string) error {
	_, exists, err := d.o.Store.User(ctx, name)
	if err != nil {
		return err
	}
	return control.CheckDeleteUser("delete user", name, exists)
}

// remove deletes a user. The caller holds changes.
func (d *Directory) remove(ctx context.Context, name string) error {
	if err := d.o.Store.DeleteUser(ctx, d.o.Session, name); err != nil {
		return err
	}
	d.forget(name)
	return nil
}

// forget ends the logins of a deleted user.
func (d *Directory) forget(name string) {
	d.deleted.Add(1)
	d.mu.Lock()
	delete(d.verified, name)
	delete(d.confirmed, name)
	d.mu.Unlock()
}

// publishResult publishes a change whose local result is err. UserExists and UserNotFound also publish
// if an earlier publish may have failed, here or on another node, because the call may be a retry.
func (d *Directory) publishResult(ctx context.Context, op, name string, err error) error {
	kind := tiers.KindOf(err)
	unpublished := d.o.Shared || d.failures.Load() > d.failuresAtLastPublish.Load()
	if err == nil || unpublished && (kind == tiers.UserExists || kind == tiers.UserNotFound) {
		err = cmp.Or(d.publish(ctx, op, name), err)
	}
	if err != nil && ctx.Err() != nil && d.o.PublishLater != nil {
		d.o.PublishLater()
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
			"the change is in effect, but backing it up to the bucket failed, so a rebuild from the bucket would lose it; repeat the request: %w", err)
	}
	d.failuresAtLastPublish.Store(failures)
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
