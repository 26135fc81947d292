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
package wasm
