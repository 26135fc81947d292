package pagecache

import (
	"os"

	"golang.org/x/sys/unix"
)

// startWrite passes no flag that waits, because those consume the file's write errors.
func startWrite(fd int, off, n int64) error {
	return unix.SyncFileRange(fd, off, n, unix.SYNC_FILE_RANGE_WRITE)
}

func writeAndDrop(fd int, off, n int64) error {
	// Any error of the waiting call may be one that the sync would no longer report, so support is tested first.
	if startWrite(fd, off, n) != nil {
		return nil //nolint:nilerr // the sync writes the range
	}
	err := unix.SyncFileRange(fd, off, n, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT)
	_ = unix.Fadvise(fd, off, n, unix.FADV_DONTNEED) // only advice
	return os.NewSyscallError("sync_file_range", err)
}
