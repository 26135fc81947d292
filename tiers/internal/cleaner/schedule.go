package cleaner

import (
	"cmp"
	"fmt"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/view"
)

// Schedule keeps the deadline of one policy in one partition.
//
// A pass sees only closed segments, so its start says nothing about the records after them. Some time before
// the deadline, the leader therefore sets a goal: the time, and the end of the log at that time. It rolls the
// active segment, and runs a pass once the cleanable segments reach that end. If the pass leaves no change
// undone, the policy has been applied up to the goal's time, from which the next deadline counts.
//
// The exported fields are stored (docs/internals/format/checkpoints.md). Times are milliseconds since 1970.
type Schedule struct {
	Policy   uint64              `json:"policy"`  // a hash of the policy to which the other fields refer
	Since    int64               `json:"since"`   // when probation began; see Start
	Applied  int64               `json:"applied"` // every change that was due by then has been made; 0: unknown
	LastPass int64               `json:"last_pass"`
	Examined map[uint64]Examined `json:"examined,omitempty"` // replaced as a whole, because a pass shares it

	// Activated is Since for the percentage limit. It never decreases, because the limit would otherwise spare
	// the records that prove a rule mistaken after one start with a slow clock.
	Activated int64 `json:"activated"`

	// Undecided counts the records to which the last pass could not apply the policy. They are the exception to
	// Applied, and make the policy overdue. Another attempt before the next goal would rarely help.
	Undecided int64 `json:"undecided,omitempty"`
	// ShortestAge is the lowest age limit that a pass has found, or 0.
	ShortestAge int64 `json:"shortest_age,omitempty"`

	goal   Goal   // zero if there is none
	undone string // why the last pass left changes undone
}

// Goal is the high watermark of a log at some time.
type Goal struct {
	At  int64
	End tiers.Offset
}

// Terms are the settings that determine a deadline.
type Terms struct {
	Within    time.Duration // after a verdict changes; 0 if there is no deadline
	Probation time.Duration
	MinLag    time.Duration
}

// lead returns the time that is allowed for the roll, the upload and the pass.
func (t Terms) lead() int64 { return max(t.Within/4, min(t.Within/2, 30*time.Minute)).Milliseconds() }

// period returns the time between two goals.
func (t Terms) period() int64 { return t.Within.Milliseconds() - t.lead() }

// allowed includes the lag twice, because both the last goal and the next one wait for it.
func (t Terms) allowed() int64 { return t.Within.Milliseconds() + 2*t.MinLag.Milliseconds() }

// Deadline describes how far a policy has been applied to a partition.
type Deadline struct {
	WithinMillis int64     // the longest time until a verdict takes effect
	AppliedUntil time.Time // every change that was due by then has been made
	NextPass     time.Time
	Due          time.Time // when that pass must have ended
	Overdue      bool
	Delay        string // what holds up the pass or its changes
}

// Begin starts the schedule of a policy, or starts it again. activated can be after now if a clock is wrong.
func (s *Schedule) Begin(policy uint64, now, activated int64) {
	if s.Policy == policy {
		activated = max(activated, s.Activated)
	}
	*s = Schedule{Policy: policy, Since: min(now, activated), Activated: activated}
}

// Start returns the time from which probation counts. While the clock is before the activation, one of the two is
// wrong, and probation counts by the clock. Correcting a slow clock must not end it, so Activated then takes over.
func (s *Schedule) Start(now int64) int64 {
	if now < s.Activated {
		return s.Since
	}
	return max(s.Since, s.Activated)
}

// correct discards what was recorded under a clock that was ahead.
func (s *Schedule) correct(now int64) {
	const tolerance = 60_000
	if max(s.Applied, s.LastPass, s.goal.At) > now+tolerance {
		*s = Schedule{Policy: s.Policy, Since: s.Since, Activated: s.Activated}
	}
}

// Shorten returns the deadline of rules that compute their age limits, given its bounds. longest may be 0 for none.
func (s *Schedule) Shorten(shortest, longest time.Duration) time.Duration {
	wanted := max(time.Duration(s.ShortestAge)*time.Millisecond/10, shortest)
	if s.ShortestAge == 0 && s.LastPass > 0 { // neither a record nor the data set has a limit
		return cmp.Or(longest, wanted)
	}
	return min(wanted, cmp.Or(longest, wanted))
}

// Due returns when the policy becomes overdue.
func (s *Schedule) Due(t Terms) time.Time {
	if s.Undecided > 0 {
		return time.UnixMilli(s.LastPass).UTC()
	}
	return time.UnixMilli(max(s.Applied, s.Since+t.Probation.Milliseconds()) + t.allowed()).UTC()
}

