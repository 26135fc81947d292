package partition

// A replica that has lost records leaves the ISR and fetches them again. The last in-sync replica
// cannot, so it reports the loss as a single node does.

import (
	"errors"
	"slices"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
)

// ErrIncomplete means that a replica has lost the end of its log while another replica is in sync.
// Open succeeds once the caller has removed the replica from the ISR.
var ErrIncomplete = errors.New("the replica has lost records and must leave the ISR to fetch them again")

// inSync reports whether the node was in the ISR or eligible when the owner started.
func (id Identity) inSync() bool {
	return id.Leads() || slices.Contains(id.InSync, id.Node) || slices.Contains(id.Eligible, id.Node)
}

// checkComplete rejects a log that ends below durable if another in-sync replica can take over.
func (s *state) checkComplete(end, durable tiers.Offset) error {
	last := s.id.Leads() && len(s.id.InSync)+len(s.id.Eligible) < 2
	if !s.id.inSync() || last || s.id.Seal.Phase == seal.Phase2 || max(end, s.id.LogStart) >= s.id.replicated(durable) {
		return nil
	}
	return tiers.E(tiers.StorageFailed, "open", s.place, "the local log ends at offset %d, but had reached offset %d: %w", end, durable, ErrIncomplete)
}

// Incomplete reports whether the replica has lost records that the bucket lacks too. If another
// replica is in sync, the caller should start a leader epoch without this one in the ISR.
func (o *Owner) Incomplete() bool {
	v := o.View()
	if v.doubt == refuted { // its log is about to be set aside
		return true
	}
	return v.Err == nil && o.id.Seal.Phase != seal.Phase2 && slices.ContainsFunc(o.damage.Lost(), func(d local.Range) bool {
		return !v.log.Uploaded(max(d.From, v.LocalLogStart), o.id.replicated(min(d.To, v.LocalLogEnd)))
	})
}

// replicaMayRestore reports whether another in-sync replica can provide lost classic records.
func (s *state) replicaMayRestore() bool {
	return s.id.Seal.Phase != seal.Phase2 && (!s.id.Leads() || s.isr.InSync()+len(s.id.Eligible) > 1)
}

// firstLost returns the start of the first lost local range that starts in [from, end) and that no
// remote segment replaces.
func (s *state) firstLost(from, end tiers.Offset) (tiers.Offset, bool) {
	for _, d := range s.damage.Lost() {
		if from <= d.From && d.From < end && s.coveredFrom(max(d.From, s.local.LocalLogStart())) < d.To {
			return d.From, true
		}
	}
	return 0, false
}

// refetchLost truncates an out-of-sync follower at its first lost range. The records after the range
// are saved, because the leader's copy of them has not been verified.
func (s *state) refetchLost() error {
	at, ok := s.firstLost(0, s.id.replicated(noLimit))
	if !ok || s.id.inSync() || s.id.Seal.Phase == seal.Phase2 {
		return nil
	}
	if err := s.local.SaveFrom(at); err != nil {
		return tiers.E(tiers.StorageFailed, "open", s.place, "save the records after corrupt offset %d: %w", at, err)
	}
	return s.truncateDamaged(at, "leader")
}

// reconsolidateLost truncates a sealed partition at the first lost range that the WAL still has.
func (s *state) reconsolidateLost() {
	if at, ok := s.firstLost(s.walStart(), noLimit); ok {
		_ = s.truncateDamaged(at, "wal") // diskFailed reports it
	}
}

// walStart returns the first offset that the WAL holds, or noLimit for a classic partition.
func (s *state) walStart() tiers.Offset {
	if !s.sealed() {
		return noLimit
	}
	return s.bucketTiers().WALStart()
}

func (s *state) truncateDamaged(at tiers.Offset, source string) error {
	s.log.Warn("truncating the local log at a corrupt batch to fetch the records again", "offset", at, "fetch_from", source)
	if err := s.local.TruncateDamaged(at); err != nil {
		return s.diskFailed("truncate", err)
	}
	s.damage.SetLocal(at, noLimit, nil)
	return nil
}
