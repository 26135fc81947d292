package local

import (
	"container/list"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/strandline-io/strandline/tiers/fsys"
)

// maxOpenFiles is the largest size of a disk's file cache. Only idle files are closed, so files in
// use can exceed it; openfiles.go limits those.
const maxOpenFiles = 7500

// handles is an LRU cache of open files. One lock guards it and the names and handles of all its
// files. Files are opened and closed without the lock.
type handles struct {
	mu    sync.Mutex
	limit int
	open  int
	idle  list.List // of *handle, most recently used first

	releasing atomic.Int64 // the sum of file.dropped
	freeing   atomic.Int64 // the part of releasing whose files are being closed; see remove
	closers   turn         // has a token for each of those files

	undeletedMu sync.Mutex // not mu, which a rename holds while the disk stalls
	undeleted   []*file    // see unlink
}

// file is a file that is opened when it is needed. Its name may change while it
// is read.
type file struct {
	fs    fsys.FS
	cache *handles
	flag  int

	name     string  // guarded by cache.mu
	h        *handle // guarded by cache.mu
	owners   int     // number of segments that use the file; guarded by cache.mu
	obsolete bool    // delete on the last release; guarded by cache.mu
	dropped  int64   // the size of an obsolete segment file; guarded by cache.mu
}

// handle is a reference-counted open file.
type handle struct {
	fsys.File
	of   *file
	refs int           // guarded by cache.mu
	elem *list.Element // guarded by cache.mu; not nil while idle

	syncing turn
	syncErr error // guarded by syncing
}

func (h *handle) Sync() error     { return h.syncWith(h.File.Sync) }
func (h *handle) SyncData() error { return h.syncWith(h.File.SyncData) }

// syncWith keeps failing once it has failed. The kernel reports a write error only once, and both the
// log and the commit journal must see it.
func (h *handle) syncWith(flush func() error) error {
	h.syncing.Lock()
	defer h.syncing.Unlock()
	if h.syncErr == nil {
		h.syncErr = flush()
	}
	return h.syncErr
}

// retain adds a reference to a handle that already has one.
func (h *handle) retain() *handle {
	h.of.cache.mu.Lock()
	defer h.of.cache.mu.Unlock()
	h.use()
	return h
}

func (c *handles) file(fs fsys.FS, name string, flag int) *file {
	return &file{fs: fs, cache: c, flag: flag, name: name, owners: 1}
}

// acquire returns the open file; the caller must release it.
func (f *file) acquire() (*handle, error) {
	for {
		c := f.cache
		c.mu.Lock()
		if f.h != nil {
			h := f.h
			h.use()
			c.mu.Unlock()
			return h, nil
		}
		name := f.name
		c.mu.Unlock()

		opened, err := f.fs.OpenFile(name, f.flag, 0)
		h, again, err := f.install(name, opened, err)
		if !again {
			return h, err
		}
	}
}

// install makes opened the handle of f, unless f was renamed or opened concurrently. A renamed file
// must be opened again, because its old name may already belong to another file.
func (f *file) install(name string, opened fsys.File, err error) (h *handle, again bool, _ error) {
	c := f.cache
	c.mu.Lock()
	var drop []fsys.File
	switch {
	case f.name != name:
		again = true
	case err != nil:
		c.mu.Unlock()
		return nil, false, err
	case f.h != nil:
		h = f.h
		h.use()
	default:
		h = &handle{File: opened, of: f, refs: 1, syncing: make(turn, 1)}
		f.h = h
		opened = nil
		c.open++
		drop = c.trim()
	}
	c.mu.Unlock()
	if opened != nil {
		drop = append(drop, opened)
	}
	closeAll(drop)
	return h, again, nil
}

// use adds a reference. The caller holds the lock.
func (h *handle) use() {
	h.refs++
	if h.elem != nil {
		h.of.cache.idle.Remove(h.elem)
		h.elem = nil
	}
}

// release drops a reference to the handle.
func (h *handle) release() {
	c := h.of.cache
	c.mu.Lock()
	var drop []fsys.File
	h.refs--
	if h.refs == 0 {
		if h.of.h != h { // f was closed meanwhile
			c.open--
			drop = append(drop, h.File)
		} else {
			h.elem = c.idle.PushFront(h)
			drop = c.trim()
		}
	}
	c.mu.Unlock()
	closeAll(drop)
}

