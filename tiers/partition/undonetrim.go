package partition

// Each replica decides alone whether a rollback has undone its trim, and the epochs of the offsets that return have
// never been compared with another log. Replicas that differed there would serve other records after each failover.
// Before its first fetch in an epoch, such a follower therefore aligns its log with the leader's:
//
//   - It takes the epochs that it lacks (R22).
//   - It lowers its log start to the leader's (T13). A higher start of the leader arrives with any fetch.
//   - It copies the log again if it would otherwise join the ISR without the oldest records.
//   - It does the same if the leader's epochs show its first records as discarded (R23). Until then it stores nothing,
//     so that it finds them again after a crash, and settleEpochs does if it is elected.

import (
	"context"
	"fmt"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/internal/repair"
	"github.com/strandline-io/strandline/tiers/internal/upload"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
)

// needsAlignment is the initial value of state.unaligned. A blank log takes its leader's start in any case.
func (s *state) needsAlignment() bool {
	return s.local.GuessedBelow() > 0 || s.local.ForgottenBelow() > 0 ||
		!s.blank && (s.keepsTrim(s.id.LogStart) || s.lacksOldest(0))
}

// lacksOldest reports whether, after a possible rollback, some offsets from one on are neither on this disk nor in the
// bucket, and no upload will fill them.
func (s *state) lacksOldest(from tiers.Offset) bool {
	from = max(from, s.local.LogStart())
	return s.comparer.known().Possible > 0 && !s.tiered() &&
		!s.isUploaded(s.local.Lineage(), from, s.local.LocalLogStart())
}

// isUploaded reports whether the bucket has a lineage's records in a range, which may be empty.
func (s *state) isUploaded(lineage tiers.Lineage, from, end tiers.Offset) bool {
	log := s.authority()
	log.Lineage = lineage
	return from >= end || s.index().Coverage(log.Between(from, end)) >= end
}

// keepsTrim is local.Log.KeepsTrim after a possible rollback, unless an accepted loss has raised the start.
func (s *state) keepsTrim(start tiers.Offset) bool {
	return s.comparer.known().Possible > 0 && s.local.KeepsTrim(start) && !s.startsAfterLoss
}

// Unaligned reports whether a follower has yet to compare its log start and its earliest epochs with its leader's.
// One that has found discarded records counts as compared, since it may be waiting for a verification of the leader.
func (o *Owner) Unaligned() bool {
	v := o.View()
	return v.unaligned && !v.diverged
}

// keptEpochs returns the lineage of a classic log that has kept a trim, with the epochs that it remembers below its
// start. They can show another replica's records as discarded.
func (s *state) keptEpochs() tiers.Lineage {
	if s.sealed() || s.local.LogStart() <= s.id.LogStart {
		return nil
	}
	return s.local.RememberedLineage().TruncateStart(s.id.LogStart)
}

// keptStart returns the log start of an opening classic leader if the control database has a lower one, or else
// NoOffset. A follower that still has earlier records would serve them after its next start and election.
func (s *state) keptStart() tiers.Offset {
	if s.sealed() || !s.id.Leads() || s.local.LogStart() <= s.id.LogStart {
		return tiers.NoOffset
	}
	return s.local.LogStart()
}

// storeKeptStart makes a repeated trim durable although the leader has nothing left to remove.
func (o *Owner) storeKeptStart(ctx context.Context, upTo tiers.Offset, unrecorded bool) error {
	if upTo == tiers.NoOffset {
		upTo = o.keptStart
	}
	fence := Fence{Partition: o.id.ID, Gen: o.id.Gen, Epoch: o.id.Epoch}
	if err := raiseLogStart(ctx, o.deps.Registry, fence, upTo, unrecorded); err != nil {
		return tiers.E(fault.WriteKind(err), "advance log start offset", o.place, "%w", err)
	}
	return nil
}

