package doctor

import "golang.org/x/sys/unix"

// unsynchronized reports whether the kernel considers the clock unsynchronized.
func unsynchronized() bool {
	var t unix.Timex // without modes, the call only reads
	state, err := unix.Adjtimex(&t)
	return err == nil && (state == unix.TIME_ERROR || t.Status&unix.STA_UNSYNC != 0)
}
