package wasm

import (
	"fmt"
	"os"
	"syscall"
	"time"
)

// compileTime is generous, because the CPU limit stops a runaway compilation and a busy machine
// must not fail a correct one.
const compileTime = 5 * time.Minute

// limit sets the resource limits of this process.
func (o compileRequest) limit() error {
	// Existing mappings do not count, because the race detector maps terabytes.
	var pages uint64
	statm, err := os.ReadFile("/proc/self/statm")
	if err == nil {
		_, err = fmt.Sscan(string(statm), &pages)
	}
	if err != nil {
		return err
	}
	memory := pages*uint64(os.Getpagesize()) + uint64(o.memoryMiB)<<20
	if err := syscall.Setrlimit(syscall.RLIMIT_AS, &syscall.Rlimit{Cur: memory, Max: memory}); err != nil {
		return err
	}
	cpu := uint64(o.cpuSeconds)
	return syscall.Setrlimit(syscall.RLIMIT_CPU, &syscall.Rlimit{Cur: cpu, Max: cpu})
}
