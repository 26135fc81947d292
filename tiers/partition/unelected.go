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
	bucket, end := s.uploads(o), s.local.LogEnd()
	at, overruled := bucket.Overrules(plan.LocalLog{
		Start: s.local.LogStart(), End: end, Lineage: s.local.Lineage(), Epoch: o.epoch,
	})
	if bucket.err != nil || !overruled {
		return bucket.err
	}
	if at < end {
		s.log.Warn("truncating records that a later leader has replaced in the bucket", "from_offset", at, "end_offset", end)
		s.history = newHistory(s.newID())
	}
	if err := s.local.TruncateTo(at); err != nil {
		return tiers.E(tiers.StorageFailed, "open", s.place, "truncate to offset %d: %w", at, err)
	}
	return nil
}
