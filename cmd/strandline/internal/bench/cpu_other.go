//go:build !unix

package bench

// cpuSeconds returns 0, because CPU time is not measured on this platform.
func cpuSeconds() float64 { return 0 }
