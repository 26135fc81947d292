package main

import (
	"context"
	"runtime"
	"runtime/debug"

	"github.com/strandline-io/strandline/wasm"
)

const (
	// The compiler's limit is on address space, which Go reserves 64 MiB at a time, so a lower limit
	// than the minimum would fail small modules.
	minCompilerMemory = 96 << 20
	maxCompilerMemory = 2 << 30
	// uncountedMemory covers the program's code and the heap that the compiler has reserved at its start.
	uncountedMemory = 96 << 20
)

// fittedCompiler limits each compilation to the memory that the node leaves free at that moment.
// Both processes count against a container's limit, and Kubernetes kills both if they exceed it.
type fittedCompiler struct {
	child     wasm.Child
	available int64 // to the container or machine; 0 if unknown
}

// Compile implements wasm.Compiler.
func (c fittedCompiler) Compile(ctx context.Context, codeDir string, module []byte) error {
	if compilerMemory(c.available, usedMemory()) < maxCompilerMemory {
		debug.FreeOSMemory()
	}
	c.child.Memory = compilerMemory(c.available, usedMemory())
	return c.child.Compile(ctx, codeDir, module)
}

// compilerMemory leaves a quarter of the free memory for the node to grow into.
func compilerMemory(available, used int64) int64 {
	if available == 0 {
		return maxCompilerMemory
	}
	return min(max((available-used-uncountedMemory)/4*3, minCompilerMemory), maxCompilerMemory)
}

func usedMemory() int64 {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.Sys - m.HeapReleased)
}
