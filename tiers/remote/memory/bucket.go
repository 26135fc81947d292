// Package memory implements an in-memory bucket for tests, with fault injection and a call log. As
// in S3, ETags are MD5 digests, listings are in byte order and writes are atomic. It accepts only
// the requests that every supported store accepts.
package memory

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/internal/contract"
)

// Bucket implements remote.Bucket in memory. It is safe for concurrent use.
type Bucket struct {
	mu      sync.Mutex
	objects map[string]object
	under   map[string]int // the number of objects in and below each directory
	now     func() time.Time
	caps    remote.Caps
	lenient bool
	closed  bool

	seq    int
	log    []Call
	faults []*faultState
}

// object is never changed, only replaced.
type object struct {
	body     []byte
	etag     string
	crc      uint32
	modified time.Time
}

var _ remote.Bucket = (*Bucket)(nil)

// New returns an empty bucket.
func New() *Bucket {
	return &Bucket{
		objects: map[string]object{},
		under:   map[string]int{},
		now:     time.Now,
		caps:    remote.Caps{ConditionalPut: true, StoresCRC32C: true},
	}
}

// SetClock makes now the source of modification times.
func (b *Bucket) SetClock(now func() time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.now = now
}

// IgnoreConditions makes the bucket accept every Put, as some object stores do.
func (b *Bucket) IgnoreConditions() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.lenient = true
}

// ForgetCRC makes the bucket stop reporting CRC-32C checksums.
func (b *Bucket) ForgetCRC() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.caps.StoresCRC32C = false
}

// Clone returns a bucket with the same objects and neither faults nor log.
func (b *Bucket) Clone() *Bucket { return b.CloneAnd(func() {}) }

// CloneAnd runs f atomically with Clone.
func (b *Bucket) CloneAnd(f func()) *Bucket {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
	return &Bucket{
		objects: maps.Clone(b.objects), under: maps.Clone(b.under), now: b.now, caps: b.caps, lenient: b.lenient,
	}
}

// Keys returns the sorted keys with the given prefix, bypassing faults and the call log.
func (b *Bucket) Keys(prefix string) []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.keysLocked(prefix)
}

