// Package dir implements a bucket in a local directory. Processes on one host may share it. Network
// file systems are not supported.
//
//	ROOT/objects/KEY   the body, then a trailer with its size, CRC-32C and ETag
//	ROOT/tmp/          writes in progress
//	ROOT/locks/00..ff  lock files, selected by the key's hash
//
// Invariants:
//
//   - Files under objects/ are complete and immutable. Each is written under tmp/, synced, and
//     published by link(2) or rename(2).
//   - Replacing or deleting an object holds the key's lock. Create-if-absent relies on link(2)
//     instead.
//   - A successful call survives a power failure, because all parent directories are synced.
//
// Empty directories are not removed.
package dir

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/internal/pagecache"
	"github.com/strandline-io/strandline/tiers/remote"
)

// StaleAfter is the time since the last write after which Open removes a temporary file.
const StaleAfter = time.Hour

// Options configures Open.
type Options struct {
	Now func() time.Time // default time.Now
	// Existing makes Open fail with ErrNoBucket instead of creating a missing root.
	Existing bool
	// Unchanged is like Existing, but Open creates and removes nothing, and can fail with ErrNotBucket.
	Unchanged bool
	// Dedicated makes Open refuse to create a bucket among other files.
	Dedicated bool
}

// Bucket implements remote.Bucket in a directory.
type Bucket struct {
	fs    fsys.FS
	root  string
	now   func() time.Time
	locks [lockCount]chan struct{} // in-process semaphores for the lock files

	created atomic.Bool // see createDirs

	mu      sync.Mutex
	durable map[string]bool // directories whose names are synced
}

var _ remote.Bucket = (*Bucket)(nil)

// Open opens or creates the bucket at root and removes stale temporary files.
func Open(f fsys.FS, root string, o Options) (*Bucket, error) {
	b := &Bucket{fs: f, root: path.Clean(root), now: o.Now, durable: map[string]bool{}}
	if b.now == nil {
		b.now = time.Now
	}
	for i := range b.locks {
		b.locks[i] = make(chan struct{}, 1)
	}
	if err := cmp.Or(b.checkNotDownloaded(), b.checkRoot(o)); err != nil {
		return nil, err
	}
	if o.Unchanged {
		return b, nil
	}
	if err := b.createDirs(); err != nil {
		return nil, remote.Fail("open bucket", b.String(), err)
	}
	if _, err := b.AbortStale(context.Background(), StaleAfter); err != nil {
		return nil, err
	}
	return b, nil
}

func (b *Bucket) objects() string { return b.root + "/objects" }

func (b *Bucket) temps() string { return b.root + "/tmp" }

func (b *Bucket) file(key string) string { return b.objects() + "/" + key }

// String returns the bucket's URL.
func (b *Bucket) String() string { return "dir:" + b.root }

// Close does nothing.
func (*Bucket) Close() error { return nil }

// Caps reports support for conditional writes and CRC-32C.
func (*Bucket) Caps() remote.Caps { return remote.Caps{ConditionalPut: true, StoresCRC32C: true} }

// diskError maps a file system error to a bucket error. Errors other than a missing file, such as a
// full disk, are treated as transient.
func diskError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, fs.ErrNotExist), isNotDir(err):
		return remote.ErrNotFound
	}
	return fmt.Errorf("%w: %w", remote.ErrUnavailable, err)
}

// missing distinguishes a missing object from a missing bucket, such as an unmounted disk.
func (b *Bucket) missing(err error) error {
	if !errors.Is(err, remote.ErrNotFound) {
		return err
	}
	if _, stat := b.fs.Stat(b.objects()); errors.Is(stat, fs.ErrNotExist) {
		return fmt.Errorf("%w: directory %s is missing", remote.ErrNoBucket, b.objects())
	}
	return err
}

// opened is an open object file and its trailer.
type opened struct {
	file fsys.File
	trailer
}

