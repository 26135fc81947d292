// Package meter validates an untrusted WebAssembly module and instruments it with fuel metering.
//
// The engine cannot interrupt compiled code, which also blocks the Go garbage collector while it
// runs. The instrumented code therefore subtracts fuel from a global, the gauge: about one unit for
// each instruction that it executes, and more for bulk instructions. Each function, loop iteration
// and bulk instruction checks the gauge. When it is negative, the module calls the host, which
// refills it or aborts the call. This happens at least every few milliseconds.
//
// The package does no I/O and guarantees the following:
//   - The instrumented module behaves like the original. Function indexes shift by one added
//     import.
//   - An invalid module stays invalid. An out-of-range index could otherwise refer to the gauge.
//   - Every byte is parsed as the engine parses it, even where the engine deviates from the
//     specification. Unknown constructs are rejected.
package meter
