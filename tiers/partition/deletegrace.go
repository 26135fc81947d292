package partition

// Grace period (ER9): a segment that a policy expires leaves the log and the disk immediately.
// Its row and objects are kept for Envelope.Grace and then deleted (remotedelete.go). The Keeper
// offers them for a restore meanwhile.
//
// The start of the period is not stored. A new owner restarts it for unmarked rows below the log
// start, so it can be longer than configured but never shorter.

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/catalog"
)

// holdCheck is the interval at which segments under a legal hold are checked again. Lifting the
// hold wakes the loop immediately.
const holdCheck = time.Hour

// Trash summarizes the segments that a policy expired and that are still in the bucket.
type Trash = catalog.Trash

// graceEnd returns the end of a segment's grace period, or zero if it has none. A legal hold
// extends it, and stops whatever else retention or a trim has queued;
// deleting the topic's remote data ends it.
func (s *state) graceEnd(d *catalog.Obsolete) time.Time {
	r := s.config.Retention
	switch {
	case r.LegalHold && d.BelowStart():
		return s.now().Add(holdCheck)
	case d.Expired.IsZero() || d.Phase != catalog.Unmarked || s.disabler.active(s):
		return time.Time{}
	case r.LegalHold || r.Suspended:
		return s.now().Add(holdCheck)
	case r.Envelope.Grace <= 0:
		return time.Time{}
	}
	return d.Expired.Add(r.Envelope.Grace)
}

func (s *state) graceTotals(now time.Time) Trash {
	return s.catalog.GraceTotals(now, s.graceEnd, s.config.Retention.LegalHold)
}

// inGrace reports whether a segment is in its grace period.
func (s *state) inGrace(id tiers.SegmentID) bool {
	d := s.catalog.Deletion(id)
	return d != nil && s.graceEnd(d).After(s.now())
}

// EndGrace starts to delete the segments that are in their grace period.
func (o *Owner) EndGrace(ctx context.Context) error {
	return o.do(ctx, "empty the trash of", func(s *state) { s.catalog.EndGrace() })
}
