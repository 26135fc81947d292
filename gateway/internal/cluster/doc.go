// Package cluster makes a node a member of a cluster that shares a control database and a bucket.
//
// The database decides everything; there is no consensus protocol. One record ([State]) holds the
// nodes' leases and names the controller, and it is changed only by compare-and-swap. Elections are
// pure functions that any node may apply in a transaction. The controller applies them periodically,
// and it alone writes the journal and cleans up the bucket.
//
// # Rules
//
//   - N1: A node stops serving before its lease expires, except under N8, and resumes only after it
//     has applied the elections that it missed.
//   - N2: The new leader of a classic partition is an in-sync or eligible replica, unless an unclean
//     election is requested. Uploaded records survive an unclean election, unless the new leader has
//     different records at their offsets.
//   - N3: A node that lost its disk leaves the in-sync replicas. If that node was the last in-sync
//     or eligible replica, the partition stays offline until the operator acts.
//   - N4: A reassignment drops the old replicas only after the new ones are in sync.
//   - N5: A metadata change takes effect only after it is written to the bucket, except for a
//     leader election.
//   - N6: An eligible replica has every committed record. One that may have lost records is no longer
//     eligible.
//   - N7: A node hands over its leaderships only for a lasting fault that another node does not have.
//   - N8: Without a lease, a node serves only while all online nodes lack the database too. It then
//     acknowledges only records that every replica has confirmed.
//   - N9: A node that starts from an outdated copy of its disk counts as having lost the disk.
//   - N10: A node does not join with a bucket that lacks the cluster's writes, unless the operator takes
//     it over, and never with another bucket than the running nodes.
//
// Every change of a partition's leader or replicas, and every change of its in-sync replicas that
// the leader did not request, begins a leader epoch. After a restart of the database, no
// transaction runs until the database is verified to have lost nothing. Group coordinators are
// spread over the nodes that are online and not drained.
package cluster
