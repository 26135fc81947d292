// Package partition implements a partition's owner. One goroutine, the loop, holds the state;
// other goroutines send it requests or read its View.
//
// Each operation has its own file and follows the same steps: package plan decides, the loop
// creates a job, a worker runs it, and the outcome's on method checks its fencing tokens and
// applies it atomically. See docs/internals/architecture.md#concurrency.
//
// Background work is divided into activities (activity.go), none of which uses another's fields.
// What they know about remote segments belongs to package catalog, and decisions about the remote
// tier take their lineage and bounds from state.authority (authority.go).
//
// The work that runs outside the loop is in the packages below tiers/internal, which see a View
// and never the state. Exported types that those packages need are defined there and have aliases
// here; `go doc` on the internal package lists their fields.
//
// Signatures determine what a function may access, and a test enforces this:
//
//	func (o *Owner) Append(ctx, ...)      any caller: channels and the View
//	func (s *state) onAppend(...)         the loop: all state, the local disk
//	func (j uploadJob) run(ctx, tools)    a worker: its own value, the bucket, the control database
//	func (r uploadDone) on(s *state)      the loop again
//
// # Invariants
//
//   - A record is acknowledged only after it is as durable as the topic requires and visible in a
//     published View.
//   - With AckFsync the high watermark never passes the synced offset, and a follower's position
//     never passes its own. Only followers read a leader's unsynced records (replicate.go).
//   - The uploader never deletes the objects of a CopyFinished segment. All remote deletions go
//     through remotedelete.go.
//   - A slow bucket delays only uploads, remote reads, log start updates and eviction.
//   - Above the log start offset, a segment leaves one tier only if the other holds it, as verified
//     against the bucket.
//
// Package plan has the rules for uploads, retention and remote reads.
//
// # Fencing rules
//
//   - H1, H2: A background job carries fencing tokens that identify the partition state for which
//     it was planned. The job's result applies only if the tokens are still current.
//   - F1, F2: The local log counts the truncations that change it. The loop records that count in
//     the step in which it plans a job.
//   - F3: The remote segment rows or the upload result that a job delivers after a truncation are
//     not applied.
//   - F4, F5: After such a result, the rows are read again. Upload progress is derived from the
//     rows and the current lineage, so it can fall.
//   - F6: A job's result is discarded if the local log was replaced or repaired since the job was
//     planned, except for a new log start offset of an object-first partition.
//
// # Histories and polls
//
// A history is a partition's life between two purges. Each history has a stored number (HistoryGen)
// and a unique in-memory token (HistoryID). After a purge, the end offset of every earlier leader
// epoch is 0.
//
//   - H3: The workers that serve HTTP polls only read records. The partition's goroutine then
//     checks in one step that the fencing tokens, the log start and the consumer's offset still
//     allow the response. Advancing the offset before this check and rolling back would expose a
//     wrong offset.
//   - H4: A read is not valid merely because its offsets exist, because offsets are reused after a
//     purge.
//   - H5: A read that began before a purge returns no records and commits no offset. The error is
//     FENCED_LEADER_EPOCH if the request has a leader epoch, otherwise NOT_LEADER_OR_FOLLOWER.
//   - H6: The offset commit of an HTTP poll is checked when it is scheduled and again in its
//     database transaction. The commit precedes the response, so that the next poll repeats no
//     records. It only advances the offset, and names the offset at which the poll started so that
//     it never undoes a reset.
//   - H7: After a purge, a partition has a new owner goroutine, new leader epochs and a new
//     directory.
//   - H8: A partition stays closed from the start of a purge until the old files are deleted.
//   - H9: Files and cached data are keyed by history generation or segment ID, so data from before
//     a purge is never found afterwards.
//   - H10: A purge fences pending work, lowers checkpoints, deletes files, and updates
//     partition.metadata last. Producer sequence numbers survive a purge, so in-flight batches are
//     neither reordered nor duplicated. A retry of a batch from before the purge gets
//     DUPLICATE_SEQUENCE_NUMBER only once all in-sync replicas have the producer's state.
//   - H11: A commit of an offset that was read before a purge fails with FENCED_LEADER_EPOCH, or
//     for group members with ILLEGAL_GENERATION (UNKNOWN_MEMBER_ID under KIP-848). If a commit has
//     no leader epoch, a member's commit fails if the partition was purged since its assignment,
//     and a non-member's commit is accepted.
//   - H12: Purging a partition or recreating its topic starts a new history; trims, retention and
//     rebuilds do not. The first leader epoch of a new partition is above all leader epochs of
//     deleted topics.
//
// # Recovery
//
//   - A failed disk write that can be undone fails only the appends in that write. After a failed
//     fsync, the partition reopens, truncates at the last View.DurableEnd, and rewrites and syncs
//     everything above the recovery point. The disk may have dropped more than that, so the caller
//     reopens a leader that has followers in a new leader epoch (B4).
//   - A partition whose log ends below its last acknowledged offset or its recovery point stays
//     offline, unless the bucket has the missing records or the operator accepts the loss.
//   - The control database's log start offset overrides the one checkpointed on disk, unless the
//     checkpointed one is higher and hides no records. A log that ends below its log start offset
//     restarts empty at that offset.
//   - If the bucket has segments beyond the local log end, the partition assumes that the disk lost
//     their records and adds them to its log, unless a later leader epoch has begun locally. Such
//     segments are always added if the local log does not know their leader epoch.
//   - Appends wait while FreeSpace can make room. They stop after a disk-full error, or when free
//     space falls below the smaller of disk.min_free_bytes and 5% of the disk. They resume once free
//     space reaches 125% of that threshold and a test write succeeds.
//
// # Disabling remote storage
//
// Setting remote.storage.enable=false on a topic deletes its remote segments, but a changed node
// default or a missing bucket never does. LogStart moves to LocalLogStart, and the remote copy of a
// local segment is deleted only if the local segment matches it. A partition that loses local files
// before its remote copies are deleted stays offline until remote storage is enabled again.
//
// # Unvalidated timestamps
//
// Release 0.1.0 did not validate the max timestamps in batch headers. Before a segment from
// before the partition's last opening is deleted by age, the timestamps of its records are
// therefore checked in these cases:
//
//   - For retention.ms, if the segment has expired by its batch headers but not by its write time,
//     and the two times differ by more than 1% of retention.ms (at least a minute, at most an
//     hour). An unreadable segment ages by its write time.
//   - For a retention policy, if the policy expires the segment and its batch headers are more than
//     an hour older than its write time. For an unreadable segment, the policy receives the write
//     time.
//   - For a trim by time, if the segment was written at or after that time. An unreadable segment
//     fails the trim.
//
// A segment's write time is the time of its last append, or of its upload once the local copy is
// gone.
package partition
