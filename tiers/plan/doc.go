// Package plan holds a partition's decisions as pure functions: when to roll, upload, truncate or
// delete, where to read, and which history survived a loss. Callers own the state, pass in the
// time and apply the results.
//
// No decision deletes the only copy of a record unless retention or DeleteRecords requires it.
// End offsets are exclusive.
//
// # Rules of the remote tier
//
// The control database stores each remote segment's state:
//
//	CopyStarted --> CopyFinished --> DeleteStarted --> DeleteFinished
//	     '-------------------------------^
//
// Only segments in the state CopyFinished are read. State changes are idempotent, and are rejected
// if the writer's history generation, leader epoch or node epoch is outdated. Packages plan,
// remoteindex and partition enforce these rules together.
//
//   - R1: Closed segments up to LastStable are uploaded in order, one at a time per partition. A
//     segment's end offset is the next segment's base offset. A clean stop also uploads the part
//     of a segment that is below LastStable.
//   - R2: An upload records the state CopyStarted, writes the records object and then the metadata
//     object, verifies both, records CopyFinished and advances RemoteEnd.
//   - R3: A failed upload is deleted and retried under a new segment ID. If it is unknown whether
//     CopyFinished was recorded, the leader first rereads the segment's state from the control
//     plane.
//   - R4: Upload progress is computed from the control database's remote segments and the log's leader
//     epochs. An offset range that no remote segment covers is uploaded if it is on disk, and
//     otherwise reported as missing.
//   - R5: Upload progress ends at the first offset after LogStart that no remote segment covers.
//   - R6: Committed segments that exceed local.retention.* are deleted from disk oldest first, once
//     their two remote objects are verified. An invalid remote copy is uploaded again. A segment's
//     age counts from its newest record, or from its last append if timestamps are absent or in the
//     future. An active segment that exceeds local retention is rolled. While uploads are disabled,
//     retention.* deletes local segments once no older remote segment remains. So it does while
//     uploads are stuck, if there is no remote segment.
//   - R7: Remote segments below LogStart are deleted regardless of their leader epochs. Other
//     segments expire oldest first by age or size, and expiry stops at a segment that is being
//     uploaded or is only on disk. Nothing expires while the list of remote segments is invalid or
//     being reloaded. A future timestamp or clock jump suspends only expiry by age.
//   - R8: Before anything is deleted, a new log start offset is written to the control database, the
//     bucket and the disk, and is then shown to readers. A failed write to the bucket is reported
//     and retried. After a crash, the highest stored log start offset applies once it is in the
//     bucket. The bucket may get it later only for the retention of a partition without remote segments
//     whose uploads are off or stuck, and for an operator's trim that frees space.
//   - R9, R13: Retention by size keeps at least retention.bytes, and counts records that are in
//     both tiers once.
//   - R10: A remote segment is deleted if all its leader epochs are older than the first epoch of
//     the log.
//   - R11: To delete a remote segment, the leader records DeleteStarted, hides the segment from
//     readers, waits file.delete.delay.ms, checks that the node still holds the bucket claim,
//     deletes the objects and records DeleteFinished. If a batch of up to 200 deletions fails, each
//     is retried individually. Pending deletions are computed from the segment states and LogStart.
//   - R12: A remote segment belongs to the log if it overlaps the log, has the log's leader epoch
//     at every offset and ends at or below LogEnd.
//   - R14: A remote segment serves an offset only if the offset is between LogStart and
//     HighWatermark and has the same leader epoch in the segment as in the log.
//   - R15: Remote segments are looked up by leader epoch and offset. If a segment at or above
//     LogStart is missing, the node reports the gap and returns the retriable
//     NOT_LEADER_OR_FOLLOWER, never OFFSET_OUT_OF_RANGE. Offsets that compaction removed are
//     skipped.
//   - R16: A fetch from the bucket lists the aborted transactions of its batches, even if their
//     abort markers are in a later segment or on disk.
//   - R17: Before responding to a remote read, the leader checks that the partition was not purged
//     and that LogStart has not passed the records.
//   - R18: Where finished uploads belong to different histories, that of the latest uploader is the
//     log, whatever the epochs of the records. An earlier uploader extends it only if its own log
//     contains it. No other package ranks segments (history.go). After a rebuild, that history also
//     prevails over a disk that has not seen its uploader (overrule.go).
//   - R19: A replica that opens with an empty disk after a rebuild serves the log that the rebuild
//     reported (lasting.go).
//   - R20: Object-first records on a disk that may be from before a rollback are not served until
//     they have been compared with the surviving copies (latelog.go).
//   - R21: A leader that opens finishes an interrupted upload if it has stored records of the log that
//     neither the leader's disk nor a finished segment has (interrupted.go).
//   - R22: A replica that lacks the epochs of its earliest offsets takes them from a copy that has
//     its first known epoch, or else from the newest records, which must be committed if a trim had
//     removed their offsets. It accepts no other record there, and makes no replica drop one until
//     that loss is accepted (unknownepochs.go).
//   - R23: A replica that has undone a trim without its epochs compares them with the other copies.
//     One that differs below a common epoch can show its records as discarded, so it leads only once
//     all have answered or the loss is accepted. A follower with such records copies the whole log
//     again, once its leader has taken the valid ones that it lacks (hiddendivergence.go).
//   - R24: Records that a repair takes from a replica keep the outcome of their transaction, even if
//     another replica has supplied its marker (tiers/internal/repair/transactions.go).
//   - R25: A leader whose log is behind the bucket uploads the records that the bucket has lost before
//     it replaces that log. If it cannot, an accepted loss sets the log aside
//     (tiers/partition/onlycopies.go).
//   - R26: A commit marker that an election has discarded exposes no record, and a discarded abort
//     marker hides no committed one. A transaction without a recorded outcome is followed to its
//     marker (markers.go, tiers/opentxn).
//   - R27: A rebuild keeps the intact batches of a damaged segment, and the records that released WAL
//     objects have of a lost one, unless that could undo an erasure or an accepted loss
//     (gateway/rebuild/damaged.go and salvage.go). A corrupt batch header displaces no other segment
//     (lastbatch.go), and objects that are put back stay until a recovery uses them.
//
// Retention stops at records that are only on disk, because any remote segments after them are
// newer. It first checks only the oldest segment and the total size, so checking an idle partition
// takes microseconds.
package plan

import (
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// LocalSegment is the metadata of a segment on disk.
type LocalSegment struct {
	Base         tiers.Offset
	Next         tiers.Offset // base offset of the next segment; LogEnd for the active segment
	Size         int64
	IndexSize    int64     // bytes of the offset index
	MaxTimestamp int64     // milliseconds since 1970, -1 if none
	FirstAppend  time.Time // zero if the segment is empty
	Modified     time.Time // modification time of the .log file
	Active       bool
}

// Forever means no age or size limit, like Kafka's -1.
const Forever = -1