// open opens an object.
func (b *Bucket) open(ctx context.Context, key string) (*opened, error) {
	if err := remote.CheckKey(key); err != nil {
		return nil, err
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	f, err := b.fs.OpenFile(b.file(key), fsys.ReadOnly, 0)
	if err != nil {
		return nil, b.missing(diskError(err))
	}
	t, err := readTrailer(f)
	if err != nil {
		_ = f.Close() // it was only read
		return nil, err
	}
	return &opened{f, t}, nil
}

func readTrailer(f fsys.File) (trailer, error) {
	st, err := f.Stat()
	if err != nil {
		return trailer{}, diskError(err)
	}
	if st.IsDir() {
		return trailer{}, remote.ErrNotFound
	}
	end := make([]byte, min(st.Size(), trailerSize))
	if _, err = f.ReadAt(end, st.Size()-int64(len(end))); err != nil {
		return trailer{}, diskError(err)
	}
	n, err := trailerLen(end)
	if err != nil {
		return trailer{}, err
	}
	if n > len(end) && int64(n) <= st.Size() {
		end = make([]byte, n)
		if _, err = f.ReadAt(end, st.Size()-int64(n)); err != nil {
			return trailer{}, diskError(err)
		}
	}
	return decodeTrailer(end, st.Size())
}

// Get opens an object. Reading a whole object verifies it and can end with ErrChecksum.
func (b *Bucket) Get(ctx context.Context, key string, r remote.Range) (io.ReadCloser, remote.Object, error) {
	o, err := b.open(ctx, key)
	if err != nil {
		return nil, remote.Object{}, remote.Fail("get", key, err)
	}
	off, end, err := r.Span(o.size)
	if cerr := (remote.Cond{ETag: r.ETag}).Check(true, o.object(key).ETag); cerr != nil {
		err = cerr
	}
	if err != nil {
		_ = o.file.Close() // it was only read
		return nil, remote.Object{}, remote.Fail("get", key, err)
	}
	body := &body{ctx: ctx, key: key, o: o, off: off, end: end, whole: off == 0 && end == o.size}
	return body, o.object(key), nil
}

// copyStep is the most that is read or written between two reports of progress.
const copyStep = 256 << 10

// readAt fills p from the object, and reports the progress.
func (o *opened) readAt(ctx context.Context, p []byte, off int64) (read int, _ error) {
	for part := range slices.Chunk(p, copyStep) {
		n, err := o.file.ReadAt(part, off+int64(read))
		read += n
		if err != nil {
			return read, err
		}
		if o.size >= largeObject {
			remote.ReportProgress(ctx)
		}
	}
	return read, nil
}

// body reads the bytes [off, end) of an object.
type body struct {
	ctx      context.Context
	key      string
	o        *opened
	off, end int64
	whole    bool // compare the CRC-32C at the end
	crc      uint32
}

func (b *body) Read(p []byte) (int, error) {
	if err := b.ctx.Err(); err != nil {
		return 0, remote.Fail("get", b.key, err)
	}
	if b.off == b.end {
		if b.whole && b.crc != b.o.crc {
			return 0, remote.Fail("get", b.key, fmt.Errorf("%w: the object has CRC-32C %08x, expected %08x", remote.ErrChecksum, b.crc, b.o.crc))
		}
		return 0, io.EOF
	}
	n, err := b.o.readAt(b.ctx, p[:min(int64(len(p)), b.end-b.off)], b.off)
	if b.o.size >= streamedBytes {
		pagecache.DropBehind(b.o.file, b.off, b.off+int64(n), b.o.size)
	}
	b.off += int64(n)
	if b.whole {
		b.crc = remote.UpdateCRC32C(b.crc, p[:n])
	}
	return n, remote.Fail("get", b.key, diskError(err))
}

func (b *body) Close() error { return remote.Fail("get", b.key, diskError(b.o.file.Close())) }

// ReadAt reads a part of an object.
func (b *Bucket) ReadAt(ctx context.Context, key string, dst []byte, off int64) (int, error) {
	o, err := b.open(ctx, key)
	if err != nil {
		return 0, remote.Fail("read", key, err)
	}
	defer func() { _ = o.file.Close() }() // it was only read
	from, to, short, err := remote.ReadAtSpan(len(dst), off, o.size)
	if err != nil {
		return 0, remote.Fail("read", key, err)
	}
	n, err := o.readAt(ctx, dst[:to-from], from)
	if err != nil {
		return n, remote.Fail("read", key, diskError(err))
	}
	if short {
		return n, io.EOF
	}
	return n, nil
}

// Stat describes an object.
func (b *Bucket) Stat(ctx context.Context, key string) (remote.Object, error) {
	o, err := b.open(ctx, key)
	if err != nil {
		return remote.Object{}, remote.Fail("stat", key, err)
	}
	return o.object(key), remote.Fail("stat", key, diskError(o.file.Close()))
}

// AbortStale removes temporary files that have not been written for olderThan.
func (b *Bucket) AbortStale(ctx context.Context, olderThan time.Duration) (int, error) {
	const op = "remove temporary files"
	entries, err := b.fs.ReadDir(b.temps())
	if err != nil {
		return 0, remote.Fail(op, b.String(), diskError(err))
	}
	limit, n := b.now().Add(-olderThan), 0
	for _, e := range entries {
		if err := ctx.Err(); err != nil {
			return n, remote.Fail(op, b.String(), err)
		}
		if !b.isTemp(e) {
			continue
		}
		st, err := e.Info()
		if err == nil && !st.ModTime().Before(limit) {
			continue
		}
		if err == nil {
			err = b.fs.Remove(b.temps() + "/" + e.Name())
		}
		switch {
		case err == nil:
			n++
		case !errors.Is(err, fs.ErrNotExist): // otherwise its writer has published or removed it
			return n, remote.Fail(op, b.String(), diskError(err))
		}
	}
	return n, nil
}

// unique returns 16 random bytes and their hexadecimal form.
func unique() (id [16]byte, name string) {
	_, _ = rand.Read(id[:]) // never fails
	return id, hex.EncodeToString(id[:])
}
