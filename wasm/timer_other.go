//go:build !linux && !darwin

package wasm

import "time"

// threadTime falls back to real time on systems without a clock for threads.
func threadTime() time.Duration { return time.Duration(time.Now().UnixNano()) }
