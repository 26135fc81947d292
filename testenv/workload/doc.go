// Package workload runs random operations against a whole node (produce, roll, upload, retention,
// trim, crash, disk loss, rebuild, reconfiguration) and compares what clients see with a model of
// the acknowledged records.
//
// It checks that:
//
//   - an acknowledged record at or above the log start is read back, unchanged,
//     at its offset, until the disk is lost before it was copied;
//   - an offset never names two records, and a record never has two offsets;
//   - the log start is never below the offset that DeleteRecords returned, and never
//     above what the settings since have allowed;
//   - look-ups by time and the special offsets agree with what can be read;
//   - at the end the bucket holds the objects of the live segments, and
//     no others.
//
// The seed determines the steps, but not their interleaving with background work.
package workload
