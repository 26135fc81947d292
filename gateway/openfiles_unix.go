//go:build unix

package gateway

import (
	"fmt"
	"syscall"
)

// OpenFileLimit returns the hard limit on open files. The Go runtime raises the soft limit to
// it.
func OpenFileLimit() (uint64, error) {
	var r syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &r); err != nil {
		return 0, fmt.Errorf("getrlimit: %w", err)
	}
	return uint64(r.Max), nil //nolint:unconvert // signed on some systems
}