func (s *Schedule) nextGoal(t Terms) int64 {
	next := s.Since + t.Probation.Milliseconds()
	if s.Applied > 0 {
		next = max(next, s.Applied+t.period())
	}
	if s.undone != "" { // another attempt may read the whole log
		next = max(next, s.LastPass+min(t.period(), time.Hour.Milliseconds()))
	}
	return next
}

// Advance sets a goal if it is time for one. It returns the offset below which segments must be closed, or 0.
func (s *Schedule) Advance(t Terms, now int64, v *view.View) tiers.Offset {
	s.correct(now)
	s.Since = s.Start(now)
	if s.goal.At == 0 && now >= s.nextGoal(t) {
		s.goal = Goal{now, v.HighWatermark}
	}
	s.goal.End = min(s.goal.End, v.LogEnd) // after a purge
	if s.goal.At > 0 && s.goal.End <= v.LogStart {
		s.Applied, s.goal, s.undone, s.Undecided = s.goal.At, Goal{}, "", 0
	}
	return s.goal.End
}

// NeedsPass reports whether the deadline calls for a pass over the cleanable segments. While they fall short of
// the goal, passes still keep the deadline for the records in them.
func (s *Schedule) NeedsPass(t Terms, now int64, cleanable []Segment) bool {
	if t.Within == 0 || s.goal.At == 0 || len(cleanable) == 0 {
		return false
	}
	return cleanable[len(cleanable)-1].End >= s.goal.End || now >= max(s.goal.At+t.lead()/2, s.LastPass+t.period())
}

// Record takes the result of a pass that has succeeded.
func (s *Schedule) Record(p *Pass) {
	reached := p.Began
	if min(p.Result.End, p.firstUndone()) < reached.End {
		reached = s.goal
	}
	s.LastPass, s.Examined, s.undone = p.Began.At, p.Examined, ""
	s.Undecided = p.findings.undecided
	if age := p.findings.shortestAge.Milliseconds(); age > 0 {
		s.ShortestAge = min(age, cmp.Or(s.ShortestAge, age))
	}
	switch r := &p.Result; {
	case r.Unread > 0:
		s.undone = fmt.Sprintf("the protected group %s has not read %d of the records to drop", p.Rules.ProtectedBy, r.Unread)
	case r.Deferred > r.Pinned:
		s.undone = "records are kept until all replicas can remove them together"
	}
	if reached.At == 0 || reached.At > p.Began.At || p.Result.End < reached.End {
		return
	}
	s.goal = Goal{}
	if p.firstUndone() >= reached.End {
		s.Applied = max(s.Applied, reached.At)
	}
}

// firstUndone returns an offset below which the pass has postponed no change.
func (p *Pass) firstUndone() tiers.Offset {
	switch r := &p.Result; {
	case r.Deferred > r.Pinned:
		return 0
	case r.Unread > 0:
		return p.Rules.Protected
	}
	return view.NoLimit
}

// Describe returns the state of the deadline. closed has the cleanable units regardless of their age, and
// obstacle is why passes fail or cannot run, if they do.
func (s *Schedule) Describe(t Terms, now time.Time, v *view.View, closed []Unit, obstacle error) *Deadline {
	out := &Deadline{
		WithinMillis: t.allowed(), NextPass: time.UnixMilli(s.nextGoal(t)).UTC(), Due: s.Due(t),
		Overdue: !now.Before(s.Due(t)), Delay: s.undone,
	}
	if s.Applied > 0 {
		out.AppliedUntil = time.UnixMilli(s.Applied).UTC()
	}
	end := v.LogStart
	if len(closed) > 0 {
		end = closed[len(closed)-1].End
	}
	switch {
	case obstacle != nil:
		out.Delay = obstacle.Error()
	case v.LastStable < s.goal.End:
		out.Delay = fmt.Sprintf("a transaction is open at offset %d", v.LastStable)
	case end < s.goal.End:
		out.Delay = cmp.Or(s.undone, fmt.Sprintf("the segment at offset %d is not closed, uploaded or intact", end))
	case s.goal.At > 0 && t.MinLag > 0:
		out.Delay = cmp.Or(s.undone, "the pass waits until the records are older than min.compaction.lag.ms")
	case s.Undecided > 0:
		out.Delay = cmp.Or(s.undone, fmt.Sprintf("%d of the records cannot be decoded or exceed the cost limit of a rule; "+
			"see strandline policy explain", s.Undecided))
	case out.Overdue:
		out.Delay = cmp.Or(s.undone, "this leader has not finished the pass yet")
	}
	return out
}
