//go:build !unix

package evictor

// SameDevice reports whether two directories are known to be on one file system.
func SameDevice(_, _ string) bool { return false }
