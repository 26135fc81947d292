package partition

// This file lists the segments of both tiers, decides when to roll and computes remote coverage.

import (
	"cmp"
	"context"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/read"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
)

// SegmentInfo is a segment in one or both tiers.
type SegmentInfo = view.SegmentInfo

// Segments lists the segments of both tiers, by base.
func (o *Owner) Segments(ctx context.Context) ([]SegmentInfo, error) {
	protected, err := o.tools().unread(ctx, o.id, o.config.Load().Retention.Groups)
	if err != nil {
		protected = 0 // nothing expires while the offsets are unknown
	}
	return query(ctx, o, "list segments", func(s *state) ([]SegmentInfo, error) {
		if err := s.offline(); err != nil {
			return nil, err
		}
		return s.onSegments(protected), nil
	})
}

func (s *state) onSegments(protected tiers.Offset) []SegmentInfo {
	e, onDisk := s.onExplain(protected), s.local.Segments()
	closedByRange := make(map[[2]tiers.Offset]*local.Segment, len(onDisk))
	for i, seg := range onDisk {
		if !seg.Active {
			closedByRange[[2]tiers.Offset{seg.Base, seg.Next}] = &onDisk[i]
		}
	}
	var out []SegmentInfo
	both := map[tiers.Offset]bool{}
	for row := range s.index().All() {
		info, seg := view.RemoteInfo(row, remote.SegmentKey(row)), (*local.Segment)(nil)
		if row.State == tiers.CopyFinished {
			seg = closedByRange[[2]tiers.Offset{row.Base, row.End}]
		}
		if seg != nil {
			info.Tier, both[seg.Base] = "both", true
		} else if s.inGrace(row.ID) {
			info.State = "trash"
		}
		info.Why = s.why(&e, &row, seg)
		out = append(out, info)
	}
	for _, seg := range onDisk {
		if !both[seg.Base] {
			info := s.localInfo(s.view, seg)
			info.Why = s.why(&e, nil, &seg)
			out = append(out, info)
		}
	}
	out = s.explainWAL(out)
	slices.SortStableFunc(out, func(a, b SegmentInfo) int { return cmp.Compare(a.Base, b.Base) })
	return out
}

func (s *state) localInfo(v *View, seg local.Segment) SegmentInfo {
	info := SegmentInfo{
		Base: seg.Base, Next: seg.Next, Tier: "local", State: "closed", Bytes: seg.Size, MaxTimestamp: seg.MaxTimestamp,
		Epochs: plan.SegmentLineage(v.Lineage, seg.Base, seg.Next), Covered: bucketCovers(v, seg),
	}
	switch {
	case seg.Active:
		info.State = "active"
	case s.uploader.currentBase() == seg.Base:
		info.State, info.Key = "copying", s.uploader.currentKey()
	}
	return info
}

// bucketCovers reports whether the bucket has every record of a local segment that is still part of the log.
func bucketCovers(v *View, seg local.Segment) bool {
	from := max(seg.Base, v.LogStart)
	return from < seg.Next && v.log.Uploaded(from, seg.Next)
}

// rollLimits returns the limits of the active segment.
func (s *state) rollLimits() plan.RollLimits {
	c := s.config.Local
	l := plan.RollLimits{Bytes: c.SegmentBytes, Age: c.SegmentAge, IndexBytes: c.IndexBytes}
	if c.SegmentJitter > 0 {
		l.Age -= plan.Jitter(c.SegmentJitter, c.SegmentAge, s.id.ID, s.local.Active().Base)
	}
	if age := s.uploadAge(); age > 0 && (l.Age <= 0 || l.Age > age) {
		l.Age = age - s.roller.uploadJitter(s, age)
	}
	return l
}

// rollBefore reports whether the active segment must roll before h, counting the batches in g.
func (s *state) rollBefore(g *gathered, h batch.Header) bool {
	a := view.LocalFact(s.local.Active())
	if n := int64(len(g.data)); n > 0 {
		a.Size += n
		a.IndexSize += (n/max(s.config.Local.IndexInterval, 1) + 1) * read.OffsetEntry // an upper bound
	}
	in := plan.Incoming{Bytes: h.Size(), Last: g.next + tiers.Offset(h.LastOffsetDelta)}
	return plan.Roll(a, in, s.rollLimits(), s.now()) != plan.Stay
}
