//go:build linux || darwin

package fsys

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

func lockFile(f *os.File) error {
	err := control(f, func(fd int) error { return unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB) })
	if errors.Is(err, unix.EWOULDBLOCK) {
		return ErrLocked
	}
	return err
}

// lockRange takes an open file description lock. A process-level lock would be released when any
// other descriptor of the file is closed.
func lockRange(f *os.File, off, n int64) error {
	err := control(f, func(fd int) error {
		return unix.FcntlFlock(uintptr(fd), setOpenFileLock, &unix.Flock_t{Type: unix.F_WRLCK, Start: off, Len: n})
	})
	switch {
	case errors.Is(err, unix.EAGAIN), errors.Is(err, unix.EACCES):
		return ErrLocked
	case errors.Is(err, unix.EINVAL), errors.Is(err, unix.ENOLCK), errors.Is(err, unix.ENOSYS), errors.Is(err, unix.ENOTSUP), errors.Is(err, unix.EOPNOTSUPP):
		return nil
	}
	return err
}

func diskFree(name string) (free, total int64, err error) {
	var s unix.Statfs_t
	for {
		err = unix.Statfs(name, &s)
		if err == nil {
			return int64(s.Bavail) * blockSize(&s), int64(s.Blocks) * blockSize(&s), nil
		}
		if err != unix.EINTR {
			return 0, 0, err
		}
	}
}

// Inodes returns how many more files the file system of name can hold, and how many in all. Both are 0
// if it reports no plausible limit.
func (OS) Inodes(name string) (free, total int64) {
	var s unix.Statfs_t
	if unix.Statfs(name, &s) != nil || s.Ffree > s.Files || int64(s.Files) < 0 {
		return 0, 0
	}
	return int64(s.Ffree), int64(s.Files)
}
