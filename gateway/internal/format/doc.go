// Package format decides when a stored format or peer message that older releases do not
// understand may be used. Each such feature belongs to a [Level], and calls [Gate.Require] before
// its first use. The level therefore rises only on demand, and until then an operator can return to
// the previous release.
//
// The level is recorded in up to three places, called marks: the cluster record, the bucket and the
// control database. A release refuses to use any of them if it has a level that the release does
// not support. docs/internals/format/levels.md describes the marks.
//
// # Rules
//
//   - V1: The level rises only if the last process of every registered node supports it.
//   - V2: A level is used only after every mark has it.
//   - V3: The level never falls. A start or a rebuild raises every mark to the highest one.
package format
