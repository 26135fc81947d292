// Package tiers defines the types shared by all storage tiers: offsets, leader epochs, lineages,
// watermarks, segment metadata and errors.
//
// The package is pure: it has only value types and uses no I/O, goroutines or clock.
//
// Ranges are half open. An exclusive bound is called End or Next, and an inclusive one Last.
// Kafka's inclusive bounds are converted where they are read and written.
//
// # Rules of the log
//
//   - B1: LogStart ≤ LocalLogStart ≤ LogEnd.
//   - B2: LogStart ≤ LastStable ≤ HighWatermark ≤ LogEnd.
//   - B3: Offsets are assigned consecutively at append. Only a purge restarts them at 0.
//   - B4: Each leader epoch has one writer, so two logs with the same epoch at an offset are
//     identical up to that offset. Restarts and rebuilds never reuse a leader epoch.
//   - B5: A partition's epoch lineage (its leader epoch cache) begins at LogStart, and its epochs
//     and start offsets strictly increase.
//   - B6: A batch's base offset, length and leader epoch lie outside its checksum, so the broker
//     overwrites them in place. Setting a broker timestamp requires a new checksum.
//   - B7: An append never changes the start offset of a leader epoch that has records. An append
//     first drops the epochs without records, and fails if its own epoch is lower than the last
//     remaining one.
//   - B8: LogStart < LocalLogStart implies LocalLogStart ≤ RemoteEnd: every offset is on disk or in
//     the bucket.
//   - B9: RemoteEnd ≤ LastStable.
//   - B10: A topic's timestamps are either all append times, or all producer times within
//     message.timestamp.{before,after}.max.ms.
package tiers
