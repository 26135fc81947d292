package dataset

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/deleter"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Prefix precedes the ID in the key of a set's object.
const Prefix = "datasets/"

// idleTime is how long a set stays in memory after it was last loaded.
const idleTime = 5 * time.Minute

// Errors that the methods of a Store wrap.
var (
	ErrNotFound = errors.New("no such data set")
	ErrExists   = errors.New("another data set has this ID")
)

// Store keeps sets by ID. An ID is a valid object key (see remote.CheckKey), such as "erase/ID".
//
// Sets are cached in memory only. Every Load checks the object first, so no node returns a deleted
// set, and other nodes release theirs within idleTime. A Store is safe for concurrent use.
type Store struct {
	open func() (remote.Bucket, error)

	mu     sync.Mutex
	cached map[string]*entry // by ID
}

// entry is a cached set. Its lock is a channel, so that a caller can stop waiting for a download.
type entry struct {
	expiry *time.Timer
	used   time.Time
	lock   chan struct{} // guards etag and set
	etag   string
	set    *Set
}

// NewStore returns a store in the bucket that open returns. Every operation calls open.
func NewStore(open func() (remote.Bucket, error)) *Store {
	return &Store{open: open, cached: map[string]*entry{}}
}

// Put stores a set under a new ID. It may be repeated with the same Set.
//
// A set that is too large for a conditional write first reserves the ID with its header alone, and
// then overwrites that. The reservation has the set's own key, so it also excludes writers of release
// 0.3.0, and their readers reject it as corrupt. It stays after a failure, because the upload may
// still arrive and must not replace another set.
func (s *Store) Put(ctx context.Context, id string, set *Set) error {
	return s.put(ctx, id, set.stored[:headerSize], remote.BytesBody(set.stored))
}

// PutTable stores a table in the same way as Put.
func (s *Store) PutTable(ctx context.Context, id string, t *Table) error {
	size, err := t.seal()
	if err != nil {
		return err
	}
	return s.put(ctx, id, t.header(), remote.ReaderAtBody(t.content(), 0, size))
}

// LoadTable downloads a set without values or a recorded encoding, and does not cache it. The caller
// must close the table. See NewTable for create.
func (s *Store) LoadTable(ctx context.Context, id string, create func() (Scratch, error)) (*Table, error) {
	const op = "load data set"
	b, err := s.open()
	if err != nil {
		return nil, err
	}
	body, o, err := b.Get(ctx, Prefix+id, remote.Range{})
	if err != nil {
		return nil, failure(op, id, err)
	}
	defer func() { _ = body.Close() }() // it was only read
	if isReservation(o) {
		return nil, failure(op, id, remote.ErrNotFound)
	}
	t := NewTable(create)
	if err := t.read(body); err != nil {
		t.Close()
		return nil, tiers.E(tiers.RemoteUnavailable, op, id, "%w", err)
	}
	return t, nil
}

func (s *Store) put(ctx context.Context, id string, ownHeader []byte, whole remote.Body) error {
	const op = "store data set"
	b, err := s.open()
	if err != nil {
		return err
	}
	first := whole
	if whole.Size() > remote.MaxConditional {
		first = remote.BytesBody(ownHeader)
	}
	o, err := b.Put(ctx, Prefix+id, first, remote.PutOptions{If: remote.Cond{Absent: true}})
	if errors.Is(err, remote.ErrPrecondition) {
		var header []byte // its random salt identifies a set
		if o, header, err = readHeader(ctx, b, id); err == nil && !bytes.Equal(header, ownHeader) {
			return tiers.E(tiers.Conflict, op, id, "%w", ErrExists)
		}
	}
	if err == nil && isReservation(o) {
		_, err = b.Put(ctx, Prefix+id, whole, remote.PutOptions{})
	}
	return failure(op, id, err)
}

func readHeader(ctx context.Context, b remote.Bucket, id string) (remote.Object, []byte, error) {
	body, o, err := b.Get(ctx, Prefix+id, remote.Range{Len: headerSize})
	if err != nil {
		return o, nil, err
	}
	header, err := io.ReadAll(io.LimitReader(body, headerSize))
	return o, header, errors.Join(err, body.Close())
}

// isReservation reports whether an object is only a header. Even an empty set is longer.
func isReservation(o remote.Object) bool { return o.Size == headerSize }

