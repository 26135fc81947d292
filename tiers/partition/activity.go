package partition

import "time"

// An activity is one kind of background work of a partition. It owns its state, and all of
// its methods run on the loop. To add one, embed noActivity in a new type, override the
// methods that it needs, and register it in activities.
type activity interface {
	// prepare is called once, before the local log is opened.
	prepare(s *state, d Deps)
	// tick does timed work on the loop, before the next View is published. It is called when
	// the deadline of any activity passes, so it must check whether its own work is due.
	tick(s *state, now time.Time)
	// plan appends jobs to s.todo. It is called after every step, when s.view is current.
	// Neither tick nor plan is called once the partition is offline or closing.
	plan(s *state)
	// nextDeadline returns when the loop must wake up, or zero if no timer is needed.
	nextDeadline(s *state) time.Time
	// configure is called after s.config has replaced old.
	configure(s *state, old Config)
	// reloaded is called when the catalog has settled after a reload, or a reload has failed with err.
	reloaded(s *state, err error)
	// stop fails waiting callers with err when the partition goes offline. It can be called
	// several times. In the last call s.ended is set, and stop also releases files and gauges.
	stop(s *state, err error)
	// jobBudget returns the maximum number of jobs in flight. It must be a constant.
	jobBudget() int
}

// activities holds the background activities of a partition.
type activities struct {
	cleaner   logCleaner
	flusher   flusher
	expirer   producerExpirer
	roller    segmentRoller
	evictor   localEvictor
	isr       isrMaintainer
	logStart  logStartAdvancer
	disabler  remoteDisabler
	deleter   remoteDeleter
	policy    policyEvaluator
	retention retentionEnforcer
	reloader  indexReloader
	uploader  uploader
	poller    poller

	timestamps   timestampVerifier
	comparer     comparer
	consolidator consolidator
	pruner       pruner
}

// registration is an entry of the activity list.
type registration struct {
	activity
	leaderPlans bool // plan is skipped on followers and while a switch is pending
}

// list returns the activities in the order in which the loop calls them. Retention follows
// the activities that carry out its decisions, because it completes when they are idle.
func (a *activities) list() []registration {
	return []registration{
		{activity: &a.flusher},
		{activity: &a.expirer},
		{activity: &a.roller},
		{activity: &a.cleaner},
		{activity: &a.evictor},
		{activity: &a.isr},
		{activity: &a.logStart, leaderPlans: true},
		{activity: &a.disabler, leaderPlans: true},
		{activity: &a.deleter, leaderPlans: true},
		{activity: &a.timestamps},
		{activity: &a.policy},
		{activity: &a.retention, leaderPlans: true},
		{activity: &a.reloader},
		{activity: &a.uploader, leaderPlans: true},
		{activity: &a.poller},
		{activity: &a.comparer},
		{activity: &a.consolidator},
		{activity: &a.pruner, leaderPlans: true},
	}
}

// maxJobs returns the maximum number of jobs that one owner has in flight.
func maxJobs() (n int) {
	for _, a := range new(activities).list() {
		n += a.jobBudget()
	}
	return n
}

// noActivity provides the default, empty methods of an activity.
type noActivity struct{}

func (noActivity) prepare(*state, Deps)          {}
func (noActivity) tick(*state, time.Time)        {}
func (noActivity) plan(*state)                   {}
func (noActivity) nextDeadline(*state) time.Time { return time.Time{} }
func (noActivity) configure(*state, Config)      {}
func (noActivity) reloaded(*state, error)        {}
func (noActivity) stop(*state, error)            {}
func (noActivity) jobBudget() int                { return 0 }

// oneJob is embedded in an activity that runs one job at a time.
type oneJob struct {
	noActivity
	busy bool
}

func (*oneJob) jobBudget() int  { return 1 }
func (j *oneJob) running() bool { return j.busy }

// onTick runs the timed work that is due.
func (s *state) onTick() {
	if s.offline() != nil || s.closing {
		return
	}
	now := s.now()
	for _, a := range s.registered {
		a.tick(s, now)
	}
}

// onPlan collects the next jobs in s.todo. The last View must be current.
func (s *state) onPlan() {
	s.uploader.notifyWaiters(s) // an upload that finishes during Close still completes CopyAll
	if s.closing || s.offline() != nil {
		return
	}
	s.plannedAt = s.now()
	leads := s.manages()
	for _, a := range s.registered {
		if leads || !a.leaderPlans {
			a.plan(s)
		}
	}
}

// stopActivities notifies every activity that the partition is offline.
func (s *state) stopActivities(err error) {
	for _, a := range s.registered {
		a.stop(s, err)
	}
}

// untilWake returns how long the loop may sleep if no event arrives.
func (s *state) untilWake() time.Duration {
	now, wake := s.now(), time.Hour
	if s.offline() != nil || s.closing {
		return wake
	}
	for _, a := range s.registered {
		if at := a.nextDeadline(s); !at.IsZero() {
			wake = min(wake, at.Sub(now))
		}
	}
	return max(wake, 0)
}

// retryDeadline returns at, or zero if the last plan already saw the retry as due. Such a
// retry is blocked by other work, which wakes the loop when it completes.
func (s *state) retryDeadline(at time.Time) time.Time {
	if at.After(s.plannedAt) {
		return at
	}
	return time.Time{}
}

// overdueIfZero converts a time whose zero value means "immediately" to a deadline.
func overdueIfZero(at time.Time) time.Time {
	if at.IsZero() {
		return at.Add(time.Nanosecond)
	}
	return at
}
