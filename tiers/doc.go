// Package tiers defines the types shared by all storage tiers: offsets, leader epochs, lineages,
// watermarks, segment metadata and errors.
//
// The package is pure: it has only value types and uses no I/O, goroutines or clock. Labels such as
// B5 refer to docs/SPECIFICATION.md.
//
// Ranges are half open. An exclusive bound is called End or Next, and an inclusive one Last.
// Kafka's inclusive bounds are converted where they are read and written.
package tiers
