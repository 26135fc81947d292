// Package builtin provides the policies that ship with Strandline. Each exists as a WebAssembly
// module, which nodes run ([Module]), and as a reference implementation in Go ([New]).
//
//	time-size          expires by retention.ms and retention.bytes, as Kafka does
//	local-first        keeps a configured number of bytes on disk
//	keep-while-unread  keeps segments on disk until protected groups have read them
//	tiered-age         uploads, evicts and expires segments at three ages
//
// The compaction policies ([NewCompaction]) all drop superseded records:
//
//	keep-latest    drops nothing else
//	tombstone-age  also drops tombstones that are at least age_ms old
//	key-prefix     also drops every record whose key starts with one of prefixes
package builtin