// alignWithLeader ends state.unaligned. b describes the leader's log.
func (o *Owner) alignWithLeader(ctx context.Context, sent Position, b Beyond) error {
	const op = "read the leader's epochs"
	var page DiskPage
	var err error
	v := o.View()
	if o.deps.ReadReplica != nil && (v.guessedBelow > 0 || v.forgottenBelow > 0 || b.LogStart < v.LogStart) {
		page, err = o.deps.ReadReplica(ctx, o.id.Leader, o.id, local.Range{})
	}
	if err == nil && page.Offline {
		err = errOfflineReplica
	}
	if err != nil {
		return tiers.E(tiers.Other, op, o.place, "%w", err)
	}
	var leader tiers.Lineage
	if page.Epochs != nil { // an earlier release sends none
		leader = page.Epochs.Lineage
	}
	return o.try(ctx, op, func(s *state) error {
		if closed := s.checkOpen(); closed != nil || sent.tokens != s.tokens() {
			return closed
		}
		return s.onAlignment(leader, b)
	})
}

func (s *state) onAlignment(leader tiers.Lineage, b Beyond) error {
	lineage := s.correctedEpochs(leader)
	discarded := s.discardedRange(lineage)
	// The leader forgets the epochs that showed the divergence if it trims those offsets meanwhile.
	evidence := plan.ReturnedFollower{Diverged: discarded.To > 0 || s.diverged}
	if evidence.Diverged {
		evidence.Needed = s.hasOnlyCopy(lineage, discarded, b)
	} else {
		if err := s.takeEpochs(lineage, leader, b.LogStart); err != nil {
			return s.diskFailed("take the leader's epochs", err)
		}
		from := max(b.LogStart, min(s.local.LocalLogStart(), b.LocalLogStart-1))
		evidence.LacksOldest = s.lacksOldest(b.LocalLogStart)
		evidence.CanCopy = s.isUploaded(s.authority().Lineage, from, b.LocalLogStart)
	}
	verdict := evidence.Verdict()
	s.diverged, s.unaligned = evidence.Diverged, verdict == plan.AwaitBucket
	switch verdict {
	case plan.AwaitBucket:
		s.catalog.Invalidate()
		return tiers.E(tiers.Conflict, "follow", s.place, "the replica must copy the log again, but has records that "+
			"the leader lacks: run `strandline verify %s/%d`, and follow its advice", s.id.Name.Topic, s.id.Name.Partition)
	case plan.SetLogAside:
		s.doubt = refuted
		if discarded.To > 0 {
			s.log.Error("copying the leader's log again, because an election had discarded local records before they "+
				"were trimmed", "from_offset", discarded.From, "end_offset", discarded.To)
		}
	default:
	}
	return nil
}

// hasOnlyCopy reports whether the local records around the discarded ones include any that neither the bucket nor the
// disk of the leader has, which b describes.
func (s *state) hasOnlyCopy(lineage tiers.Lineage, discarded local.Range, b Beyond) bool {
	lacks := func(from, end tiers.Offset) bool {
		return !s.isUploaded(lineage, max(from, b.LogStart), min(end, b.LocalLogStart))
	}
	return lacks(s.local.LocalLogStart(), discarded.From) || lacks(discarded.To, s.local.LogEnd())
}

// correctedEpochs returns the lineage of a follower, with the leader's epochs in place of those that it has forgotten.
func (s *state) correctedEpochs(leader tiers.Lineage) tiers.Lineage {
	below := s.local.ForgottenBelow()
	if below == 0 {
		return s.local.Lineage()
	}
	known, _ := plan.CorrectEpochs(s.knownEpochs(), below, plan.EpochWitness{Lineage: leader, Confirmed: true})
	return s.completeEpochs(plan.ExtendEpochs(known, leader))
}

// takeEpochs gives a log without discarded records the epochs and the log start of its leader.
func (s *state) takeEpochs(corrected, leader tiers.Lineage, logStart tiers.Offset) error {
	if s.local.ForgottenBelow() > 0 {
		if err := s.storeEpochs(corrected); err != nil {
			return err
		}
		if leader.EpochFor(s.local.LogStart()) != tiers.NoEpoch { // a leader that has kept the trim confirms nothing
			s.local.ConfirmEpochs()
		}
	}
	if err := s.extendEpochs(leader); err != nil {
		return err
	}
	return s.lowerStart(leader, logStart)
}

