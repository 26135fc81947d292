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
//   - N9: A node that starts from an outdated copy of its disk counts as having lost the disk. One whose
//     disk is newer than the database deletes no log that the database lacks.
//   - N10: A node does not join with a bucket that lacks the cluster's writes, unless the operator takes
//     it over, and never with another bucket than the running nodes. If it joins them during an outage
//     of the bucket, it uses the bucket only after those checks.
//   - N11: A silent node, whose lease has expired but which is not yet marked as offline, receives no
//     leadership, except from a replica that may have lost records. It stays in sync, and blocks
//     unclean elections.
//   - N12: An unclean election asks the running replicas, and takes the one whose last record has the
//     newest leader epoch, and then the longest log. An operator's election fails without an answer from
//     each of them. An automatic one waits for a lease at most. Accepting a loss asks them too, and
//     holds such an election if the partition has no leader.
//   - N13: A database that a node has not confirmed after its restart skips the leader epochs that it may
//     have lost, before it assigns any.
//   - N14: No data directory serves its records beside those of a history from which it has diverged.
//
// Every change of a partition's leader or replicas, and every change of its in-sync replicas that
// the leader did not request, begins a leader epoch. After a restart of the database, no
// transaction runs until the database is verified to have lost nothing. Group coordinators are
// spread over the nodes that are online and not drained.
//
// # Faults
//
// A node stops serving if four fifths of its lease pass without a renewal. Once per lease, it reads
// from the bucket and contacts the other nodes. It becomes unfit when it has had a fault for a whole
// lease that another node did not have. Any node may then take over its object-first partitions,
// producers that are waiting for it follow within 3 s, and it is no longer offered to its zone.
// After a lease without faults and then cluster.balance_delay, it leads its preferred partitions
// again. A controller whose writes to the bucket have failed for a lease is replaced.
//
// # Without the database
//
// Serving under N8 also ends when a node that was offline returns with the database and contacts the
// others. Writes need every replica, not only the in-sync ones, because a node that still reaches
// the database could hold an unclean election. Nothing is uploaded to or deleted from the bucket
// meanwhile. A node that starts during the outage waits and logs the reason; /livez succeeds and
// /readyz fails, on admin.probes_listen or else on an admin listener without TLS. A rejected login
// still ends the start at once. A node that is stopped flushes its logs and exits.
//
// # Lost commits
//
// After every restart or failover of the database, each node checks that its own commits are still
// present before any transaction runs. If a node is offline at that time, the database is also
// compared with the metadata in the bucket.
package cluster
