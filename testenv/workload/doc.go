// Package workload runs random operations against a whole node (produce, roll, upload, retention,
// trim, crash, disk loss, rebuild, reconfiguration) and compares what clients see with a model of
// the acknowledged records.
//
// It checks that:
//
//   - an acknowledged record at or above the log start is read back, unchanged,
//     at its offset, unless the disk was lost before it was uploaded;
//   - an offset never holds two records, and a record never has two offsets;
//   - the log start is never above what DeleteRecords and the retention settings have allowed;
//   - it moves back only if retention moved it while the partition could not upload, and a rebuild
//     then leaves the log empty;
//   - ListOffsets results agree with the readable records;
//   - at the end the bucket holds the objects of the live segments, and
//     no others.
//
// The seed determines the steps, but not their interleaving with background work.
package workload
