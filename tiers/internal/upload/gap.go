package upload

import (
	"bytes"
	"context"
	"math"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/opentxn"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Gap is a run of lost offsets that one batch can span.
type Gap struct {
	From, End tiers.Offset
	Epoch     tiers.LeaderEpoch
}

// SplitGap splits [from, end) at epoch boundaries and at the limit of a batch.
func SplitGap(l tiers.Lineage, from, end tiers.Offset) (out []Gap) {
	for from < end {
		to := min(end, from+math.MaxInt32)
		if i := slices.IndexFunc(l, func(e tiers.EpochStart) bool { return e.Start > from }); i >= 0 {
			to = min(to, l[i].Start)
		}
		out, from = append(out, Gap{from, to, l.EpochFor(from)}), to
	}
	return out
}

// Batch returns a batch without records that spans the gap.
func (l Gap) Batch() []byte { return batch.Gap(l.From, l.End, l.Epoch) }

// Files returns a segment that consists of that batch.
func (l Gap) Files() *local.SegmentFiles {
	b := l.Batch()
	return &local.SegmentFiles{Log: bytes.NewReader(b), Segment: local.Segment{Size: int64(len(b)), MaxTimestamp: -1}}
}

// Row returns seg with the offsets and the epoch of l.
func (l Gap) Row(seg tiers.RemoteSegment) tiers.RemoteSegment {
	seg.Base, seg.End, seg.Epochs, seg.MaxTimestamp = l.From, l.End, tiers.Lineage{{Epoch: l.Epoch, Start: l.From}}, -1
	return seg
}

// Store passes the segments for a gap to put. state is the producer state at its start, and becomes the one at its end.
// The gap begins with a marker for each transaction that its loss aborts. If they are not all known yet, or
// outnumber its offsets, it gets neither markers nor a producer snapshot, and readers derive the aborts.
func (l Gap) Store(state *opentxn.State, put func(tiers.RemoteSegment, *local.SegmentFiles) error) error {
	var records []byte
	markers, aborted := Gap{l.From, l.From, l.Epoch}, state.AbortedBy(l.End)
	if state.Partial || int64(len(aborted)) > int64(l.End-l.From) {
		state.Skip(l.End)
		return put(l.Row(tiers.RemoteSegment{}), l.Files())
	}
	for _, p := range aborted {
		b, err := p.Orphan().Batch(time.UnixMilli(p.LastTimestamp))
		if err != nil {
			return err
		}
		batch.Stamp(b, markers.End, l.Epoch)
		records, markers.End = append(records, b...), markers.End+1
	}
	if len(records) > 0 {
		f, err := state.IndexRecords(bytes.NewReader(records), int64(len(records)), l.From, func(batch.Header) {})
		if err != nil {
			return err
		}
		row := markers.Row(tiers.RemoteSegment{})
		row.MaxTimestamp = f.Segment.MaxTimestamp
		if err := put(row, f); err != nil || markers.End == l.End {
			return err
		}
	}
	l.From = markers.End
	state.Skip(l.End)
	f := l.Files()
	f.Producers = state.Snapshot()
	return put(l.Row(tiers.RemoteSegment{}), f)
}

// StoreGap uploads segments without records for the offsets of m.Segment, and returns their rows. before is the
// producer state at their start.
func StoreGap(
	ctx context.Context, b remote.Bucket, m remote.SegmentMeta, before *opentxn.State, newID func() tiers.SegmentID,
) (rows []tiers.RemoteSegment, err error) {
	name := tiers.TopicPartition{Topic: m.TopicName, Partition: m.Segment.Partition.Index}
	put := func(like tiers.RemoteSegment, f *local.SegmentFiles) error {
		a := Segment{Row: m.Segment, Lineage: m.Lineage.TruncateEnd(like.End), Cluster: m.Cluster, Name: name}
		a.Row.Base, a.Row.End, a.Row.Epochs, a.Row.MaxTimestamp = like.Base, like.End, like.Epochs, like.MaxTimestamp
		a.Row.ID, a.Row.State = newID(), tiers.CopyFinished
		err := a.Put(ctx, b, f)
		rows = append(rows, a.Row)
		return err
	}
	for _, l := range SplitGap(m.Lineage, m.Segment.Base, m.Segment.End) {
		if err := l.Store(before, put); err != nil {
			return nil, err
		}
	}
	return rows, nil
}
