//go:build !linux

package doctor

// unsynchronized returns false, because this platform does not report the clock's state.
func unsynchronized() bool { return false }
