package plugins

import (
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// Rule is a rule of the envelope that took something out of a proposal.
type Rule string

// The rules. A policy proposes, the envelope disposes: what it lets through is safe
// whoever proposed it.
const (
	Prefix    Rule = "ER2"  // segments expire from the log start on, and only if they are closed, not held and not being copied
	Protected Rule = "ER3"  // nothing expires that a hold, a consumer, the high watermark or an open transaction protects
	Floor     Rule = "ER4"  // nor what the operator keeps whatever a policy says, nor anything while the clock is in doubt
	Covered   Rule = "ER5"  // a segment leaves the disk only if the bucket has it, and leaves no hole there
	Closed    Rule = "ER6"  // only closed segments are copied or compacted
	Radius    Rule = "ER7"  // a pass takes a part of a log, never all at once
	Unchanged Rule = "ER8"  // what has changed since the policy was asked is left alone
	Trash     Rule = "ER9"  // what expires can be got out of the bucket for a while, so it has to be there
	Hourly    Rule = "ER10" // an hour takes no more than a few passes may, however often they come
	Probation Rule = "ER11" // nothing expires in the first passes after a change of the policy, or a start
)

// Words describes the rule and names the topic settings that control it.
func (r Rule) Words() string {
	switch r {
	case Prefix:
		return "an older segment is kept, or this one is active, held or being uploaded"
	case Protected:
		return "protected by strandline.legal.hold, strandline.retention.protected.groups, the high watermark or an open transaction"
	case Floor:
		return "kept by strandline.retention.policy.min.ms or strandline.retention.policy.min.bytes, a future timestamp or a clock jump"
	case Covered:
		return "the segment is not uploaded yet, or an older segment stays on disk"
	case Closed:
		return "it is still written to"
	case Radius:
		return "the limit per pass is reached; raise strandline.retention.policy.max.percent"
	case Unchanged:
		return "it has changed since the policy was asked"
	case Trash:
		return "the segment is not uploaded yet, which strandline.retention.policy.grace.ms requires"
	case Hourly:
		return "the limit per hour is reached; raise strandline.retention.policy.max.percent"
	case Probation:
		return "the policy is on probation, nothing expires in its first passes"
	}
	return string(r)
}

// Envelope is what an operator keeps from every policy.
type Envelope struct {
	MinAge     time.Duration // records younger than that never expire
	MinBytes   int64         // and that much always stays
	LocalBytes int64         // of it on local disk
	Percent    int           // of segments and bytes that may expire in one pass, at least one segment
	Grace      time.Duration // that what has expired stays in the bucket; 0: it is deleted at once
	DryRun     bool          // nothing expires: the policy is on probation
	Lately     Spent
}

// Spent is what has expired in the last hour.
type Spent struct {
	Segments int
	Bytes    int64
	Unknown  bool // it may have been anything
}

// PassesAnHour is how many times Envelope.Percent may expire in an hour, at least one
// segment. From 34 percent on an hour has no bound.
const PassesAnHour = 3

// DefaultEnvelope has no floors, and lets a tenth go at a time.
func DefaultEnvelope() Envelope { return Envelope{Percent: 10} }

// MaxDrift is how far the wall clock may have moved beside the monotonic one since
// it was last in order.
const MaxDrift = time.Hour

// Cut says that something of a proposal will not be done.
type Cut struct {
	Base   tiers.Offset // of the segment
	Action Action       // that was proposed
	Rule   Rule
}

// Clamp takes out of a proposal what must not be done. The policy was asked about
// asked, a moment ago; p is the partition now, and drift how far the clock moved
// since it was last in order against a clock that nobody sets. It returns a decision for
// each segment of p up to the last that one was proposed for.
func (e Envelope) Clamp(asked, p *Pass, ds []Decision, drift time.Duration) ([]Decision, []Cut) {
	ds = withoutKept(ds)
	c := clamp{Envelope: e, pass: p, out: make([]Decision, 0, len(ds)), drift: drift.Abs()}
	old := 0
	for i := range p.Segments {
		s := &p.Segments[i]
		for old < len(asked.Segments) && asked.Segments[old].Base < s.Base {
			old++
		}
		if old >= min(len(asked.Segments), len(ds)) {
			break
		}
		c.out = append(c.out, Decision{})
		if ds[old].Action == Keep || s.End <= p.LogStart || ds[old].Action == DropLocal && !s.Has(OnDisk) {
			continue // what lies below the log start goes without being asked about, what has left the disk is done
		}
		c.out[i] = ds[old]
		c.wants++
		if ds[old].Action != Expire {
			c.others++
		}
		if was := &asked.Segments[old]; asked.LeaderEpoch != p.LeaderEpoch || was.Base != s.Base || was.End != s.End {
			c.cut(i, Unchanged)
		}
	}
	if c.wants > c.others {
		c.expire()
	}
	if c.others > 0 {
		c.local()
	}
	return c.out, c.cuts
}

// withoutKept leaves out what is kept at the end: mostly all but a few at the start.
func withoutKept(ds []Decision) []Decision {
	n := len(ds)
	for n >= 4 && ds[n-1].Action|ds[n-2].Action|ds[n-3].Action|ds[n-4].Action == Keep {
		n -= 4
	}
	for n > 0 && ds[n-1].Action == Keep {
		n--
	}
	return ds[:n]
}

type clamp struct {
	Envelope
	pass  *Pass
	drift time.Duration
	out   []Decision

	wants, others int // proposals, and those that are not to expire
	cuts          []Cut
}

func (c *clamp) cut(i int, r Rule) {
	if c.cuts == nil {
		c.cuts = make([]Cut, 0, c.wants)
	}
	c.cuts = append(c.cuts, Cut{c.pass.Segments[i].Base, c.out[i].Action, r})
	c.out[i] = Decision{Reason: c.out[i].Reason}
}

// expire lets segments expire from the log start on, until one must not.
func (c *clamp) expire() {
	going, bytes, over := 0, int64(0), Rule("")
	left := c.wants - c.others // those that are cut already count, and have the loop go on
	for i := range c.out {
		if left == 0 {
			return
		}
		if over != "" && c.out[i].Action != Expire {
			continue
		}
		s := &c.pass.Segments[i]
		if s.End <= c.pass.LogStart {
			continue
		}
		if c.out[i].Action != Expire {
			over = Prefix
			continue
		}
		left--
		if over == "" {
			over = c.keeps(s, going, bytes)
		}
		if over != "" {
			c.cut(i, over)
			continue
		}
		going, bytes = going+1, bytes+s.Size
	}
}

// keeps returns the rule that keeps a segment from expiring after so many others.
func (c *clamp) keeps(s *Segment, going int, bytes int64) Rule {
	p := c.pass
	switch {
	case !s.Has(Sealed) || s.Flags&(Active|Held|Uploading) != 0:
		return Prefix
	case c.Grace > 0 && !s.Has(InBucket):
		return Trash
	case s.End > min(p.Protected, p.HighWatermark, p.LastStable):
		return Protected
	case c.drift > MaxDrift || s.MaxTimestamp > p.Now || c.MinAge > 0 && (s.MaxTimestamp < 0 || p.Now-s.MaxTimestamp < c.MinAge.Milliseconds()):
		return Floor
	case p.TotalBytes-bytes-s.Size < c.MinBytes:
		return Floor
	case c.DryRun:
		return Probation
	case going > 0 && (100*(going+1) > c.Percent*len(p.Segments) || 100*float64(bytes+s.Size) > float64(c.Percent)*float64(p.TotalBytes)):
		return Radius
	case c.spent(going+1, bytes+s.Size):
		return Hourly
	}
	return ""
}

// spent reports whether so much is more than may expire in an hour.
func (c *clamp) spent(going int, bytes int64) bool {
	most, was := PassesAnHour*c.Percent, c.Lately
	switch {
	case most >= 100:
		return false
	case was.Unknown:
		return true
	}
	segments, size := was.Segments+going, was.Bytes+bytes
	return segments > 1 && (100*segments > most*(was.Segments+len(c.pass.Segments)) || 100*float64(size) > float64(most)*float64(was.Bytes+c.pass.TotalBytes))
}

// local judges what is proposed for segments that stay in the log. They leave the
// disk from the oldest on, so that what is there has no hole.
func (c *clamp) local() {
	left, hole := c.pass.LocalBytes, false
	for i := range c.out {
		s := &c.pass.Segments[i]
		if s.End <= c.pass.LogStart {
			continue
		}
		switch c.out[i].Action {
		case Expire:
			if s.Has(OnDisk) {
				left -= s.Size
			}
			continue
		case DropLocal:
			if hole || !s.Has(OnDisk|InBucket|Sealed) || s.Has(Active) || s.End > c.pass.RemoteEnd || left-s.Size < c.LocalBytes {
				c.cut(i, Covered)
				break
			}
			left -= s.Size
			continue
		case Offload, Compact:
			if !s.Has(Sealed) || s.Has(Active) {
				c.cut(i, Closed)
			}
		case Keep, PinLocal, Move:
		}
		hole = hole || s.Has(OnDisk)
	}
}
