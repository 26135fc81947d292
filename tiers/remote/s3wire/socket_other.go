//go:build !linux && !darwin

package s3wire

import "syscall"

func limitUnsent(_, _ string, _ syscall.RawConn) error { return nil }
