package pagecache

import (
	"errors"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// startWrite passes no flag that waits, because those consume the file's write errors.
func startWrite(fd int, off, n int64) error {
	return unix.SyncFileRange(fd, off, n, unix.SYNC_FILE_RANGE_WRITE)
}

func writeAndDrop(fd int, off, n int64) error {
	err := unix.SyncFileRange(fd, off, n, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT)
	skipped := []error{unix.ENOSYS, unix.EOPNOTSUPP, unix.EINVAL, unix.ESPIPE, unix.EPERM, unix.EINTR}
	if slices.ContainsFunc(skipped, func(e error) bool { return errors.Is(err, e) }) {
		return nil // the sync writes the range
	}
	_ = unix.Fadvise(fd, off, n, unix.FADV_DONTNEED) // only advice
	return os.NewSyscallError("sync_file_range", err)
}
