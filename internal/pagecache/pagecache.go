// Package pagecache controls when the kernel writes and drops a file's cached pages.
//
// Nothing here makes data durable, so the caller still syncs the file. The functions do nothing on
// systems other than Linux, and for files that have no descriptor.
package pagecache

import (
	"io"
	"syscall"
)

// StartWrite begins to write n bytes at off to the disk, and does not wait for them. The next sync
// reports any failure.
func StartWrite(f io.Writer, off, n int64) {
	_ = control(f, func(fd int) error { return startWrite(fd, off, n) })
}

// window is the unit in which a Stream writes to the disk.
const window = 4 << 20

// Stream writes a large new file that will not be read soon. Left to itself, the kernel would cache the
// file at the expense of others, and queue all of it at the final sync, ahead of their syncs. A Stream
// keeps at most three windows in the cache, and two in the disk's queue.
type Stream struct {
	File io.Writer

	written, started int64
}

// Write also reports the failures of earlier writes, which a later sync does not report again.
func (s *Stream) Write(p []byte) (int, error) {
	n, err := s.File.Write(p)
	s.written += int64(n)
	for ; err == nil && s.written-s.started >= window; s.started += window {
		StartWrite(s.File, s.started, window)
		if s.started > 0 {
			err = control(s.File, func(fd int) error { return writeAndDrop(fd, s.started-window, window) })
		}
	}
	return n, err
}

func control(f io.Writer, call func(fd int) error) error {
	file, ok := f.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := file.SyscallConn()
	if err != nil {
		return err
	}
	if closed := raw.Control(func(fd uintptr) { err = call(int(fd)) }); closed != nil {
		return closed
	}
	return err
}
