package fsys

import (
	"cmp"
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

const setOpenFileLock = unix.F_OFD_SETLK

func syncData(f *os.File) error { return control(f, unix.Fdatasync) }

func preallocate(f *os.File, size int64) error {
	err := control(f, func(fd int) error {
		return unix.Fallocate(fd, unix.FALLOC_FL_KEEP_SIZE, 0, size)
	})
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOSYS) {
		return nil
	}
	return err
}

// blockSize returns the unit of the block counts. Bsize is only the preferred size of a transfer.
func blockSize(s *unix.Statfs_t) int64 { return cmp.Or(s.Frsize, s.Bsize) }
