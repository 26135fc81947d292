package tiers

import (
	"fmt"
	"time"
)

// SegmentState is the lifecycle of a remote segment (KIP-405):
//
//	CopyStarted -> CopyFinished -> DeleteStarted -> DeleteFinished
//	CopyStarted -> DeleteStarted
//
// Self transitions are idempotent. DeleteFinished is the absence of the row.
type SegmentState uint8

// The states of a remote segment.
const (
	CopyStarted SegmentState = iota + 1
	CopyFinished
	DeleteStarted
	DeleteFinished
)

// String returns the name of the state in logs, tables and JSON.
func (s SegmentState) String() string {
	switch s {
	case CopyStarted:
		return "copy-started"
	case CopyFinished:
		return "copy-finished"
	case DeleteStarted:
		return "delete-started"
	case DeleteFinished:
		return "delete-finished"
	}
	return fmt.Sprintf("state(%d)", uint8(s))
}

// CanMove reports whether the transition from s to next is valid.
func (s SegmentState) CanMove(next SegmentState) bool {
	switch s {
	case CopyStarted:
		return next == CopyStarted || next == CopyFinished || next == DeleteStarted
	case CopyFinished:
		return next == CopyFinished || next == DeleteStarted
	case DeleteStarted:
		return next == DeleteStarted || next == DeleteFinished
	case DeleteFinished:
		return next == DeleteFinished
	}
	return false
}

// RemoteSegment is the control database's record of a segment in the bucket. It covers the offsets
// [Base, End). End is the next segment's base, so it includes trailing offsets that compaction
// removed (R1).
type RemoteSegment struct {
	ID        SegmentID
	Partition PartitionID
	Gen       HistoryGen
	Base      Offset
	End       Offset
	Epochs    Lineage // leader epochs of the records; the first entry starts at Base
	State     SegmentState

	MaxTimestamp int64 // Unix milliseconds; -1 if no record has a timestamp
	Size         int64 // bytes of the records object
	MetaSize     int64 // bytes of the metadata object; 0 in a row until its upload has finished
	CRC32C       uint32
	HasAborted   bool // its transaction index is not empty

	// Generation is 0 for an uploaded segment. A segment written by the log cleaner has a higher
	// generation than the segments that it replaces, and its range contains theirs.
	Generation int64

	CopierEpoch LeaderEpoch // leader epoch of the node that uploaded the segment
	Copier      NodeID
	CreatedAt   time.Time // when CopyStarted was written, UTC; a merge keeps that of its newest source
}

// Valid returns an error if the fields of s are inconsistent.
func (s RemoteSegment) Valid() error {
	switch {
	case s.Base < 0 || s.End <= s.Base:
		return fmt.Errorf("segment %s: offset range [%d,%d) is empty or negative", s.ID, s.Base, s.End)
	case s.Generation < 0:
		return fmt.Errorf("segment %s: compaction generation (rewrite count) %d is negative", s.ID, s.Generation)
	case s.Size <= 0 && s.State == CopyFinished:
		return fmt.Errorf("segment %s: invalid size of %d bytes", s.ID, s.Size)
	case len(s.Epochs) == 0 || s.Epochs[0].Start != s.Base || s.Epochs[len(s.Epochs)-1].Start >= s.End:
		return fmt.Errorf("segment %s: leader epochs %s do not match offset range [%d,%d)", s.ID, s.Epochs, s.Base, s.End)
	}
	return s.Epochs.Valid()
}

// StandInSize is the size of a row that names no objects, and only keeps the offsets and epochs of lost records. No
// records object is that small.
const StandInSize = 1
