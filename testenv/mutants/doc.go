// Package mutants verifies that the tests can fail. A mutant is a text file (*.mutant) that breaks
// one rule of the product. The runner builds the tests that guard the rule with the mutant applied,
// and expects them to fail. Mutants are applied through `go build -overlay`, so the product needs
// no hooks.
//
// Only the build cache persists between runs. Each mutant has its own temporary directory, and the
// repository is never modified.
//
// Invariants:
//
//   - A mutant counts as killed only if its tests ran and failed, and pass
//     without it. One that does not build, or names no test, is an error.
//   - The text that a hunk replaces is in its file exactly once. If the code has
//     changed, the mutant is an error instead of silently changing nothing.
package mutants
