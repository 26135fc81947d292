package plugins

import (
	"errors"
	"fmt"

	"github.com/strandline-io/strandline/tiers"
)

// ErrDropLimit is wrapped by the errors of CheckDropLimit.
var ErrDropLimit = errors.New("the compaction policy exceeds its drop limit (EC4)")

// CheckDropLimit fails if a policy drops more than percent of the live values, which are the values
// that compaction without a policy would keep (EC4).
func CheckDropLimit(dropped, live int64, percent int) error {
	if dropped*100 <= live*int64(percent) {
		return nil
	}
	return fmt.Errorf("%w: it drops %d of %d live values, more than %d%%; if that is intended, raise strandline.compaction.policy.max.percent", ErrDropLimit, dropped, live, percent)
}

// ClampVerdicts keeps records that compaction never drops, whatever a policy says
// (EC2): those at or above the bound up to which the log may be cleaned, and the last
// one of the segment, which says where the next begins. Control records are not among
// those that a policy is asked about. It returns how many were kept against the
// policy's will.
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

// DropsTooMuch reports whether a compaction should stop and leave the segment as it
// is, because its policy drops nearly everything, or far more than it used to (EC4).
// Usual is the share of records that it dropped so far, below 0 if that is not
// known. Few records say nothing.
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
