package view

import (
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
)

// SegmentInfo is a segment in one or both tiers.
type SegmentInfo struct {
	Base, Next   tiers.Offset
	Tier         string // "local", "remote", "both", or "wal" for records that are not in a segment yet
	State        string // "active", "closed", "copying", "trash", or a tiers.SegmentState
	Bytes        int64
	MaxTimestamp int64
	Epochs       tiers.Lineage
	Key          string // of the records object
	Why          string // explains the segment's placement or its next transition
	InWAL        bool   // the segment is not uploaded yet, and the WAL in the bucket has its records
	Covered      bool   // the segment is local, and remote ones with other boundaries have its records
}

// Readable reports whether the segment has records that readers can find in some tier.
func (i SegmentInfo) Readable() bool {
	return i.Base < i.Next && (i.Tier != "remote" || i.State == tiers.CopyFinished.String())
}

// Ends reports whether moving the log start removes all remaining records of the segment.
func (i SegmentInfo) Ends(from, to tiers.Offset) bool {
	return i.Readable() && i.Next > from && i.Next <= to
}

// RemoteInfo describes a remote segment whose records object has the given key.
func RemoteInfo(row tiers.RemoteSegment, key string) SegmentInfo {
	return SegmentInfo{
		Base: row.Base, Next: row.End, Tier: "remote", State: row.State.String(), Bytes: row.Size,
		MaxTimestamp: row.MaxTimestamp, Epochs: row.Epochs, Key: key,
	}
}

// LocalFacts converts segments to the input of package plan.
func LocalFacts(segs []local.Segment) []plan.LocalSegment {
	out := make([]plan.LocalSegment, len(segs))
	for i, seg := range segs {
		out[i] = LocalFact(seg)
	}
	return out
}

// LocalFact is LocalFacts for one segment.
func LocalFact(seg local.Segment) plan.LocalSegment {
	return plan.LocalSegment{
		Base: seg.Base, Next: seg.Next, Size: seg.Size, IndexSize: seg.IndexSize, MaxTimestamp: seg.MaxTimestamp,
		FirstAppend: seg.FirstAppend, Modified: seg.Modified, Active: seg.Active,
	}
}

// Forecast is what retention will delete.
type Forecast struct {
	LogStart    tiers.Offset // current value
	NewStart    tiers.Offset // after retention
	Segments    int          // readable segments that end between the two, each counted once
	LocalBytes  int64        // to delete from disk
	RemoteBytes int64        // to delete from the bucket

	// Interdependent means that a policy decides otherwise once the topic's other partitions have shrunk,
	// which the forecast does not include.
	Interdependent bool `json:",omitempty"`
}

// Predict counts the readable segments that moving the log start would delete. If deletesRemote
// is set, all remote segments count toward RemoteBytes.
func Predict(segments []SegmentInfo, start, newStart tiers.Offset, deletesRemote bool) Forecast {
	out := Forecast{LogStart: start, NewStart: newStart}
	for _, s := range segments {
		deleted := s.Ends(start, out.NewStart)
		if deleted {
			out.Segments++
		}
		if deleted && s.Tier != "remote" {
			out.LocalBytes += s.Bytes
		}
		if (deleted || deletesRemote && s.Readable()) && s.Tier != "local" {
			out.RemoteBytes += s.Bytes
		}
	}
	return out
}
