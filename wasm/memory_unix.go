//go:build unix

package wasm

import "syscall"

// reserve maps n zero bytes outside the Go heap. Pages are allocated when they are first written.
func reserve(n int) ([]byte, error) {
	return syscall.Mmap(-1, 0, n, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
}

func release(b []byte) error { return syscall.Munmap(b) }
