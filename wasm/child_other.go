//go:build !linux

package wasm

import "time"

const compileTime = 30 * time.Second

// limit does nothing on this platform; Child.Time is the only limit.
func (compileRequest) limit() error { return nil }