// Load returns a stored set. Concurrent callers share one download and one copy.
func (s *Store) Load(ctx context.Context, id string) (*Set, error) {
	const op = "load data set"
	info, err := s.Stat(ctx, id)
	if err != nil {
		return nil, err
	}
	e := s.entry(id)
	select {
	case e.lock <- struct{}{}:
		defer func() { <-e.lock }()
	case <-ctx.Done():
		return nil, failure(op, id, context.Cause(ctx))
	}
	if e.set != nil && e.etag == info.etag {
		return e.set, nil
	}
	b, err := s.open()
	if err != nil {
		return nil, err
	}
	var set *Set
	o, damage, err := remote.ReadSound(ctx, b, Prefix+id, maxSize, func(stored []byte) (err error) {
		set, err = decode(stored)
		return err
	})
	switch {
	case err != nil, errors.Is(damage, remote.ErrNotFound):
		return nil, failure(op, id, errors.Join(err, damage))
	case damage != nil:
		return nil, tiers.E(tiers.CorruptMessage, op, id, "the stored object is corrupt; submit the keys again: %w", damage)
	}
	e.set, e.etag = set, o.ETag
	s.postpone(id)
	return set, nil
}

// entry returns the cache entry of a set and postpones its expiry.
func (s *Store) entry(id string) *entry {
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.cached[id]
	if e == nil {
		e = &entry{lock: make(chan struct{}, 1), expiry: time.AfterFunc(idleTime, func() { s.expire(id) })}
		s.cached[id] = e
	}
	e.touch()
	return e
}

// postpone restarts the idle time of a set, unless it was forgotten.
func (s *Store) postpone(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := s.cached[id]; e != nil {
		e.touch()
	}
}

// touch restarts the idle time. The caller must hold Store.mu.
func (e *entry) touch() {
	e.used = time.Now()
	e.expiry.Reset(idleTime)
}

// expire forgets an idle set. A download can take longer than idleTime, and its set must be there for the next caller.
func (s *Store) expire(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch e := s.cached[id]; {
	case e == nil, time.Since(e.used) < idleTime: // it was used after the timer had fired
	case len(e.lock) > 0:
		e.touch()
	default:
		delete(s.cached, id)
	}
}

func (s *Store) forget(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := s.cached[id]; e != nil {
		e.expiry.Stop()
		delete(s.cached, id)
	}
}

// Delete removes a set and this node's cached copy. A missing set is not an error.
func (s *Store) Delete(ctx context.Context, checks deleter.Checks, why deleter.Reason, id string) error {
	b, err := s.open()
	if err != nil {
		return err
	}
	defer s.forget(id)
	permit, err := checks.Allow(ctx, b, why)
	if err != nil {
		return err
	}
	return failure("delete data set", id, permit.Remove(ctx, Prefix+id))
}

// Info describes a stored set.
type Info struct {
	ID       string
	Keys     int // too high for a set with values, until Describe
	Bytes    int64
	StoredAt time.Time
	// Reserved means that the ID is taken, but the keys are still being stored or never arrived.
	Reserved bool
	Values   bool // set by Describe

	etag string
}

func infoOf(id string, o remote.Object) Info {
	keys := int(max(0, o.Size-headerSize-crcSize) / hashSize)
	return Info{ID: id, Keys: keys, Bytes: o.Size, StoredAt: o.Modified, Reserved: isReservation(o), etag: o.ETag}
}

// Stat describes a stored set without loading it. A reservation counts as missing.
func (s *Store) Stat(ctx context.Context, id string) (Info, error) {
	b, err := s.open()
	if err != nil {
		return Info{}, err
	}
	o, err := b.Stat(ctx, Prefix+id)
	if err == nil && isReservation(o) {
		err = remote.ErrNotFound
	}
	if errors.Is(err, remote.ErrNotFound) {
		s.forget(id)
	}
	return infoOf(id, o), failure("find data set", id, err)
}

// Describe completes the description of a set that may have values, from its header.
func (s *Store) Describe(ctx context.Context, info Info) (Info, error) {
	b, err := s.open()
	if err != nil {
		return info, err
	}
	_, header, err := readHeader(ctx, b, info.ID)
	if len(header) == headerSize && binary.BigEndian.Uint16(header[versionAt:]) == valuedVersion {
		info.Keys, info.Values = int(binary.BigEndian.Uint32(header[countAt:])), true
	}
	return info, failure("describe data set", info.ID, err)
}

// List describes the sets and reservations whose IDs start with prefix, in the order of their IDs.
func (s *Store) List(ctx context.Context, prefix string) ([]Info, error) {
	b, err := s.open()
	if err != nil {
		return nil, err
	}
	var out []Info
	for o, err := range b.List(ctx, remote.ListOptions{Prefix: Prefix + prefix}) {
		if err != nil {
			return nil, failure("list data sets", prefix, err)
		}
		out = append(out, infoOf(strings.TrimPrefix(o.Key, Prefix), o))
	}
	return out, nil
}

// Close releases the cached sets.
func (s *Store) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.cached {
		e.expiry.Stop()
	}
	clear(s.cached)
}

// failure classifies an error of the bucket, which may be nil.
func failure(op, id string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, remote.ErrNotFound):
		return tiers.E(tiers.InvalidConfig, op, id, "%w", ErrNotFound)
	}
	return tiers.E(tiers.RemoteUnavailable, op, id, "%w", err)
}
