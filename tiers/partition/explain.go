package partition

// This file gathers the input of plan.Explain, which describes each segment's placement and its
// next transition.

import (
	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/catalog"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
)

// explaining holds the state shared by all segments of one listing.
type explaining struct {
	facts plan.ExplainFacts
	truth remoteindex.Truth
	from  tiers.Offset // offset at which uploads resume
	ahead int          // number of segments listed so far that await upload
}

// onExplain gathers the partition-wide facts. protected is the lowest committed offset of the
// protected groups.
func (s *state) onExplain(protected tiers.Offset) explaining {
	v := s.view
	total, onDisk := s.retention.limits(s)
	e := explaining{
		facts: plan.ExplainFacts{
			LogStart: v.LogStart, Copied: s.tiered(), Paused: s.bucket && s.config.Remote && s.config.Retention.CopyPaused,
			Limits: total, Local: onDisk, Roll: s.rollLimits(), Held: tiers.NoOffset, Unavailable: !s.catalog.Complete(),
			ClockSet: s.retention.clockJumped(), Now: s.ageTime(s.now()),
			Policy: s.config.Retention.Policy != (Policy{}), LegalHold: s.config.Retention.LegalHold, Protected: protected,
		},
		truth: v.log.Whole(),
		from:  max(v.RemoteEnd, v.LogStart),
	}
	if v.Held != nil {
		e.facts.Held = v.Held.Base
	}
	totals := s.index().Totals(v.log.Lineage, v.log.Start, v.log.End)
	e.facts.TotalBytes = totals.Bytes
	for _, seg := range s.local.Segments() {
		e.facts.LocalBytes += seg.Size
		from := max(seg.Base, v.LogStart)
		if _, where := s.index().Find(from, e.truth); where != remoteindex.Covered && seg.Next > v.LogStart {
			e.facts.TotalBytes += seg.Size
		}
	}
	return e
}

// why explains one segment. row is nil for a local-only segment, and seg for a remote-only one.
func (s *state) why(e *explaining, row *tiers.RemoteSegment, seg *local.Segment) string {
	var p plan.Placement
	if row != nil {
		from, end := remoteindex.SafeRange(*row, e.truth)
		p = plan.Placement{
			Base: row.Base, Next: row.End, Size: row.Size, MaxTimestamp: row.MaxTimestamp, Created: row.CreatedAt,
			InBucket: row.State == tiers.CopyFinished, Discarded: end <= from && row.End > e.facts.LogStart, Removal: s.explainDeletion(row.ID),
		}
	}
	if seg != nil {
		p.Base, p.Next, p.Size, p.MaxTimestamp, p.Modified = seg.Base, seg.Next, seg.Size, seg.MaxTimestamp, seg.Modified
		p.OnDisk, p.Active, p.FirstAppend = true, seg.Active, seg.FirstAppend
	}
	if !p.Active && !p.InBucket && seg != nil && s.config.Remote && s.bucket && seg.Next > e.from {
		p.Copy = s.uploader.explain(s, *seg, e.ahead)
		e.ahead++
	}
	return plan.Explain(p, e.facts)
}

func (s *state) explainDeletion(id tiers.SegmentID) *plan.Removal {
	d := s.catalog.Deletion(id)
	if d == nil {
		return nil
	}
	if s.inGrace(id) {
		return &plan.Removal{Trash: true, At: s.graceEnd(d)}
	}
	r := &plan.Removal{Marked: d.Phase >= catalog.Marked, Emptied: d.Phase == catalog.Emptied, Since: d.Since, At: s.catalog.ReadyAt(d), Failures: d.Failures}
	if d.Err != nil {
		r.Why = d.Err.Error()
	}
	return r
}
