package partition

import (
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/jobs"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/plan"
)

// flusher syncs the log periodically when the ack mode is AckInterval.
type flusher struct {
	noActivity
	at time.Time // of the next sync; zero if no records are unflushed
}

func (fl *flusher) nextDeadline(*state) time.Time { return fl.at }

func (fl *flusher) written(s *state) {
	if fl.at.IsZero() {
		fl.at = s.now().Add(s.config.FlushEvery)
	}
}

func (fl *flusher) synced() { fl.at = time.Time{} }

func (fl *flusher) tick(s *state, now time.Time) {
	if !fl.at.IsZero() && !now.Before(fl.at) {
		_ = s.sync() // the error is in s.failed, and so in the View
	}
}

// expiryInterval is the interval between checks for expired producers, like Kafka's
// producer.id.expiration.check.interval.ms.
const expiryInterval = 10 * time.Minute

// producerExpirer periodically deletes the state of inactive idempotent producers.
type producerExpirer struct {
	noActivity
	at time.Time // of the next check; zero means immediately
}

func (ex *producerExpirer) nextDeadline(s *state) time.Time {
	if s.local.Producers().Len() == 0 {
		return time.Time{}
	}
	return overdueIfZero(ex.at)
}

func (ex *producerExpirer) tick(s *state, now time.Time) {
	if !now.Before(ex.at) {
		s.local.ExpireProducers()
		ex.at = now.Add(expiryInterval)
	}
}

// segmentRoller closes the active segment of an idle partition when it reaches segment.ms, and at
// once if it has object-first records that the bucket lacks.
type segmentRoller struct {
	noActivity
	retry jobs.Backoff

	// The last result of uploadJitter, which is called for every append, and its inputs.
	jitter, jitterAge time.Duration
	jitterBase        tiers.Offset
}

// uploadJitter returns how much earlier than age the active segment is rolled for upload.
func (ro *segmentRoller) uploadJitter(s *state, age time.Duration) time.Duration {
	if base := s.local.Active().Base; base != ro.jitterBase || age != ro.jitterAge {
		ro.jitter, ro.jitterAge, ro.jitterBase = plan.Jitter(age/10, age, s.id.ID, base), age, base
	}
	return ro.jitter
}

// nextDeadline returns when an idle active segment must roll, or zero if never. Uploads, policies
// and compaction handle only closed segments.
func (ro *segmentRoller) nextDeadline(s *state) time.Time {
	a := s.local.Active()
	needed := s.mayUpload() || s.config.Retention.Policy != (Policy{}) || s.config.Compaction.MaxLag != 0
	if max(s.config.Local.SegmentAge, s.uploadAge()) <= 0 || a.Size == 0 || !needed {
		return time.Time{}
	}
	first := a.FirstAppend
	if now := s.now(); first.IsZero() || first.After(now) {
		first = a.Modified
	}
	due := first.Add(s.rollLimits().Age)
	if s.activeStranded() {
		due = overdueIfZero(time.Time{})
	}
	if due.Before(ro.retry.At) {
		return ro.retry.At
	}
	return due
}

// tick rolls the active segment once nextDeadline has passed.
func (ro *segmentRoller) tick(s *state, now time.Time) {
	if at := ro.nextDeadline(s); at.IsZero() || now.Before(at) {
		return
	}
	active := view.LocalFact(s.local.Active())
	due := s.activeStranded() || plan.Roll(active, plan.Incoming{}, s.rollLimits(), now) != plan.Stay
	if due && s.onRoll() == nil {
		ro.retry = jobs.Backoff{}
		return
	}
	ro.retry = ro.retry.Next(now, s.jitter)
}
