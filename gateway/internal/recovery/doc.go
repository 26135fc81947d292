// Package recovery has the steps that bring a data directory, a control database and a bucket back together:
//
//   - It gathers the evidence of what a rebuild in place keeps or replaces, and changes neither while doing so.
//   - It replaces a single node's control database, and records which starts may hold the bucket's claim.
//   - It checks every partition after a take-over.
//
// Package compare decides which of two stores is newer, package stale gathers that evidence for running nodes too,
// and package rebuild reads the bucket.
package recovery

// ControlFile is the name of a single node's control database in its data directory.
const ControlFile = "control.db"