func (b *Bucket) keysLocked(prefix string) []string {
	var keys []string
	for key := range b.objects {
		if strings.HasPrefix(key, prefix) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// Bytes returns a copy of an object, bypassing faults and the call log.
func (b *Bucket) Bytes(key string) ([]byte, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	o, ok := b.objects[key]
	return bytes.Clone(o.body), ok
}

// FlipBit corrupts an object at offset off without updating its checksums, to simulate bit rot.
func (b *Bucket) FlipBit(key string, off int64) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	o, ok := b.objects[key]
	if !ok || off < 0 || off >= int64(len(o.body)) {
		return fmt.Errorf("flip a bit of object %q at byte %d: %w", key, off, remote.ErrNotFound)
	}
	o.body = bytes.Clone(o.body)
	o.body[off] ^= 1
	b.objects[key] = o
	return nil
}

// Put stores an object.
func (b *Bucket) Put(ctx context.Context, key string, body remote.Body, o remote.PutOptions) (out remote.Object, err error) {
	call := Call{Op: OpPut, Key: key, Len: body.Size(), If: o.If}
	err = b.do(ctx, call, func(fault *Fault) error {
		if err := contract.CheckPut(key, body.Size(), o.If); err != nil {
			return err
		}
		content, crc, err := read(body)
		switch {
		case err != nil:
			return err
		case fault != nil && fault.Adrift:
			out, err = b.putLate(ctx, fault.Hold, key, object{body: content, crc: crc}, o.If)
		default:
			out, err = b.put(ctx, key, object{body: content, crc: crc}, o.If)
		}
		return err
	})
	if err != nil {
		return remote.Object{}, remote.Fail("put", key, err)
	}
	return out, nil
}

// putLate runs put once hold is closed, even if the caller's context has ended by then.
func (b *Bucket) putLate(ctx context.Context, hold <-chan struct{}, key string, n object, cond remote.Cond) (remote.Object, error) {
	type result struct {
		out remote.Object
		err error
	}
	done := make(chan result, 1)
	go func() {
		<-hold
		out, err := b.put(context.WithoutCancel(ctx), key, n, cond)
		done <- result{out, err}
	}()
	select {
	case a := <-done:
		return a.out, a.err
	case <-ctx.Done():
		return remote.Object{}, ctx.Err()
	}
}

func (b *Bucket) put(ctx context.Context, key string, n object, cond remote.Cond) (remote.Object, error) {
	sum := md5.Sum(n.body)
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := ctx.Err(); err != nil { // after this check the Put takes effect
		return remote.Object{}, err
	}
	old, ok := b.objects[key]
	if err := cond.Check(ok, old.etag); err != nil && !b.lenient {
		return remote.Object{}, err
	}
	if !ok {
		if err := b.checkNesting(key); err != nil {
			return remote.Object{}, err
		}
		b.countUnderParents(key, 1)
	}
	n.etag, n.modified = `"`+hex.EncodeToString(sum[:])+`"`, b.now().UTC()
	b.objects[key] = n
	return b.describe(key, n), nil
}

// checkNesting rejects a key that is, or is under, the directory of another. Amazon S3 accepts both
// objects, but stores that keep objects in files reject or hide one.
func (b *Bucket) checkNesting(key string) error {
	if b.under[key] > 0 {
		return fmt.Errorf("%w: the key is an existing directory", remote.ErrBadKey)
	}
	for dir := path.Dir(key); dir != "."; dir = path.Dir(dir) {
		if _, ok := b.objects[dir]; ok {
			return fmt.Errorf("%w: a prefix of the key is an existing object", remote.ErrBadKey)
		}
	}
	return nil
}

func (b *Bucket) countUnderParents(key string, change int) {
	for dir := path.Dir(key); dir != "."; dir = path.Dir(dir) {
		if b.under[dir] += change; b.under[dir] == 0 {
			delete(b.under, dir)
		}
	}
}

// read reads a body and verifies its size and CRC-32C.
func read(body remote.Body) ([]byte, uint32, error) {
	r, err := contract.OpenBody(body)
	if err != nil {
		return nil, 0, err
	}
	content := make([]byte, body.Size())
	_, err = io.ReadFull(r, content)
	if cerr := r.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		return nil, 0, fmt.Errorf("read the data to upload: %w", err)
	}
	want, err := remote.BodyCRC32C(body)
	if err != nil {
		return nil, 0, err
	}
	if got := remote.CRC32C(content); got != want {
		return nil, 0, fmt.Errorf("%w: the uploaded data has CRC-32C %08x, expected %08x", remote.ErrChecksum, got, want)
	}
	return content, want, nil
}

func (b *Bucket) describe(key string, o object) remote.Object {
	out := remote.Object{Key: key, Size: int64(len(o.body)), ETag: o.etag, Modified: o.modified}
	if b.caps.StoresCRC32C {
		out.CRC32C, out.HasCRC = o.crc, true
	}
	return out
}

// withoutCRC removes the checksum, which the S3 drivers report neither in a listing nor for a Get.
func withoutCRC(o remote.Object) remote.Object {
	o.CRC32C, o.HasCRC = 0, false
	return o
}

// lookUp returns an object and its description.
func (b *Bucket) lookUp(key string) (object, remote.Object, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	o, ok := b.objects[key]
	if !ok {
		return object{}, remote.Object{}, remote.ErrNotFound
	}
	return o, b.describe(key, o), nil
}

// Get opens an object.
func (b *Bucket) Get(ctx context.Context, key string, r remote.Range) (body io.ReadCloser, out remote.Object, err error) {
	call := Call{Op: OpGet, Key: key, Off: r.Off, Len: r.Len}
	err = b.do(ctx, call, func(fault *Fault) error {
		var o object
		o, out, err = b.lookUp(key)
		if err != nil {
			return err
		}
		if err = (remote.Cond{ETag: r.ETag}).Check(true, out.ETag); err != nil {
			return err
		}
		var off, end int64
		if off, end, err = r.Span(out.Size); err == nil {
			body = fault.body(ctx, o.body[off:end])
		}
		return err
	})
	if err != nil {
		return nil, remote.Object{}, remote.Fail("get", key, err)
	}
	return body, withoutCRC(out), nil
}

