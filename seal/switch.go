package seal

import (
	"slices"

	"github.com/strandline-io/strandline/tiers"
)

// Partition is the part of a partition's control database row that the switch reads and changes.
// A transition that returns an error leaves it unchanged.
type Partition struct {
	State
	LeaderEpoch tiers.LeaderEpoch
	Start       tiers.Offset // the cross-tier start: the lowest offset readable in any tier
}

// Proposal is a leader's request to advance its partition to the next phase.
type Proposal struct {
	To          Phase // Phase1 or Phase2
	LeaderEpoch tiers.LeaderEpoch
	Start       tiers.Offset  // the leader's log start
	Offset      tiers.Offset  // the seal
	Lineage     tiers.Lineage // of the leader's records below the seal
}

func invalid(format string, args ...any) error {
	return tiers.E(tiers.InvalidRequest, "", "", format, args...)
}

// Begin marks the partition as pending, or restarts a pending switch. The new leader epoch makes
// every replica act on the change.
func (p *Partition) Begin() error {
	if p.Sealed() {
		return invalid("the partition already uses object-first storage")
	}
	p.Phase = Pending
	p.LeaderEpoch++
	return nil
}

// Abort returns a pending partition to the classic log.
func (p *Partition) Abort() error {
	if p.Phase != Pending {
		return invalid("the switch to object-first storage can be aborted only while it is pending, but the partition's phase is %s", p.Phase)
	}
	p.State = State{}
	p.LeaderEpoch++
	return nil
}

// Advance applies a leader's proposal. Repeating the request for phase 2 succeeds without a change.
func (p *Partition) Advance(r Proposal) error {
	switch {
	case r.To == Phase2 && p.Phase == Phase2 && p.matches(r):
		return nil
	case r.LeaderEpoch < p.LeaderEpoch:
		return tiers.E(tiers.FencedLeaderEpoch, "", "", "leader epoch %d was replaced by leader epoch %d", r.LeaderEpoch, p.LeaderEpoch)
	case r.LeaderEpoch > p.LeaderEpoch:
		return tiers.E(tiers.UnknownLeaderEpoch, "", "", "leader epoch %d is above the current epoch %d", r.LeaderEpoch, p.LeaderEpoch)
	case r.To == Phase1 && p.Phase == Pending:
		return p.commit(r)
	case r.To != Phase2 || p.Phase != Phase1:
		return invalid("the switch to object-first storage cannot advance from phase %s to %s", p.Phase, r.To)
	case !p.matches(r):
		return invalid("the leader reports that the classic log ends at offset %d in leader epoch %d, but the switch to object-first storage recorded offset %d in leader epoch %d", r.Offset, r.Lineage.Last(), p.Offset, p.RecordedEpoch())
	}
	p.Phase = Phase2
	p.LeaderEpoch++ // triggers the replica check
	return nil
}

// matches reports whether r names the recorded seal and epoch. The epoch may be absent only if the
// classic prefix is empty (SEAL-S3).
func (p *Partition) matches(r Proposal) bool {
	last := r.Lineage.Last()
	return r.Offset == p.Offset && (last == p.RecordedEpoch() || last == tiers.NoEpoch && p.Start >= p.Offset)
}

// commit records the seal, the lineage below it (SEAL-S2) and the cross-tier start (SEAL-L12).
func (p *Partition) commit(r Proposal) error {
	next := Partition{LeaderEpoch: p.LeaderEpoch, Start: max(p.Start, r.Start)}
	lineage := slices.Concat(r.Lineage.TruncateEnd(r.Offset))
	if lineage.Last() == next.LeaderEpoch {
		next.LeaderEpoch++ // abort markers were written in this epoch (SEAL-S1)
	}
	next.State = State{Phase: Phase1, Offset: r.Offset, Epoch: next.LeaderEpoch, Lineage: lineage}
	switch err := next.Valid(next.LeaderEpoch); {
	case err != nil:
		return invalid("%w", err)
	case next.Start > r.Offset:
		return invalid("the seal offset %d, where object-first storage would begin, is below the log start offset %d", r.Offset, next.Start)
	case next.Start < r.Offset && len(lineage) == 0:
		return invalid("the leader reports no leader epoch for the records below the seal offset %d, where object-first storage would begin", r.Offset)
	}
	*p = next
	return nil
}

// Reseal moves the seal down and discards the classic records from the new seal on. The caller
// must first close the partition's WAL, which is possible only while it has no records.
func (p *Partition) Reseal(to tiers.Offset) error {
	switch {
	case p.Phase != Phase1:
		return invalid("the seal offset can be moved only in phase 1 of the switch to object-first storage, but the partition's phase is %s", p.Phase)
	case to < p.Start || to >= p.Offset:
		return invalid("the new seal offset %d must be at or above the log start offset %d and below the current seal offset %d", to, p.Start, p.Offset)
	}
	p.Offset, p.Lineage, p.Lost = to, slices.Concat(p.Lineage.TruncateEnd(to)), nil
	p.LeaderEpoch++
	return nil
}

// ForcePhase2 completes the switch without the leader. missing lists the parts of the classic
// prefix that the bucket lacks; if there are any, the call fails unless acceptLoss is set.
func (p *Partition) ForcePhase2(missing []Range, acceptLoss bool) error {
	switch {
	case p.Phase != Phase1:
		return invalid("the switch to object-first storage can be forced into phase 2 only from phase 1, but the partition's phase is %s", p.Phase)
	case len(missing) > 0 && !acceptLoss:
		return invalid("offsets %v are not in the bucket: restore an in-sync replica, or add --accept-loss to accept their loss", missing)
	}
	p.Phase, p.Lost = Phase2, slices.Concat(p.Lost, missing)
	p.LeaderEpoch++
	return nil
}

// AfterPurge returns the state of the history that a purge begins in the given leader epoch.
func (s State) AfterPurge(epoch tiers.LeaderEpoch) (State, error) {
	switch s.Phase {
	case Classic:
		return s, nil
	case Pending:
		return s, invalid("a switch to object-first storage is pending: wait for it to finish or abort it")
	default:
		return State{Phase: Native, Epoch: epoch}, nil
	}
}
