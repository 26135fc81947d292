// Package fsys is the file system interface of the storage tiers and the directory bucket. OS is
// the real implementation, package mem simulates crashes in memory, and Faulty injects errors.
//
// Names are slash-separated and passed through unchanged. A File belongs to the caller that opened
// it, but ReadAt is safe for concurrent use.
package fsys

import (
	"errors"
	"io"
	"io/fs"
	"os"
)

// ErrLocked is returned by Lock when another process, or another caller in this
// one, holds the lock.
var ErrLocked = errors.New("locked by another process")

// Flags for OpenFile, re-exported for packages that must not import os.
const (
	ReadOnly  = os.O_RDONLY
	WriteOnly = os.O_WRONLY
	ReadWrite = os.O_RDWR
	Append    = os.O_APPEND
	Create    = os.O_CREATE
	Exclusive = os.O_EXCL // with Create: the file must not exist
	Truncate  = os.O_TRUNC
)

// FS is a file system. Its errors match fs.ErrNotExist and fs.ErrExist where those apply.
type FS interface {
	// OpenFile opens name with the flags of package os (os.O_RDWR, ...).
	OpenFile(name string, flag int, perm fs.FileMode) (File, error)
	Remove(name string) error
	// RemoveAll removes name and its children. A missing name is not an error.
	RemoveAll(name string) error
	// Rename moves oldName to newName, replacing any existing file. The change is durable only after
	// SyncDir.
	Rename(oldName, newName string) error
	// Link creates the hard link newName, or fails with fs.ErrExist.
	Link(oldName, newName string) error
	MkdirAll(name string, perm fs.FileMode) error
	// ReadDir lists a directory in name order.
	ReadDir(name string) ([]fs.DirEntry, error)
	Stat(name string) (fs.FileInfo, error)
	// SyncDir makes the names in a directory durable.
	SyncDir(name string) error
	// Lock creates name if necessary and locks it exclusively until the Lock is closed or the
	// process exits. It returns ErrLocked instead of waiting.
	Lock(name string) (Lock, error)
	// Free returns the bytes available to unprivileged users on the file system of name, and its
	// total size.
	Free(name string) (free, total int64, err error)
}

// Lock is a lock that is held until it is closed.
type Lock interface {
	io.Closer
	// Lost reports whether the lock file was removed or replaced.
	Lost() (bool, error)
}

// File is an open file.
type File interface {
	io.Reader
	io.Writer
	io.ReaderAt
	io.WriterAt
	io.Closer
	Name() string
	Stat() (fs.FileInfo, error)
	Truncate(size int64) error
	// Sync makes content and size durable (fsync).
	Sync() error
	// SyncData makes content durable, and the size where it changed (fdatasync).
	SyncData() error
	// LockRange takes an fcntl(2) lock, which sqlite3 respects, on n bytes until the file is
	// closed. It returns ErrLocked instead of waiting.
	LockRange(off, n int64) error
	// Preallocate reserves size bytes without changing the file's size. It does nothing if the file
	// system lacks support.
	Preallocate(size int64) error
}
