// Package wasm runs WebAssembly policies in a sandbox. It is the only package that uses the engine,
// wazero.
//
//	h, err := wasm.Open(ctx, wasm.Config{...}) // one per process
//	p, err := h.Load(ctx, wasm.Source{...})    // validate, compile, self-test
//	r, err := p.Begin(ctx)                     // one per task
//	decisions, err := r.Retain(&pass)
//	usage := r.Close()
//	p.Close()
//
// Modules are untrusted. They have no access to files, the network or a clock, and the host
// enforces these limits:
//   - Structure: package meter validates a module before the engine reads it.
//   - Compilation runs in a subprocess ([Child]). Cached machine code is verified before use.
//   - Execution is limited by fuel, which is the same on every machine, and by CPU time.
//   - Each instance has a fixed maximum of memory, taken from a shared budget.
//   - Log output is limited per call and stripped of control characters.
//
// An instance is discarded after any failure. Errors wrap a [plugins.Failure].
//
// Host and Policy are safe for concurrent use. A Run belongs to one goroutine.
//
// # Time and fuel
//
// Time that a policy spends waiting for a processor does not count, so a busy machine does not fail
// it. This holds on Linux and macOS; other systems measure real time.
//
// A compaction call has up to 4,096 records and 256 KiB of their data, or one larger record. If a
// call runs out of time or memory, the node repeats it in a new instance with half the input, so
// these limits fail a policy only if a single record exceeds them. Running out of fuel fails the
// pass at once. Unused fuel carries over to the next call, up to the budget of the largest call so
// far, which pays for garbage collection.
package wasm