// trim removes idle handles above the limit and returns their files. The caller holds the lock.
func (c *handles) trim() []fsys.File {
	var drop []fsys.File
	for c.open > c.limit && c.idle.Len() > 0 {
		h := c.idle.Remove(c.idle.Back()).(*handle) // idle holds nothing else
		h.elem, h.of.h = nil, nil
		c.open--
		drop = append(drop, h.File)
	}
	return drop
}

// close closes the file once it has no more references.
func (f *file) close() {
	c := f.cache
	c.mu.Lock()
	h := f.h
	f.h = nil
	if h != nil && h.elem != nil {
		c.idle.Remove(h.elem)
		h.elem = nil
		c.open--
	} else {
		h = nil
	}
	c.mu.Unlock()
	if h != nil {
		closeAll([]fsys.File{h.File})
	}
}

// share adds an owner.
func (f *file) share() *file {
	f.cache.mu.Lock()
	defer f.cache.mu.Unlock()
	f.owners++
	return f
}

// markObsolete marks the file for deletion when its last owner releases it.
func (f *file) markObsolete() {
	f.cache.mu.Lock()
	defer f.cache.mu.Unlock()
	f.obsolete = true
}

// markDropped is markObsolete for a segment file, whose size counts in Disk.Releasing.
func (f *file) markDropped(size int64) {
	f.cache.mu.Lock()
	defer f.cache.mu.Unlock()
	f.cache.releasing.Add(size - f.dropped)
	f.obsolete, f.dropped = true, size
}

func (f *file) pendingDeletion() bool {
	f.cache.mu.Lock()
	defer f.cache.mu.Unlock()
	return f.obsolete
}

// unref drops a reference. The last one closes the file and deletes it if it is obsolete.
func (f *file) unref() error {
	f.cache.mu.Lock()
	f.owners--
	last, remove, name, dropped := f.owners == 0, f.obsolete, f.name, f.dropped
	f.cache.mu.Unlock()
	if !last {
		return nil
	}
	f.close()
	if !remove {
		return nil
	}
	return f.remove(name, dropped)
}

const (
	slowToFree = 4 << 20 // the size from which a file's space is freed in the background
	maxClosers = 8       // such files at once; callers free further ones themselves
)

// remove deletes the file's name. Freeing the space of a large file takes milliseconds per MiB, and the
// caller may be the goroutine that appends. The file therefore stays open across the deletion, which
// leaves that work to the final close, on another goroutine. Windows cannot delete an open file.
func (f *file) remove(name string, size int64) error {
	c := f.cache
	if size < slowToFree || runtime.GOOS == "windows" || !c.closers.TryLock() {
		defer c.releasing.Add(-size)
		return f.unlink(name)
	}
	c.freeing.Add(size)
	last, failed := f.fs.OpenFile(name, fsys.ReadOnly, 0)
	err := f.unlink(name)
	go func() {
		if failed == nil {
			closeAll([]fsys.File{last})
		}
		c.freeing.Add(-size)
		c.releasing.Add(-size)
		c.closers.Unlock()
	}()
	return err
}

// awaitFreeing waits until the files that were deleted so far are closed.
func (c *handles) awaitFreeing() {
	for range cap(c.closers) {
		c.closers.Lock()
	}
	for range cap(c.closers) {
		c.closers.Unlock()
	}
}

// rename renames the file. Readers use the new name even if the rename fails, because the old name
// may be reused for another file.
func (f *file) rename(name string) error {
	c := f.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	err := f.fs.Rename(f.name, name)
	f.name = name
	return err
}

// restoreName restores the file's name after a failed rename.
func (f *file) restoreName(name string) {
	f.cache.mu.Lock()
	defer f.cache.mu.Unlock()
	f.name = name
}

func (f *file) path() string {
	f.cache.mu.Lock()
	defer f.cache.mu.Unlock()
	return f.name
}

// ReadAt reads from the file as io.ReaderAt.
func (f *file) ReadAt(p []byte, off int64) (int, error) {
	h, err := f.acquire()
	if err != nil {
		return 0, err
	}
	defer h.release()
	return h.File.ReadAt(p, off)
}

// closeAll closes files that have no unsynced writes, so errors can be ignored.
func closeAll(files []fsys.File) {
	for _, f := range files {
		_ = f.Close() // synced, or only read
	}
}

// closeIdle closes the files that are not in use.
func (c *handles) closeIdle() {
	c.mu.Lock()
	limit := c.limit
	c.limit = 0
	drop := c.trim()
	c.limit = limit
	c.mu.Unlock()
	closeAll(drop)
}