// lowerStart moves the log start down to the leader's, if the leader's epochs continue into this log. The offsets in
// between count as evicted.
func (s *state) lowerStart(leader tiers.Lineage, start tiers.Offset) error {
	lineage := plan.ExtendEpochs(s.local.Lineage(), leader)
	if !s.keepsTrim(start) || lineage.EpochFor(start) == tiers.NoEpoch {
		return nil
	}
	s.log.Warn("lowering the log start offset to the leader's, because a recovery or a rollback has undone a trim or "+
		"an expiry", "old_log_start", s.local.LogStart(), "log_start", start)
	s.incarnation++
	return s.local.LowerLogStart(start, lineage)
}

// forgottenUploads returns the uploaded segments that overlap local records with forgotten epochs.
func (s *state) forgottenUploads() (uploads []plan.EpochWitness) {
	from, end := s.local.LocalLogStart(), s.local.ForgottenBelow()
	for row := range s.index().All() {
		if row.State == tiers.CopyFinished && max(from, row.Base) < min(end, row.End) {
			uploads = append(uploads, plan.EpochWitness{Lineage: row.Epochs, Confirmed: true})
		}
	}
	return uploads
}

// discardedRange returns the local records from the first to the last whose epoch differs from a corrected lineage.
// To is 0 if there are none.
func (s *state) discardedRange(corrected tiers.Lineage) (r local.Range) {
	lineage, end := s.local.Lineage(), min(s.local.ForgottenBelow(), s.local.LogEnd())
	for _, own := range upload.SplitGap(lineage, s.local.LocalLogStart(), end) {
		if from := remoteindex.Agree(lineage, corrected, own.From, own.End); from < own.End {
			if r.To == 0 {
				r.From = from
			}
			r.To = own.End
		}
	}
	return r
}

// mayHaveTransactions reports whether the local log has a transactional batch, or cannot be read.
func (s *state) mayHaveTransactions() bool {
	files := view.NewFiles(s.local.Snapshot())
	defer files.Drop()
	return repair.MayHaveTransactions(files, s.local.LogEnd())
}

// dropDiscarded sets a leader's log aside up to the end of its discardedRange. Those offsets then count as evicted, so
// a repair copies the true records. It must precede storeEpochs, or the discarded ones would pass for them.
func (s *state) dropDiscarded(ctx context.Context, corrected tiers.Lineage) error {
	front := local.Range{From: s.local.LocalLogStart(), To: s.discardedRange(corrected).To}
	if front.To == 0 {
		return nil
	}
	s.log.Error("setting aside the first local records, because an election had discarded the last of them before "+
		"they were trimmed", "from_offset", front.From, "end_offset", front.To)
	s.history, s.committed = newHistory(s.newID()), max(s.committed, front.To) // only committed offsets are trimmed
	err := s.saveRanges([]local.Range{front})
	if err == nil {
		err = s.dropLocalBefore(ctx, front.To)
	}
	if err != nil {
		return fmt.Errorf("set aside the local records below offset %d: %w", front.To, err)
	}
	return nil
}

// dropLocalBefore makes the local log begin with the batch at an offset.
func (s *state) dropLocalBefore(ctx context.Context, at tiers.Offset) error {
	if s.local.Active().Base < at {
		if err := s.local.Roll(); err != nil {
			return err
		}
	}
	if err := s.local.DropBefore(at); err != nil || s.local.LocalLogStart() == at {
		return err
	}
	v := &view.View{Files: view.NewFiles(s.local.Snapshot()), LocalLineage: s.local.Lineage()}
	defer v.Files.Drop()
	return repair.CopyFrom(ctx, v, at, s.newID(), s.local.SwapFirst)
}
