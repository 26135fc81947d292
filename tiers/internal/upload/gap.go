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

// Store passes the segments for a gap to put. before is the producer state at its start. The gap begins with an abort
// marker for each transaction whose outcome is unknown, because the real marker may have been in it, and for each that
// was aborted in it, because the segments with its first records may not show that.
func (l Gap) Store(before *local.Producers, put func(tiers.RemoteSegment, *local.SegmentFiles) error) error {
	var records []byte
	markers, aborted := Gap{l.From, l.From, l.Epoch}, before.Undecided()
	for _, o := range before.Outcomes() {
		if !o.Commit && o.Marker < l.End {
			p, _ := before.State(o.ProducerID)
			aborted = append(aborted, p)
		}
	}
	for _, p := range aborted[:min(int64(len(aborted)), int64(l.End-l.From))] {
		b, err := p.Orphan().Batch(time.UnixMilli(p.LastTimestamp))
		if err != nil {
			return err
		}
		batch.Stamp(b, markers.End, l.Epoch)
		records, markers.End = append(records, b...), markers.End+1
	}
	if len(records) > 0 {
		f, err := before.IndexRecords(bytes.NewReader(records), int64(len(records)), l.From, func(batch.Header) {})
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
	return put(l.Row(tiers.RemoteSegment{}), l.Files())
}

// StoreGap uploads segments without records for the offsets of m.Segment, and returns their rows. m.Producers is the
// snapshot before those offsets, if there is one.
func StoreGap(
	ctx context.Context, b remote.Bucket, m remote.SegmentMeta, newID func() tiers.SegmentID,
) (rows []tiers.RemoteSegment, err error) {
	name := tiers.TopicPartition{Topic: m.TopicName, Partition: m.Segment.Partition.Index}
	before, err := local.LoadProducers(name.String(), m.Producers, time.Time{})
	if err != nil {
		return nil, err
	}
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
