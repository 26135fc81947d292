package plugins

import (
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// Rule identifies the safety limit that blocked a decision.
type Rule string

// The safety limits. They apply to every retention policy.
const (
	Prefix    Rule = "ER2"  // segments expire from the log start on, and only if they are closed, not held and not being copied
	Protected Rule = "ER3"  // nothing expires that a hold, a consumer, the high watermark or an open transaction protects
	Floor     Rule = "ER4"  // the minimum age and size are kept, and nothing expires after a clock jump
	Covered   Rule = "ER5"  // only uploaded segments are evicted, oldest first
	Closed    Rule = "ER6"  // only closed segments are copied or compacted
	Radius    Rule = "ER7"  // one pass expires a limited share of the log
	Unchanged Rule = "ER8"  // decisions about segments that changed during the call are ignored
	Trash     Rule = "ER9"  // with a grace period, only uploaded segments expire
	Hourly    Rule = "ER10" // one hour expires at most PassesAnHour times the limit of a pass
	Probation Rule = "ER11" // nothing expires in the first passes after a change of the policy, or a start
)

// Words describes the rule and names the topic settings that control it.
func (r Rule) Words() string {
	switch r {
	case Prefix:
		return "segments expire oldest first and an older one is kept, or this segment is active, on hold or being uploaded"
	case Protected:
		return "the segment is protected by strandline.legal.hold, strandline.retention.protected.groups, the high watermark or an open transaction"
	case Floor:
		return "the segment is kept by strandline.retention.policy.min.ms or strandline.retention.policy.min.bytes, a future timestamp or a clock jump"
	case Covered:
		return "the segment is not uploaded yet, or an older segment stays on disk"
	case Closed:
		return "the segment is still active"
	case Radius:
		return "the limit on how much a policy may expire in one retention pass is reached; raise strandline.retention.policy.max.percent"
	case Unchanged:
		return "the segment changed while the policy ran"
	case Trash:
		return "the segment is not uploaded yet, which strandline.retention.policy.grace.ms requires"
	case Hourly:
		return "the limit on how much a policy may expire per hour is reached; raise strandline.retention.policy.max.percent"
	case Probation:
		return "the policy is on probation: nothing expires in the first retention passes after a policy change or restart"
	}
	return string(r)
}

// Envelope holds the safety limits that the node enforces on a retention policy.
type Envelope struct {
	MinAge     time.Duration // younger records never expire
	MinBytes   int64         // minimum size of the partition
	LocalBytes int64         // minimum size on local disk
	Percent    int           // share of segments and bytes that may expire in one pass, at least one segment
	Grace      time.Duration // how long expired segments stay in the bucket
	DryRun     bool          // nothing expires: the policy is on probation
	Lately     Spent
}

// Spent is the amount that expired in the last hour.
type Spent struct {
	Segments int
	Bytes    int64
	Unknown  bool // the amount is unknown, so the limit counts as reached
}

// PassesAnHour is the hourly limit as a multiple of Envelope.Percent. One segment may always
// expire, and a Percent of 34 or more disables the hourly limit.
const PassesAnHour = 3

// DefaultEnvelope has no minimum age or size, and lets a pass expire 10% of a partition.
func DefaultEnvelope() Envelope { return Envelope{Percent: 10} }

// MaxDrift is the largest tolerated jump of the wall clock relative to the monotonic clock.
const MaxDrift = time.Hour

// Cut is a decision that a safety limit blocked.
type Cut struct {
	Base   tiers.Offset // the segment's base offset
	Action Action       // the proposed action
	Rule   Rule
}

// Clamp applies the safety limits to the decisions ds, which the policy made for input. p
// is the current state of the partition, and drift is the jump of the wall clock. It returns the
// allowed decisions, indexed like p.Segments up to the last proposal, and the blocked ones.
func (e Envelope) Clamp(input, p *Pass, ds []Decision, drift time.Duration) ([]Decision, []Cut) {
	ds = withoutKept(ds)
	c := clamp{Envelope: e, pass: p, out: make([]Decision, 0, len(ds)), drift: drift.Abs()}
	old := 0
	for i := range p.Segments {
		s := &p.Segments[i]
		for old < len(input.Segments) && input.Segments[old].Base < s.Base {
			old++
		}
		if old >= min(len(input.Segments), len(ds)) {
			break
		}
		c.out = append(c.out, Decision{})
		if ds[old].Action == Keep || s.End <= p.LogStart || ds[old].Action == DropLocal && !s.Has(OnDisk) {
			continue // nothing to do: kept, below the log start or already evicted
		}
		c.out[i] = ds[old]
		c.wants++
		if ds[old].Action != Expire {
			c.others++
		}
		if was := &input.Segments[old]; input.LeaderEpoch != p.LeaderEpoch || was.Base != s.Base || was.End != s.End {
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

// withoutKept trims trailing Keep decisions, which are usually the majority.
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

	wants, others int // all proposals, and those other than Expire
	cuts          []Cut
}

func (c *clamp) cut(i int, r Rule) {
	if c.cuts == nil {
		c.cuts = make([]Cut, 0, c.wants)
	}
	c.cuts = append(c.cuts, Cut{c.pass.Segments[i].Base, c.out[i].Action, r})
	c.out[i] = Decision{Reason: c.out[i].Reason}
}

// expire allows expirations from the log start up to the first blocked one.
func (c *clamp) expire() {
	going, bytes, over := 0, int64(0), Rule("")
	left := c.wants - c.others // an upper bound: it includes proposals that are already blocked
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

// keeps returns the rule that blocks the expiration of s, given what already expires in this pass.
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

// spent reports whether the amount exceeds the hourly limit.
func (c *clamp) spent(going int, bytes int64) bool {
	hourly, was := PassesAnHour*c.Percent, c.Lately
	switch {
	case hourly >= 100:
		return false
	case was.Unknown:
		return true
	}
	segments, size := was.Segments+going, was.Bytes+bytes
	return segments > 1 && (100*segments > hourly*(was.Segments+len(c.pass.Segments)) || 100*float64(size) > float64(hourly)*float64(was.Bytes+c.pass.TotalBytes))
}

// local checks the decisions other than Expire. Eviction must keep the local log contiguous.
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
