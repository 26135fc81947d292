package dir

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"io/fs"
	"path"
	"sync"
	"syscall"
	"time"

	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/internal/pagecache"
	"github.com/strandline-io/strandline/tiers/pause"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/internal/contract"
)

const lockCount = 256

// lockWait is the maximum pause between attempts to take a lock file. Another process holds the
// lock only for a few system calls.
const lockWait = 20 * time.Millisecond

func isNotDir(err error) bool { return errors.Is(err, syscall.ENOTDIR) }

// Put stores an object.
func (b *Bucket) Put(ctx context.Context, key string, body remote.Body, o remote.PutOptions) (remote.Object, error) {
	out, err := b.put(ctx, key, body, o.If)
	if err != nil {
		return remote.Object{}, remote.Fail("put", key, err)
	}
	return out, nil
}

func (b *Bucket) put(ctx context.Context, key string, body remote.Body, cond remote.Cond) (remote.Object, error) {
	if err := contract.CheckPut(key, body.Size(), cond); err != nil {
		return remote.Object{}, err
	}
	if err := b.mkdir(path.Dir(b.file(key))); err != nil {
		return remote.Object{}, err
	}
	temp, t, err := b.writeTemp(ctx, body)
	if err != nil {
		return remote.Object{}, err
	}
	if cond.Absent {
		err = b.link(ctx, temp, key)
	} else {
		err = b.replace(ctx, temp, key, cond)
	}
	return t.object(key), err
}

