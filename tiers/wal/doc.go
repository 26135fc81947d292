// Package wal is the write-ahead log (WAL) of object-first partitions.
//
// A node buffers record batches of many partitions, uploads them as one immutable WAL object and
// then commits the object, which assigns the offsets. Every commit, and every other change of the
// WAL's index, is one numbered entry in the control database's Store. Each node applies the entries in
// order to an index in memory. The entries are also published to the bucket as the commit log, so
// the bucket alone can restore the index. From format level 2, the index also has a copy of the
// consumer groups' committed offsets. docs/internals/format/wal.md has the layouts.
//
// # Rules
//
// Package seal defines the terms, and has the other rules of object-first partitions.
//
//   - SEAL-W1: A partition's offsets in the write-ahead log (WAL) have no gaps or overlaps, and
//     their end only grows. See writer.go.
//   - SEAL-W2: A batch is acknowledged or visible only once it is in the bucket and its offsets are
//     committed in the control database. With diskless.ack=commit-log, that commit is in the bucket
//     too, where every later owner of the bucket finds it. See commit.go and fence.go.
//   - SEAL-W3: A WAL object is deleted only after the bucket records that no partition needs the
//     object any more. See cleanup.go.
//   - SEAL-W4: No offset below the seal offset is read from the WAL. See seal/rebuild.go.
//   - SEAL-W5: A leader cannot use a WAL that was created for a different seal offset or epoch than
//     the partition's. See log.go.
//   - SEAL-W6: A transaction ends in all its object-first partitions with one entry, which also has
//     its group offsets. None of its batches is committed after that. See transactions.go.
//   - SEAL-W7: Records are removed from the WAL only if they are below the cross-tier start or in a
//     remote segment whose objects were verified. See tiers/partition/prune.go.
//   - SEAL-W8: A leader reads the WAL commits of other nodes before it responds to an offset lookup
//     or acts on its log end, as in a trim or the rejection of a fetch. See syncLogEnd in
//     tiers/partition/fetch.go.
//
// [Log.Register] both creates a partition's WAL and registers its leader. The WAL starts at the
// seal offset, with the producer state of the leader's log.
package wal
