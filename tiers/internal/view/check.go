package view

import (
	"fmt"

	"github.com/strandline-io/strandline/tiers/internal/invariants"
)

// Assert checks, in test builds, that v may follow the previous View of its partition.
func (v *View) Assert(previous *View) {
	if invariants.Enabled() && v.Err == nil {
		invariants.Must(v.Place, v.check(previous))
	}
}

func (v *View) check(previous *View) error {
	now, was := v.Watermarks, previous.Watermarks
	// B8 is left out, because a lost range or a damaged segment leaves a hole that reads report.
	marks := now
	marks.LocalLogStart = marks.LogStart
	if err := marks.Valid(); err != nil {
		return fmt.Errorf("%w: %+v", err, now)
	}
	fell := now.LogStart < was.LogStart || now.LastStable < was.LastStable || now.HighWatermark < was.HighWatermark
	if fell && v.Leads && previous.Err == nil && previous.Tokens == v.Tokens {
		return fmt.Errorf("a leader's offsets fell from %+v to %+v without a new fencing token", was, now)
	}
	return nil
}
