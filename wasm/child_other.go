//go:build !linux

package wasm

// limit does nothing on this platform; Child.Time is the only limit.
func (compileRequest) limit() error { return nil }
