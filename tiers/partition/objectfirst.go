package partition

import (
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/metrics"
	"github.com/strandline-io/strandline/tiers/internal/replication"
	"github.com/strandline-io/strandline/tiers/wal"
)

// objectFirst is the state that only a sealed partition has. Its bounds come from the control database
// and the WAL. The local log is a copy that may lag, and nothing is derived from it.
type objectFirst struct {
	log     *wal.Log // nil unless the partition is sealed
	status  wal.Status
	start   tiers.Offset  // the cross-tier start
	lineage tiers.Lineage // authoritative, from start on

	diverged metrics.Share // this partition's share of the gauge of diverged segments
}

func (s *state) sealed() bool { return s.id.Seal.Sealed() }

// refreshWAL reads the current bounds of the WAL. After a purge or a topic deletion the WAL reports
// an empty log. An owner that has not been replaced yet then keeps its last bounds.
func (s *state) refreshWAL() {
	if status := s.wal.log.Status(); status.End >= s.wal.status.End && !s.continued.Ahead {
		s.wal.status = status
	}
	s.raiseCrossTierStart(s.wal.status.LogStart)
}

// raiseCrossTierStart applies a cross-tier start that the control database has published.
func (s *state) raiseCrossTierStart(to tiers.Offset) {
	if s.sealed() && (to > s.wal.start || s.wal.lineage == nil) {
		s.wal.start, s.wal.lineage = to, s.id.Seal.FullLineage().TruncateStart(to)
	}
}

// walChanged returns the channel that announces commits. It is nil for a classic partition.
func (s *state) walChanged() <-chan struct{} {
	if s.wal.log == nil {
		return nil
	}
	return s.wal.log.Changed()
}

// sealedMarks is marks for a sealed partition, in which every record is committed.
func (s *state) sealedMarks() tiers.Watermarks {
	s.refreshWAL()
	a := s.authority()
	w := tiers.Watermarks{LogStart: a.Start, LocalLogStart: max(s.local.LocalLogStart(), a.Start), HighWatermark: a.End, LogEnd: a.End}
	w.LastStable = max(a.Start, min(a.End, s.wal.status.End-s.wal.status.Unstable))
	w.RemoteEnd = min(s.covered(w), w.LastStable)
	return w
}

// bucketTiers describes what the bucket holds of a sealed partition.
func (s *state) bucketTiers() seal.Tiers {
	return seal.Tiers{State: s.id.Seal, Start: s.wal.start, WAL: seal.Range{From: s.wal.status.Start, End: s.wal.status.Published}, Remote: s.index()}
}

// replicated caps an offset at the seal, which is as far as followers fetch.
func (id Identity) replicated(o tiers.Offset) tiers.Offset { return replication.Replicated(id.Seal, o) }

// WALView describes the object-first part of a sealed partition.
type WALView struct {
	Start tiers.Offset // first offset that the WAL still holds
	Bytes int64
	Err   error // why the WAL is not being consolidated or pruned, or nil
}

// InBucketOnly reports whether reading offset o needs a request to the object store.
func (v *View) InBucketOnly(o tiers.Offset) bool {
	return o >= v.LogStart && (o < v.LocalLogStart || v.log.WAL != nil && v.LocalLogEnd <= o && o < v.LogEnd && !v.log.WAL.Cached(o))
}

// explainWAL adds the WAL to a list of segments.
func (s *state) explainWAL(segments []SegmentInfo) []SegmentInfo {
	if !s.sealed() {
		return segments
	}
	v := s.view
	for i, seg := range segments {
		if seg.Tier == "local" && seg.Base >= s.id.Seal.Offset && seg.Next > max(seg.Base, v.WAL.Start) {
			segments[i].InWAL = true
			segments[i].Why += "; the write-ahead log in the bucket keeps this segment's records until the segment is uploaded"
		}
	}
	from := max(v.LocalLogEnd, v.LogStart, v.WAL.Start)
	if from >= v.LogEnd {
		return segments
	}
	why := "in the write-ahead log in the bucket, waiting to be copied into a segment"
	if v.WAL.Err != nil {
		why += ": " + v.WAL.Err.Error()
	}
	bytes, newest := v.log.WAL.Measure(from, v.LogEnd)
	return append(segments, SegmentInfo{Base: from, Next: v.LogEnd, Tier: "wal", State: "committed", Bytes: bytes, MaxTimestamp: newest, Epochs: v.Lineage.Slice(from, v.LogEnd), Why: why})
}
