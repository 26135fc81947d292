package partition

// This file connects the deadline of a compaction policy, a cleaner.Schedule, to the loop.

import (
	"cmp"
	"fmt"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/strandline-io/strandline/tiers/internal/cleaner"
)

// deadlineChecks is the shortest deadline, in check intervals. The roll and the pass each wait for a check.
const deadlineChecks = 8

// terms returns the terms of the deadline, which only a leader has.
func (cl *logCleaner) terms(s *state) cleaner.Terms {
	c := &s.config.Compaction
	within := c.Deadline
	if c.ShortestDeadline > 0 {
		within = cl.schedule.Shorten(c.ShortestDeadline, within)
	}
	if within == 0 || cl.schedule.Since == 0 || !s.id.Leads() {
		return cleaner.Terms{}
	}
	shortest := deadlineChecks * cmp.Or(cl.deps.CheckInterval, DefaultCleanerInterval)
	return cleaner.Terms{Within: max(within, shortest), Probation: c.Probation, MinLag: c.MinLag}
}

// loadSchedule continues the stored schedule of the policy, or begins one. Followers do so too, so that an
// election does not repeat the probation even if the topic does not record its activation.
func (cl *logCleaner) loadSchedule(s *state) {
	c, p, now := s.config.Compaction, s.config.Compaction.Policy, s.now().UnixMilli()
	policy := xxhash.Sum64(fmt.Appendf(nil, "%t %d %q", c.Uncompacted, c.Activated,
		[]string{p.Module, p.Settings, p.DataSet, p.Format, p.Rules}))
	cl.schedule = cleaner.Schedule{}
	if s.local.PolicyCheckpoint(&cl.schedule) != nil || cl.schedule.Policy != policy || cl.schedule.Since > now {
		_, latest := s.timeBounds(s.now())
		cl.schedule.Begin(policy, now, cmp.Or(c.Activated, latest.UnixMilli()))
		cl.saveSchedule(s)
	}
}

func (cl *logCleaner) saveSchedule(s *state) {
	if err := s.local.SetPolicyCheckpoint(cl.schedule); err != nil {
		s.log.Warn("failed to store the progress of the compaction policy; a restart repeats its work", "err", err)
	}
}

// due returns when the policy becomes overdue, or zero.
func (cl *logCleaner) due(s *state) time.Time {
	if t := cl.terms(s); t.Within > 0 {
		return cl.schedule.Due(t)
	}
	return time.Time{}
}

func (cl *logCleaner) setOverdue(s *state, overdue bool) {
	if overdue != cl.overdue {
		s.metrics.PolicyOverdue.Add(count(overdue) - count(cl.overdue))
		cl.overdue = overdue
	}
}
