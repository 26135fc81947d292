package partition

import (
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/plan"
)

// dropOverruled truncates a log that awaits the election after a rebuild to the history of a later leader's uploads,
// as that leader would have done. Otherwise the log could win, and serve the records that this leader discarded.
func (s *state) dropOverruled(o opening) error {
	if !o.deps.Unelected {
		return nil
	}
	bucket := s.uploads(o)
	at, overruled := bucket.Overrules(plan.LocalLog{
		Start: s.local.LogStart(), End: s.local.LogEnd(), Lineage: s.local.Lineage(), Epoch: o.epoch,
	})
	if bucket.err != nil || !overruled {
		return bucket.err
	}
	return s.yieldFrom(at)
}

// yieldFrom truncates an opening log whose records from an offset on differ from the bucket's. It keeps a copy of
// them, because a still later leader may have restored them and left no trace.
func (s *state) yieldFrom(at tiers.Offset) error {
	if end := s.local.LogEnd(); at < end {
		s.log.Warn("setting aside records that a later leader has replaced in the bucket",
			"from_offset", at, "end_offset", end)
	}
	return s.saveAndTruncate(at)
}

// saveAndTruncate sets aside the records of an opening log from an offset on.
func (s *state) saveAndTruncate(at tiers.Offset) (err error) {
	if at < s.local.LogEnd() {
		s.history = newHistory(s.newID())
		err = s.saveFrom(max(at, s.local.LocalLogStart()))
	}
	if err == nil {
		err = s.local.TruncateTo(at)
	}
	if err != nil {
		return tiers.E(tiers.StorageFailed, "open", s.place, "set aside the records from offset %d: %w", at, err)
	}
	return nil
}

// yieldToSeal keeps a copy of the records that the replica check rejects from an offset on. They can have been
// acknowledged in a history that a recovery has not continued. It truncates the log too, so that an opening that fails
// and is repeated makes no further copies.
func (s *state) yieldToSeal(at tiers.Offset) error {
	if at = max(at, s.local.LocalLogStart()); at >= s.local.LogEnd() {
		return nil
	}
	return s.yieldFrom(at)
}
