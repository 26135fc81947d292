// Package control defines the control database, which holds cluster metadata. Topics,
// configurations, leader epochs, remote segments, producer ids, group offsets and users are rows
// of a Store. The bucket holds the cluster's claim, snapshots, and every topic or configuration
// change, which is written before it is acknowledged.
//
// Every mutation carries a fence that is checked in the same transaction. State transitions are
// compare-and-set.
//
// The sweep for orphaned objects lists the bucket before it reads the database, and checks the
// bucket claim before it deletes. It keeps objects that predate the database's creation, rebuild or
// takeover of the bucket, with an hour's margin for clock skew.
//
// # Single node
//
// These rules apply to a single node. Package gateway/internal/cluster has the rules of clusters.
//
//   - A topic change or new log start offset is committed to the database, written to the bucket,
//     and then acknowledged. Before such a change deletes data, the node also checks that it still
//     holds the bucket claim.
//   - Before serving, a node takes the bucket claim, increments its node epoch and leader epochs,
//     and writes a snapshot to the bucket.
//   - The node rereads the bucket claim every 10 s and before irreversible actions. If another node
//     has claimed the bucket, all partitions return NOT_LEADER_OR_FOLLOWER and /readyz fails. An
//     unreachable bucket stops the node only with auto_rebuild, which makes the claim a lease.
//   - Startup rejects a database that is behind the bucket in metadata revision, producer IDs or
//     snapshot count or, after a crash, lacks a recently uploaded segment. Without a bucket,
//     startup rejects a database that lacks the topic of a local partition. A partition does not
//     open if its state in the database is older than its files on disk.
//   - Startup rejects a bucket that lacks the last snapshot or segment that the node uploaded,
//     unless --take-over is given.
//   - Deleting a topic removes from the bucket only the segments that the database lists, and they
//     stay listed until their objects are deleted.
//   - Producer IDs are allocated in durable blocks. Startup advances the next producer ID to the
//     Unix time in nanoseconds, and a rebuild skips 2^20 IDs.
package control
