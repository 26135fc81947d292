//go:build linux || darwin

package s3wire

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// limitUnsent bounds the bytes that the kernel queues but has not sent. Otherwise a write hands
// over megabytes at once and then blocks, and a slow link looks like a stalled one.
func limitUnsent(_, _ string, conn syscall.RawConn) error {
	return conn.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, 128<<10) // best effort
	})
}
