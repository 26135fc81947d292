package sqlite

import (
	"errors"
	"io/fs"
	"math"
	"os"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/ncruces/go-sqlite3"
	"github.com/ncruces/go-sqlite3/util/vfsutil"
	"github.com/ncruces/go-sqlite3/vfs"

	"github.com/strandline-io/strandline/tiers/fsys"
)

// The names under which SQLite knows the files of a disk.
const (
	mainName  = "control"
	imageName = "image-"
)

// The byte range that SQLite locks. Another process that could open the database would assume it
// was the last user, and checkpoint and delete the WAL on exit.
const (
	lockBytes = 0x40000000
	lockLen   = 512
)

// disk is the VFS of one Store: the database and its journals on fsys, temporary
// files and images in memory. There is one connection, so SQLite's locks are all taken
// when the database is opened.
type disk struct {
	fs     fsys.FS
	path   string      // of the database
	failed atomic.Bool // an fsync failed, so the on-disk state is unknown

	main *file // the open database; owned by the loop

	mu     sync.Mutex
	images map[string]vfs.File // copies and frozen images of the database, by name
}

var _ vfs.VFS = (*disk)(nil)

// real maps one of SQLite's file names to a path.
func (d *disk) real(name string) string { return d.path + strings.TrimPrefix(name, mainName) }

// Open opens a file. Temporary files are created in memory.
func (d *disk) Open(name string, flags vfs.OpenFlag) (vfs.File, vfs.OpenFlag, error) {
	if name == "" {
		return &image{}, flags | vfs.OPEN_MEMORY, nil
	}
	if strings.HasPrefix(name, imageName) {
		return d.openImage(name, flags)
	}
	mode := os.O_RDWR
	if flags&vfs.OPEN_CREATE != 0 {
		mode |= os.O_CREATE
	}
	f, err := d.fs.OpenFile(d.real(name), mode, 0o600)
	if err != nil {
		return nil, flags, err
	}
	if name == mainName {
		if err := f.LockRange(lockBytes, lockLen); err != nil {
			if errors.Is(err, fsys.ErrLocked) {
				err = sqlite3.BUSY
			}
			return nil, flags, errors.Join(err, f.Close())
		}
	}
	opened := &file{f: f, disk: d, created: flags&vfs.OPEN_CREATE != 0}
	opened.log, opened.main = strings.HasSuffix(name, walSuffix), name == mainName
	if opened.main {
		d.main = opened
	}
	return opened, flags, nil
}

func (d *disk) openImage(name string, flags vfs.OpenFlag) (vfs.File, vfs.OpenFlag, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i, ok := d.images[name]; ok {
		return i, flags | vfs.OPEN_MEMORY, nil
	}
	return nil, flags, sqlite3.CANTOPEN
}

// Delete removes a journal. SQLite deletes the write-ahead log after it is fully checkpointed.
func (d *disk) Delete(name string, syncDir bool) error {
	if strings.HasSuffix(name, walSuffix) {
		if err := d.unmarkLog(); err != nil {
			return err
		}
	}
	if err := d.fs.Remove(d.real(name)); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return vfs.SystemError(err, sqlite3.IOERR_DELETE_NOENT)
		}
		return err
	}
	if !syncDir {
		return nil
	}
	return d.synced(d.fs.SyncDir(path.Dir(d.path)))
}

// Access reports whether a file exists.
func (d *disk) Access(name string, _ vfs.AccessFlag) (bool, error) {
	if strings.HasPrefix(name, imageName) {
		return false, nil // An image has no journals.
	}
	_, err := d.fs.Stat(d.real(name))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// FullPathname returns the name unchanged.
func (*disk) FullPathname(name string) (string, error) { return name, nil }

// synced records whether an fsync failed.
func (d *disk) synced(err error) error {
	if err != nil {
		d.failed.Store(true)
	}
	return err
}

// file is an open SQLite file on fsys.
type file struct {
	f       fsys.File
	disk    *disk
	created bool // its name may not be durable yet
	log     bool // the write-ahead log
	main    bool // the database

	// first is the database's first page, which is written once all others are durable: it
	// counts the transactions that the file has.
	first []byte
}

var _ vfs.File = (*file)(nil)

func (f *file) Close() error { return f.f.Close() }

// Truncate changes the file's size.
func (f *file) Truncate(size int64) error {
	if f.main {
		f.disk.preserve(size, math.MaxInt64)
	}
	return f.f.Truncate(size)
}

// ReadAt reads from the file, including a first page whose write is deferred.
func (f *file) ReadAt(p []byte, off int64) (int, error) {
	if off+int64(len(p)) <= int64(len(f.first)) {
		return copy(p, f.first[off:]), nil
	}
	return f.f.ReadAt(p, off)
}

// WriteAt writes to the file. It defers the first page of the database until the next Sync.
func (f *file) WriteAt(p []byte, off int64) (int, error) {
	if !f.main || off > 0 {
		return f.write(p, off)
	}
	p = sign(p)
	if size, err := f.Size(); err != nil || size == 0 {
		return f.write(p, off)
	}
	f.first = p
	return len(p), nil
}

// write reports a full disk separately, because the store survives that error.
func (f *file) write(p []byte, off int64) (int, error) {
	if f.main {
		f.disk.preserve(off, off+int64(len(p)))
	}
	n, err := f.f.WriteAt(p, off)
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		err = vfs.SystemError(err, sqlite3.FULL)
	}
	return n, err
}

// Sync makes content, size and, the first time, the name durable.
func (f *file) Sync(vfs.SyncFlag) error {
	if err := f.disk.synced(f.f.SyncData()); err != nil {
		return err
	}
	if f.first != nil {
		if _, err := f.write(f.first, 0); err != nil {
			return err
		}
		if err := f.disk.synced(f.f.SyncData()); err != nil {
			return err
		}
		f.first = nil
	}
	if f.created {
		if err := f.disk.synced(f.disk.fs.SyncDir(path.Dir(f.disk.path))); err != nil {
			return err
		}
		if f.log {
			if err := f.disk.markLog(); err != nil {
				return err
			}
		}
		f.created = false
	}
	return nil
}

// Size returns the file's size.
func (f *file) Size() (int64, error) {
	st, err := f.f.Stat()
	if err != nil {
		return 0, err
	}
	return st.Size(), nil
}

func (*file) Lock(vfs.LockLevel) error         { return nil }
func (*file) Unlock(vfs.LockLevel) error       { return nil }
func (*file) CheckReservedLock() (bool, error) { return false, nil }
func (*file) SectorSize() int                  { return 4096 }

// DeviceCharacteristics declares that a write changes no neighboring bytes even if the power fails,
// which is SQLite's default assumption.
func (*file) DeviceCharacteristics() vfs.DeviceCharacteristic {
	return vfs.IOCAP_POWERSAFE_OVERWRITE | vfs.IOCAP_SUBPAGE_READ
}

// image is a file in memory that needs no lock.
type image struct{ vfsutil.SliceFile }

func (*image) Lock(vfs.LockLevel) error         { return nil }
func (*image) Unlock(vfs.LockLevel) error       { return nil }
func (*image) CheckReservedLock() (bool, error) { return false, nil }
