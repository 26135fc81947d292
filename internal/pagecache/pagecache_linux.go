package pagecache

import (
	"errors"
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
	_ = drop(fd, off, n) // only advice
	return os.NewSyscallError("sync_file_range", err)
}

func drop(fd int, off, n int64) error { return unix.Fadvise(fd, off, n, unix.FADV_DONTNEED) }

// wouldWait reports whether reading the first byte needs the disk. If so, the kernel starts that read.
func wouldWait(fd int) bool {
	_, err := unix.Preadv2(fd, [][]byte{{0}}, 0, unix.RWF_NOWAIT)
	return errors.Is(err, unix.EAGAIN)
}
