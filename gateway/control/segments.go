package control

import (
	"cmp"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// This file validates remote segment state transitions. An engine reads the row, calls these
// functions and writes the result in one transaction.

// CloneSegment returns a deep copy of s.
func CloneSegment(s tiers.RemoteSegment) tiers.RemoteSegment {
	s.Epochs = slices.Clone(s.Epochs)
	return s
}

// CompareSegments orders by partition, gen, base and id.
func CompareSegments(a, b tiers.RemoteSegment) int {
	return cmp.Or(
		ComparePartitions(a.Partition, b.Partition),
		cmp.Compare(a.Gen, b.Gen),
		cmp.Compare(a.Base, b.Base),
		slices.Compare(a.ID[:], b.ID[:]),
	)
}

// ComparePartitions orders by topic id and index.
func ComparePartitions(a, b tiers.PartitionID) int {
	return cmp.Or(slices.Compare(a.Topic[:], b.Topic[:]), cmp.Compare(a.Index, b.Index))
}

// StartCopy validates a CopyStarted transition. row is the existing row with the segment's id, or
// nil. It returns the row to store; write is false if it is already stored. The uploader's
// identity comes from the fence.
func StartCopy(f partition.Fence, leader tiers.NodeID, now time.Time, row *tiers.RemoteSegment, s tiers.RemoteSegment) (_ tiers.RemoteSegment, write bool, err error) {
	const op = "start upload"
	place := segmentPlace(f, s.ID)
	s = CloneSegment(s)
	s.State, s.CopierEpoch, s.Copier = tiers.CopyStarted, f.Epoch, leader
	if s.CreatedAt.IsZero() {
		s.CreatedAt = now
	}
	s.CreatedAt = Instant(s.CreatedAt)
	if err := checkFacts(op, place, f, s); err != nil {
		return s, false, err
	}
	if row == nil {
		return s, true, nil
	}
	s.CreatedAt = row.CreatedAt
	if !sameFacts(*row, s) || row.State != tiers.CopyStarted {
		return s, false, tiers.E(tiers.Conflict, op, place, "the segment id is already used in partition %s by a segment in state %s: each upload needs a new id", row.Partition, row.State)
	}
	return *row, false, nil
}

// FinishCopy validates a CopyFinished transition. The metadata of s must agree with that given to
// CopyStarted.
func FinishCopy(f partition.Fence, row *tiers.RemoteSegment, s tiers.RemoteSegment) (_ tiers.RemoteSegment, write bool, err error) {
	const op = "finish upload"
	place := segmentPlace(f, s.ID)
	if row == nil {
		return s, false, tiers.E(tiers.Conflict, op, place, "there is no such segment: it was deleted, or its upload was never started")
	}
	s = CloneSegment(s)
	s.State, s.CopierEpoch, s.Copier, s.CreatedAt = tiers.CopyFinished, row.CopierEpoch, row.Copier, row.CreatedAt
	s.Generation = row.Generation
	if err := checkFacts(op, place, f, s); err != nil {
		return s, false, err
	}
	switch {
	case row.Partition != s.Partition || row.Gen != s.Gen || row.Base != s.Base || row.End != s.End || !slices.Equal(row.Epochs, s.Epochs):
		return s, false, tiers.E(tiers.Conflict, op, place, "the segment differs from the one whose upload was started, which has offsets [%d,%d), leader epochs %s, partition %s, history generation %d", row.Base, row.End, row.Epochs, row.Partition, row.Gen)
	case !row.State.CanMove(tiers.CopyFinished):
		return s, false, tiers.E(tiers.Conflict, op, place, "the segment is in state %s, so its upload cannot be finished", row.State)
	case row.State == tiers.CopyFinished && !sameFacts(*row, s):
		return s, false, tiers.E(tiers.Conflict, op, place, "the upload was already finished with different metadata")
	}
	return s, row.State != tiers.CopyFinished, nil
}

// StartDelete validates a DeleteStarted transition.
func StartDelete(f partition.Fence, id tiers.SegmentID, row *tiers.RemoteSegment) (write bool, err error) {
	const op = "start delete"
	if row == nil {
		return false, tiers.E(tiers.Conflict, op, segmentPlace(f, id), "there is no such segment: it was deleted, or its upload was never started")
	}
	if err := ownRow(op, f, row); err != nil {
		return false, err
	}
	if !row.State.CanMove(tiers.DeleteStarted) {
		return false, tiers.E(tiers.Conflict, op, segmentPlace(f, id), "the segment is in state %s, so its deletion cannot be started", row.State)
	}
	return row.State != tiers.DeleteStarted, nil
}

// FinishDelete validates a DeleteFinished transition. A missing row counts as finished.
func FinishDelete(f partition.Fence, id tiers.SegmentID, row *tiers.RemoteSegment) (write bool, err error) {
	const op = "finish delete"
	if row == nil {
		return false, nil
	}
	if err := ownRow(op, f, row); err != nil {
		return false, err
	}
	if !row.State.CanMove(tiers.DeleteFinished) {
		return false, tiers.E(tiers.Conflict, op, segmentPlace(f, id), "the segment is in state %s: its deletion must be started before it can be finished", row.State)
	}
	return true, nil
}

func checkFacts(op, place string, f partition.Fence, s tiers.RemoteSegment) error {
	switch {
	case s.ID == tiers.SegmentID{}:
		return tiers.E(tiers.InvalidRequest, op, place, "the segment has no id")
	case s.Partition != f.Partition || s.Gen != f.Gen:
		return tiers.E(tiers.InvalidRequest, op, place, "the segment belongs to partition %s, history generation %d, but the request is for partition %s, history generation %d", s.Partition, s.Gen, f.Partition, f.Gen)
	case len(s.Epochs) > MaxLineage:
		return tiers.E(tiers.InvalidRequest, op, place, "the segment has %d leader epochs; at most %d are allowed", len(s.Epochs), MaxLineage)
	case s.Size < 0:
		return tiers.E(tiers.InvalidRequest, op, place, "the segment's size %d is negative", s.Size)
	case s.MetaSize < 0:
		return tiers.E(tiers.InvalidRequest, op, place, "the size %d of the segment's metadata object is negative", s.MetaSize)
	}
	if err := s.Valid(); err != nil {
		return tiers.E(tiers.InvalidRequest, op, place, "%w", err)
	}
	return nil
}

// ownRow rejects a row of another partition or a future history. Rows of older histories may be
// deleted.
func ownRow(op string, f partition.Fence, row *tiers.RemoteSegment) error {
	if row.Partition != f.Partition || row.Gen > f.Gen {
		return tiers.E(tiers.Conflict, op, segmentPlace(f, row.ID), "the segment belongs to partition %s, history generation %d, but the request is for partition %s, history generation %d", row.Partition, row.Gen, f.Partition, f.Gen)
	}
	return nil
}

// sameFacts reports whether two segments are equal except for their state.
func sameFacts(a, b tiers.RemoteSegment) bool {
	same := slices.Equal(a.Epochs, b.Epochs) && a.CreatedAt.Equal(b.CreatedAt)
	return same && a.ID == b.ID && a.Partition == b.Partition && a.Gen == b.Gen && a.Base == b.Base && a.End == b.End &&
		a.MaxTimestamp == b.MaxTimestamp && a.Size == b.Size && a.MetaSize == b.MetaSize && a.CRC32C == b.CRC32C &&
		a.HasAborted == b.HasAborted && a.CopierEpoch == b.CopierEpoch && a.Copier == b.Copier && a.Generation == b.Generation
}

func segmentPlace(f partition.Fence, id tiers.SegmentID) string {
	return f.Partition.String() + " segment " + id.Hex()
}
