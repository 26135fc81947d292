//go:build !unix

package diskcache

// SameDevice reports whether two directories are known to be on one file system.
func SameDevice(_, _ string) bool { return false }
