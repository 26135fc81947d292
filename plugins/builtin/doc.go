// Package builtin has the policies that come with Strandline. Each is there twice: as a
// WebAssembly module, which nodes run (Module, from the sources in c/), and as a pure
// function in Go, which says what the module must decide (New).
//
//	time-size          Kafka's retention: what is too old or too much expires
//	local-first        the disk keeps what fits, the bucket has everything
//	keep-while-unread  what a consumer has still to read stays on disk
//	tiered-age         copied after a while, off the disk after another, gone after a third
//
// All of them copy closed segments to the bucket, and leave it to the envelope to
// know what must never go.
//
// The compaction policies (NewCompaction) all drop superseded records:
//
//	keep-latest    drops nothing else
//	tombstone-age  also drops tombstones that are at least age_ms old
//	key-prefix     also drops every record whose key starts with one of prefixes
package builtin
