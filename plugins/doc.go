// Package plugins defines retention and compaction policies: their input, their decisions, their
// manifest, and the capabilities and limits that an operator grants.
//
// The package does no I/O. Package wasm runs policies, and plugins/abi defines their binary
// interface.
//
// A policy only proposes. It has no access to files, the network or a clock, and keeps no state
// between tasks, so the same input always yields the same decisions. When a policy fails, data is
// kept.
package plugins
