package plugins

import (
	"errors"
	"fmt"

	"github.com/strandline-io/strandline/tiers"
)

// ErrDropLimit is wrapped by the errors of CheckDropLimit.
var ErrDropLimit = errors.New("the compaction policy would drop more records than one pass allows")

// CheckDropLimit fails if a policy drops more than percent of the live values, which are the values
// that compaction without a policy would keep (EC4).
func CheckDropLimit(dropped, live int64, percent int) error {
	if dropped*100 <= live*int64(percent) {
		return nil
	}
	return fmt.Errorf("%w: it drops the current value of %d of %d keys, more than %d%%; if that is intended, raise strandline.compaction.policy.max.percent", ErrDropLimit, dropped, live, percent)
}

// ClampVerdicts keeps the records at or above b.CleanBefore and the last record of the segment. It
// returns the number of verdicts that it changed.
//
// Deprecated: Keeping a segment's last record lets a value outlive its tombstone. The log cleaner
// writes an empty batch instead.
func ClampVerdicts(b *Batch, last tiers.Offset, vs []Verdict) (kept int) {
	for i, r := range b.Records {
		if vs[i].Drop && (r.Offset >= b.CleanBefore || r.Offset >= last) {
			vs[i].Drop = false
			kept++
		}
	}
	return kept
}

// DropsTooMuch reports whether a policy drops more than 90% of at least 1000 records, or more than
// three times its usual share. usual is negative if unknown.
//
// Deprecated: Use CheckDropLimit, which does not count superseded records.
func DropsTooMuch(dropped, records int, usual float64) bool {
	const (
		few  = 1000
		most = 0.9
		jump = 3
	)
	share := float64(dropped) / float64(max(records, 1))
	return records >= few && (share > most || usual > 0 && share > jump*usual)
}
