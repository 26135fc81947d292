// Package local keeps the segments of one partition on local disk, in Kafka's
// own file formats: .log, .index, .timeindex, .txnindex, .snapshot,
// leader-epoch-checkpoint, and the checkpoint files of a disk.
//
// A Log belongs to the partition's owner: its methods are called from one
// goroutine, except those of a Snapshot, which any goroutine may read until it
// releases it.
//
// # Checkpoint rules
//
// The checkpoints of recovery points and log start offsets are written every 5 s and after a
// segment roll, at most four times per second per disk. docs/internals/format/checkpoints.md has their
// format.
//
//   - C1: The stored recovery point never exceeds the synced offset.
//   - C2: One lock is held while the logs' offsets are read and the checkpoint file is written.
//   - C3, C4: Before a log is truncated, its lower recovery point is stored under the checkpoint
//     lock. If that write fails, the truncation is aborted.
//   - C5: An fsync raises the recovery point only if the log was not truncated meanwhile.
//   - C6: The checkpoint of log start offsets follows the same rules as that of recovery points. A
//     deleted partition's checkpoint entries never reappear.
//   - C7: Checkpoint files are replaced by write, fsync, rename and directory fsync. A missing or
//     corrupt recovery point counts as 0.
//   - C8: On a full disk, a truncation frees the preallocated reserve file to write its checkpoint.
//     If the write still fails, the disk is offline until a test write and all checkpoints are
//     synced.
//   - C9: Bytes in the commit journal count as synced. The journal is replayed before any log
//     opens, and flushed before a log is truncated, compacted or reopened.
//   - C10: A restart of a log is atomic, so a crash does not lose the producer state that it was given.
//
// The commit journal stores raw segment bytes: many partitions share one fsync, and replaying bytes
// instead of records leaves log recovery unchanged.
//
// # Recovery
//
// After an unclean shutdown, recovery scans the log from the segment that holds the recovery point.
// It rebuilds indexes, leader epochs and producer state, truncates an interrupted write, and
// removes leader epochs outside the log's offset range. It then syncs the log, and advances the
// recovery point last.
//
// # Sharing the disk
//
// Uploads of whole segments and consumers' reads of remote segments pause while producers wait for
// the disk, and no sync has finished for twice the usual time. A pause lasts at most 25 ms, and
// pauses take at most half of the time. So that uploads keep up, one does not pause if its partition
// has at least two later closed segments.
//
// On Linux, old data stays out of the page cache, where it would displace the newest segments. That
// covers the upload of a whole segment that had already left the cache, the files of
// cache.disk_bytes, and a dir: bucket's objects of 16 MiB or more.
//
// # Damaged files
//
// When a partition opens, the node compares its leader epoch checkpoint with the batches and the
// uploaded segments, its log start offset with the control database, and its indexes with their
// segments. It rebuilds whatever is inconsistent. A segment or compaction swap file whose name
// contradicts its batches is renamed to NAME.stray and ignored.
//
// Crash recovery truncates only an interrupted write above the recovery point (the last offset known
// to be flushed): an incomplete batch at the end of the last segment, or invalid bytes in it that
// include a sector of zeros.
package local