// mkdir creates a directory and syncs its ancestors, once per process. It syncs even existing
// directories, because another process may have created them without syncing.
func (b *Bucket) mkdir(dir string) error {
	b.mu.Lock()
	known := b.durable[dir]
	b.mu.Unlock()
	if known {
		return nil
	}
	if err := b.missing(remote.ErrNotFound); !errors.Is(err, remote.ErrNotFound) {
		return err // Put must not recreate a missing bucket
	}
	if err := b.fs.MkdirAll(dir, 0o755); err != nil {
		if isNotDir(err) || errors.Is(err, fs.ErrExist) {
			return fmt.Errorf("%w: a prefix of the key is an existing object: %w", remote.ErrBadKey, err)
		}
		return b.missing(diskError(err))
	}
	for up := dir; up != b.objects(); up = path.Dir(up) {
		if err := b.fs.SyncDir(path.Dir(up)); err != nil {
			return b.missing(diskError(err))
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.durable[dir] = true
	return nil
}

// streamedBytes is the size from which an object stays out of the page cache. Smaller ones include WAL
// objects, which other nodes read at once.
const streamedBytes = 16 << 20

// writeTemp writes a whole object under a temporary name.
func (b *Bucket) writeTemp(ctx context.Context, body remote.Body) (name string, t trailer, err error) {
	if err := b.createDirs(); err != nil {
		return "", t, diskError(err)
	}
	t = trailer{size: body.Size(), written: b.now().UTC()}
	var random string
	t.etag, random = unique()
	name = b.temps() + "/" + tempPrefix + random
	f, err := b.fs.OpenFile(name, fsys.WriteOnly|fsys.Create|fsys.Exclusive, 0o644)
	if err != nil {
		return "", t, b.missing(diskError(err))
	}
	var to io.Writer = f
	if body.Size() >= streamedBytes {
		to = &pagecache.Stream{File: f}
	}
	if t.crc, err = copyBody(ctx, to, body); err == nil {
		err = finish(ctx, f, t)
	}
	if cerr := f.Close(); err == nil {
		err = diskError(cerr)
	}
	if err != nil {
		return "", t, b.dropTemp(name, err)
	}
	return name, t, nil
}

// dropTemp removes a temporary file after err. If that fails, AbortStale removes it later.
func (b *Bucket) dropTemp(name string, err error) error {
	if rerr := b.fs.Remove(name); rerr != nil && !errors.Is(rerr, fs.ErrNotExist) {
		return fmt.Errorf("%w; could not remove the temporary file: %w", err, rerr)
	}
	return err
}

// tempError is diskError for publishing a temporary file. AbortStale may have removed the file if
// the Put took very long.
func tempError(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: the upload's temporary file or the bucket directory was removed: %w", remote.ErrUnavailable, err)
	}
	return diskError(err)
}

// largeObject is the size from which an object's bytes count as progress. Smaller ones, such as the claim, keep their
// fixed timeouts.
const largeObject = 128 << 10

func finish(ctx context.Context, f fsys.File, t trailer) error {
	if _, err := f.Write(t.encode()); err != nil {
		return diskError(err)
	}
	// On a slow disk, the sync is most of the transfer. A timeout cannot interrupt it, and would only
	// discard the object afterwards.
	if t.size >= largeObject {
		var reporting sync.WaitGroup
		defer reporting.Wait()
		syncing, stop := context.WithCancel(ctx)
		defer stop()
		reporting.Go(func() { pause.Every(syncing, time.Second, remote.ReportProgress) })
	}
	return diskError(f.Sync())
}

// copyBody writes the body and returns its CRC-32C. It fails if the body has a different known
// checksum.
func copyBody(ctx context.Context, f io.Writer, body remote.Body) (crc uint32, err error) {
	r, err := contract.OpenBody(body)
	if err != nil {
		return 0, err
	}
	defer func() { _ = r.Close() }() // it was only read
	buf := make([]byte, min(body.Size(), copyStep))
	for left := body.Size(); left > 0; {
		if err := ctx.Err(); err != nil {
			return 0, err
		}
		part := buf[:min(left, int64(len(buf)))]
		if _, err := io.ReadFull(r, part); err != nil {
			return 0, fmt.Errorf("read the data to upload: %d bytes missing: %w", left, err)
		}
		if _, err := f.Write(part); err != nil {
			return 0, diskError(err)
		}
		crc = remote.UpdateCRC32C(crc, part)
		left -= int64(len(part))
		if body.Size() >= largeObject {
			remote.ReportProgress(ctx)
		}
	}
	if want, known := remote.KnownCRC32C(body); known && want != crc {
		return 0, fmt.Errorf("%w: the uploaded data has CRC-32C %08x, expected %08x", remote.ErrChecksum, crc, want)
	}
	return crc, nil
}

// link publishes the object unless the key exists.
func (b *Bucket) link(ctx context.Context, temp, key string) error {
	if err := ctx.Err(); err != nil {
		return b.dropTemp(temp, err)
	}
	err := b.fs.Link(temp, b.file(key))
	if errors.Is(err, fs.ErrExist) {
		return b.dropTemp(temp, fmt.Errorf("%w: object already exists", remote.ErrPrecondition))
	}
	if err != nil {
		return b.dropTemp(temp, tempError(err))
	}
	if err := b.syncDir(key); err != nil {
		return err
	}
	if err := b.fs.Remove(temp); err != nil {
		return nil //nolint:nilerr // the object is there; AbortStale removes its other name
	}
	return nil
}

// replace publishes the object if cond holds, replacing any existing one.
func (b *Bucket) replace(ctx context.Context, temp, key string, cond remote.Cond) error {
	unlock, err := b.lock(ctx, key)
	if err != nil {
		return b.dropTemp(temp, err)
	}
	defer unlock()
	if err := b.check(ctx, key, cond); err != nil {
		return b.dropTemp(temp, err)
	}
	if err := b.fs.Rename(temp, b.file(key)); err != nil {
		if errors.Is(err, syscall.EISDIR) || errors.Is(err, fs.ErrExist) {
			err = fmt.Errorf("%w: the key is an existing directory: %w", remote.ErrBadKey, err)
		} else {
			err = tempError(err)
		}
		return b.dropTemp(temp, err)
	}
	return b.syncDir(key)
}

// syncDir makes the key's directory entry durable. After a failure, the outcome is unknown.
func (b *Bucket) syncDir(key string) error {
	if err := b.fs.SyncDir(path.Dir(b.file(key))); err != nil {
		return fmt.Errorf("%w: %w", remote.ErrUnknownOutcome, b.missing(diskError(err)))
	}
	return nil
}

// check evaluates an ETag condition against the current object. The caller holds the lock.
func (b *Bucket) check(ctx context.Context, key string, cond remote.Cond) error {
	if cond.ETag == "" {
		return ctx.Err()
	}
	now, err := b.open(ctx, key)
	if errors.Is(err, remote.ErrNotFound) {
		return cond.Check(false, "")
	}
	if err != nil {
		return err
	}
	if err := now.file.Close(); err != nil {
		return b.missing(diskError(err))
	}
	return cond.Check(true, now.object(key).ETag)
}

// lock takes a key's lock, first within this process and then across processes. It stops waiting
// when ctx ends.
func (b *Bucket) lock(ctx context.Context, key string) (unlock func(), err error) {
	if err := b.createDirs(); err != nil {
		return nil, diskError(err)
	}
	h := fnv.New32a()
	_, _ = h.Write([]byte(key)) // never fails
	i := h.Sum32() % lockCount
	select {
	case b.locks[i] <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	held, err := b.lockFile(ctx, fmt.Sprintf("%s/locks/%02x", b.root, i))
	if err != nil {
		<-b.locks[i]
		return nil, err
	}
	return func() {
		_ = held.Close() // nothing was written to it, and closing unlocks in any case
		<-b.locks[i]
	}, nil
}

// lockFile polls for the lock, because a blocking flock cannot be cancelled.
func (b *Bucket) lockFile(ctx context.Context, name string) (io.Closer, error) {
	for retry := pause.Doubling(time.Millisecond, lockWait); ; {
		held, err := b.fs.Lock(name)
		if err == nil {
			return held, nil
		}
		if !errors.Is(err, fsys.ErrLocked) {
			return nil, b.missing(diskError(err))
		}
		if !retry.Wait(ctx) {
			return nil, ctx.Err()
		}
	}
}

// Delete removes objects.
func (b *Bucket) Delete(ctx context.Context, keys ...string) error {
	if err := contract.CheckDelete(keys); err != nil {
		return err
	}
	dirs := map[string]string{} // one key per directory to sync; a missing key may have an unsynced deletion
	var errs []error
	for _, key := range keys {
		err := b.remove(ctx, key)
		if err == nil {
			dirs[path.Dir(key)] = key
		}
		errs = append(errs, remote.Fail("delete", key, err))
	}
	for _, key := range dirs {
		if err := b.syncDir(key); !errors.Is(err, remote.ErrNotFound) {
			errs = append(errs, remote.Fail("delete", key, err))
		}
	}
	return errors.Join(errs...)
}

func (b *Bucket) remove(ctx context.Context, key string) error {
	unlock, err := b.lock(ctx, key)
	if err != nil {
		return err
	}
	defer unlock()
	if err = ctx.Err(); err != nil {
		return err
	}
	st, err := b.fs.Stat(b.file(key))
	if err == nil && !st.IsDir() {
		err = b.fs.Remove(b.file(key))
	} else if err == nil {
		return nil // a directory is not an object
	}
	if err = b.missing(diskError(err)); errors.Is(err, remote.ErrNotFound) {
		return nil
	}
	return err
}
