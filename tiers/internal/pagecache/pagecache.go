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
// reports any failure. The result is false for a file that has no descriptor.
func StartWrite(f io.Writer, off, n int64) (hasDescriptor bool) {
	_ = control(f, func(fd int) error {
		hasDescriptor = true
		return startWrite(fd, off, n)
	})
	return hasDescriptor
}

// Drop drops a whole file from the cache, except for pages that are not on the disk yet.
func Drop(f io.ReaderAt) { _ = control(f, func(fd int) error { return drop(fd, 0, 0) }) }

// window is the unit in which large files are written to the disk and dropped from the cache.
const window = 4 << 20

// Evicted reports whether the start of a file is known not to be in the cache.
func Evicted(f io.ReaderAt) (evicted bool) {
	_ = control(f, func(fd int) error {
		evicted = startEvicted(fd)
		return nil
	})
	return evicted
}

// DropBehind drops the windows that a read of [from, to) has completed from the cache, for a reader that
// goes through a file of the given size in order.
func DropBehind(f io.ReaderAt, from, to, size int64) {
	if to < size {
		to -= to % window
	}
	from -= from % window
	if from < to {
		_ = control(f, func(fd int) error { return drop(fd, from, to-from) })
	}
}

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

func control(f any, call func(fd int) error) error {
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
