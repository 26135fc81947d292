// Package remoteindex finds the remote segment for a leader epoch and offset, and computes how much
// of a log is uploaded.
//
// The package is pure. An Index is immutable: Apply returns a new one, so readers need no lock.
//
// A segment is readable in state CopyFinished. It may hold records that an election discarded. Its
// safe range is the part whose epochs match the log's authoritative lineage (R14 in
// package plan). Coverage is the end of the contiguous safe ranges from the log start (R5).
//
// Invariants:
//
//   - An index does not depend on the order of its rows. Only Highest remembers deleted rows.
//   - A lookup succeeds if any readable segment holds the offset in that epoch. It prefers a
//     segment that covers the others, and deleting one never hides another.
//   - Rows of another partition or history are rejected.
package remoteindex