// ReadAt reads a part of an object.
func (b *Bucket) ReadAt(ctx context.Context, key string, dst []byte, off int64) (n int, err error) {
	call := Call{Op: OpReadAt, Key: key, Off: off, Len: int64(len(dst))}
	var end error
	err = b.do(ctx, call, func(fault *Fault) error {
		o, out, lerr := b.lookUp(key)
		if lerr != nil {
			return lerr
		}
		from, to, short, serr := remote.ReadAtSpan(len(dst), off, out.Size)
		if serr != nil {
			return serr
		}
		if n, err = io.ReadFull(fault.body(ctx, o.body[from:to]), dst[:to-from]); err != nil {
			return fmt.Errorf("%w: %w", remote.ErrUnavailable, err)
		}
		if short {
			end = io.EOF
		}
		return nil
	})
	if err != nil {
		return n, remote.Fail("read", key, err)
	}
	return n, end
}

// Stat describes an object.
func (b *Bucket) Stat(ctx context.Context, key string) (out remote.Object, err error) {
	err = b.do(ctx, Call{Op: OpStat, Key: key}, func(*Fault) error {
		_, out, err = b.lookUp(key)
		return err
	})
	return out, remote.Fail("stat", key, err)
}

// List yields a snapshot taken at the start of the listing.
func (b *Bucket) List(ctx context.Context, o remote.ListOptions) iter.Seq2[remote.Object, error] {
	return func(yield func(remote.Object, error) bool) {
		var all []remote.Object
		breakAt, broken := -1, error(nil)
		err := b.do(ctx, Call{Op: OpList, Key: o.Prefix}, func(fault *Fault) error {
			if err := contract.CheckList(o); err != nil {
				return err
			}
			all = b.listed(o.Prefix)
			if fault != nil && fault.Cut {
				breakAt, broken = int(fault.CutAfter), fault.Err
			}
			return nil
		})
		if err == nil {
			err = ctx.Err()
		}
		if err != nil {
			yield(remote.Object{}, remote.Fail("list", o.Prefix, err))
			return
		}
		n := 0
		for out := range remote.Select(slices.Values(all), o) {
			if out.Key <= o.StartAfter { // a common prefix
				continue
			}
			if n == breakAt {
				yield(remote.Object{}, remote.Fail("list", o.Prefix, broken))
				return
			}
			n++
			if err := ctx.Err(); err != nil {
				yield(remote.Object{}, remote.Fail("list", o.Prefix, err))
				return
			}
			if !yield(out, nil) {
				return
			}
		}
	}
}

// listed returns the objects whose keys begin with prefix, in order.
func (b *Bucket) listed(prefix string) []remote.Object {
	b.mu.Lock()
	defer b.mu.Unlock()
	keys := b.keysLocked(prefix)
	all := make([]remote.Object, len(keys))
	for i, key := range keys {
		all[i] = withoutCRC(b.describe(key, b.objects[key]))
	}
	return all
}

// Delete removes objects.
func (b *Bucket) Delete(ctx context.Context, keys ...string) error {
	if err := contract.CheckDelete(keys); err != nil {
		return err
	}
	var errs []error
	for _, key := range keys {
		err := b.do(ctx, Call{Op: OpDelete, Key: key}, func(*Fault) error {
			b.mu.Lock()
			defer b.mu.Unlock()
			if _, ok := b.objects[key]; ok {
				b.countUnderParents(key, -1)
			}
			delete(b.objects, key)
			return nil
		})
		errs = append(errs, remote.Fail("delete", key, err))
	}
	return errors.Join(errs...)
}

// AbortStale returns 0, because Put leaves no partial uploads.
func (b *Bucket) AbortStale(ctx context.Context, _ time.Duration) (int, error) {
	return 0, remote.Fail("abort stale uploads", "", b.do(ctx, Call{Op: OpAbort}, func(*Fault) error { return nil }))
}

// Caps reports support for conditional writes and, unless ForgetCRC was called, CRC-32C.
func (b *Bucket) Caps() remote.Caps {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.caps
}

// String returns the bucket's URL.
func (*Bucket) String() string { return "memory:" }

// Close makes every later call fail.
func (b *Bucket) Close() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
	return nil
}
