package partition

// A log that lacks the leader epochs of its earliest offsets opens with a guess from the bucket (R22). Replicas compare
// only their last epoch, so two different guesses would never be noticed, and each replica would take the other's
// uploads for discarded ones. The guess is therefore settled before the log takes any part in replication:
//
//   - A leader asks the other replicas. If some epochs remain unknown, and a replica may have records there, it opens
//     only once their loss is accepted, and records that loss with the epoch that it has guessed.
//   - A follower takes its leader's epochs before its first fetch (undonetrim.go).
//   - A replica with records in such a range sets them aside. If it has the guessed epoch, it moves the start of that
//     epoch and keeps the rest of its log. Otherwise its first fetch truncates them.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/upload"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
)

// ErrLossAnnounced means that a leader has recorded a loss, and must open in a new leader epoch. Only then do its
// followers read that record before their first fetch.
var ErrLossAnnounced = errors.New("the other replicas must learn of an accepted loss in a new leader epoch")

// maxEpochsWait limits how long one replica delays a leader that asks for its epochs.
const maxEpochsWait = 10 * time.Second

// earlier implements local.Options.EarlierThan for a classic log. Only another replica can know better than the bucket.
func (s *state) earlier(o opening, first tiers.EpochStart) (_ tiers.Lineage, guessed bool, _ error) {
	evidence, err := s.epochEvidence(o, tiers.Lineage{first})
	uploaded, others := evidence.Uploaded.Lineage, o.deps.otherNodes(s.id)
	proven := slices.ContainsFunc(uploaded, func(e tiers.EpochStart) bool { return e.Epoch == first.Epoch })
	if err != nil || proven || first.Epoch == tiers.NoEpoch || first.Start <= s.id.LogStart || len(others) == 0 {
		return uploaded, false, err
	}
	evidence.Silent = others
	lineage, _ := evidence.Guess()
	return lineage, true, nil
}

// epochEvidence returns what the bucket shows about the offsets before the known epochs.
func (s *state) epochEvidence(o opening, known tiers.Lineage) (plan.UnknownEpochs, error) {
	evidence, first := plan.UnknownEpochs{LogStart: s.id.LogStart, Known: known}, known[0]
	for row := range s.index().All() {
		if plan.IsInterrupted(row) {
			witness := plan.EpochWitness{Lineage: row.Epochs, Committed: row.End}
			evidence.Interrupted = append(evidence.Interrupted, witness)
		}
	}
	if _, evicted := plan.NewestSegment(s.index(), first.Start); !evicted || s.catalog.Invalid() != nil {
		return evidence, s.catalog.Invalid()
	}
	bucket := s.uploads(o)
	source, ok := bucket.Preceding(first.Start, first.Epoch)
	if !ok || bucket.err != nil {
		return evidence, bucket.err
	}
	meta, err := s.tailMeta(o, source, "the leader epochs needed to read remote segments are missing locally")
	if err != nil {
		return evidence, err
	}
	evidence.Uploaded = plan.EpochWitness{Lineage: meta.Lineage, Committed: source.End}
	if _, end, ok := meta.Lineage.EndFor(first.Epoch, first.Start); ok { // the segment's log has continued differently
		evidence.Uploaded = plan.EpochWitness{Lineage: meta.Lineage.TruncateEnd(end), Committed: min(end, source.End)}
	}
	return evidence, nil
}

// knownEpochs returns the lineage without its guessed part.
func (s *state) knownEpochs() tiers.Lineage {
	return s.local.Lineage().TruncateStart(s.local.GuessedBelow())
}

// settleEpochs compares the earliest epochs of a log that is about to lead with the other copies, if it has guessed or
// forgotten them. uncompared is from uncomparedRollback.
func (s *state) settleEpochs(o opening, uncompared bool) error {
	known, doubtful := s.knownEpochs(), max(s.local.GuessedBelow(), s.local.ForgottenBelow())
	if doubtful == 0 || len(known) == 0 {
		return s.extendEpochs(nil)
	}
	if err := s.checkNotNewer(o, uncompared); err != nil { // its recovery must come before any loss is accepted
		return err
	}
	replicas, silent, unreached := s.askForEpochs(o)
	lineage, holders := plan.ProveEpochs(known, doubtful, slices.Concat(replicas, s.forgottenUploads()), silent)
	dispute := epochDispute{answered: len(silent) == 0}
	if end := s.discardedRange(lineage).To; lineage[0].Start < end && !plan.CanRestore(s.mayHaveTransactions, replicas) {
		lineage, holders = lineage.TruncateStart(end), slices.Concat(holders, o.deps.otherNodes(s.id))
		dispute.transactions = true
	}
	var contested []plan.ContestedEpoch
	if s.local.GuessedBelow() > 0 || known[0].Start < lineage[0].Start {
		// The bucket is read again, because another leader may have uploaded since the log was opened.
		evidence, err := s.epochEvidence(o, lineage)
		if err != nil {
			return err
		}
		evidence.LogStart, evidence.Trimmed = max(evidence.LogStart, s.local.LogStart()), s.local.ForgottenBelow()
		evidence.Replicas, evidence.Silent = replicas, holders
		lineage, contested = evidence.Guess()
	}
	if len(contested) > 0 && unreached != nil {
		return tiers.E(tiers.TimedOut, "open", s.place, "ask for the leader epochs of offsets [%d,%d): %w; stop that "+
			"node if it keeps failing", contested[0].From, contested[0].End, unreached)
	}
	if err := s.checkContested(o, contested, dispute); err != nil {
		return err
	}
	if err := s.dropDiscarded(o.ctx, lineage); err != nil {
		return tiers.E(cmp.Or(tiers.KindOf(err), tiers.StorageFailed), "open", s.place, "%w", err)
	}
	if len(contested) > 0 {
		return s.giveUpContested(o, lineage, contested)
	}
	return s.confirmEpochs(lineage)
}

// askForEpochs returns the epochs of the other replicas, and the nodes that have sent none. unreached is the error of
// one that may be running.
func (s *state) askForEpochs(o opening) (replicas []plan.EpochWitness, silent []tiers.NodeID, unreached error) {
	for _, node := range o.deps.otherNodes(s.id) {
		var page DiskPage
		var err error
		o.outside(func() {
			ctx, cancel := context.WithTimeout(o.ctx, maxEpochsWait)
			defer cancel()
			page, err = o.deps.ReadReplica(ctx, node, s.id, local.Range{})
		})
		if e := page.Epochs; err == nil && e != nil {
			replicas = append(replicas, plan.EpochWitness{
				Lineage: e.Lineage, Committed: e.Committed, Node: node, LocalStart: e.LocalStart, End: e.End,
				Confirmed: !e.Unconfirmed, Transactions: e.Transactions,
			})
			continue
		}
		silent, unreached = append(silent, node), cmp.Or(unreached, err)
	}
	return replicas, silent, unreached
}

// epochDispute is why some offsets are contested.
type epochDispute struct {
	answered     bool // all replicas have sent their epochs
	transactions bool // plan.CanRestore has refused
}

// checkContested fails unless the loss of all ranges is accepted.
func (s *state) checkContested(o opening, contested []plan.ContestedEpoch, d epochDispute) error {
	reopen := fmt.Sprintf("strandline topic reopen %s/%d", s.id.Name.Topic, s.id.Name.Partition)
	for _, c := range contested {
		if lost := lostRecords(c.From, c.End); !o.deps.accepts(lost) {
			return refuse(tiers.E(tiers.StorageFailed, "open", s.place, "%s give up these offsets with "+
				"`%s --accept-loss`, which sets any copy aside", s.describeContested(c, d, reopen), reopen), lost)
		}
	}
	return nil
}

func (s *state) describeContested(c plan.ContestedEpoch, d epochDispute, reopen string) string {
	if d.transactions {
		return fmt.Sprintf("an election had discarded records that this disk has in offsets [%d,%d), so it cannot "+
			"tell which transactions were aborted among the true ones:", c.From, c.End)
	}
	lacks := "the bucket and this disk have neither the records nor the leader epochs"
	if s.local.LocalLogStart() < c.End {
		lacks = "no other copy confirms the trimmed records and the leader epochs"
	}
	held := "has records there that an election may have discarded:"
	if !d.answered {
		held = "may have them, but its replica is offline or runs an earlier release: upgrade or start that node, " +
			"with an empty disk if that is lost, and run `" + reopen + "`, or"
	}
	return fmt.Sprintf("%s of offsets [%d,%d); node %d %s", lacks, c.From, c.End, c.Holder, held)
}

// giveUpContested records the loss of the ranges, and stores the lineage that makes the other replicas drop them.
// It returns ErrLossAnnounced unless that fails.
func (s *state) giveUpContested(o opening, lineage tiers.Lineage, contested []plan.ContestedEpoch) (err error) {
	var losses []AcceptedLoss
	for _, c := range contested {
		offsets := local.Range{From: c.From, To: c.End}
		losses = append(losses, AcceptedLoss{Offsets: offsets, Epoch: c.Epoch, SetAside: true})
	}
	o.outside(func() { err = o.deps.storeLosses(o.ctx, s.id, losses) })
	if err != nil {
		return err
	}
	if err := s.confirmEpochs(lineage); err != nil {
		return err
	}
	for _, l := range losses {
		s.logGivenUp(l.Offsets)
		if err := s.skipGivenUp(o, l.Offsets); err != nil {
			return err
		}
	}
	return tiers.E(tiers.TimedOut, "open", s.place, "%w", ErrLossAnnounced)
}

// skipGivenUp makes consumers skip a range below the local log. If a hole precedes it, both stay reported until a
// repair has filled that one, because only its records show which transactions the range must end.
func (s *state) skipGivenUp(o opening, r local.Range) error {
	log := s.authority().Whole()
	switch {
	case s.index().Coverage(log) != r.From:
		return nil
	case s.tiered():
		for _, gap := range upload.SplitGap(log.Lineage, r.From, r.To) {
			if err := s.uploadGap(o, gap); err != nil {
				return err
			}
		}
	case r.From == log.Start:
		return s.raiseTo(r.To)
	}
	return nil
}

// extendEpochs ends any guess with what the lineage of a leader or a seal proves.
func (s *state) extendEpochs(authority tiers.Lineage) error {
	if s.local.GuessedBelow() == 0 {
		return nil
	}
	return s.storeEpochs(s.completeEpochs(plan.ExtendEpochs(s.knownEpochs(), authority)))
}

// completeEpochs puts the log's guess before the known epochs. The preceding epoch continues up to them, as in release
// 0.6.0. A log that has diverged is then truncated like any other.
func (s *state) completeEpochs(known tiers.Lineage) tiers.Lineage {
	lineage := s.local.Lineage()
	if len(known) == 0 {
		return lineage
	}
	guess := plan.UnknownEpochs{LogStart: s.local.LogStart(), Known: known}
	guess.Uploaded = plan.EpochWitness{Lineage: lineage, Committed: known[0].Start}
	if i := slices.IndexFunc(lineage, func(e tiers.EpochStart) bool { return e.Epoch >= known[0].Epoch }); i > 0 {
		guess.Uploaded.Lineage = lineage[:i]
	}
	lineage, _ = guess.Guess()
	return lineage
}

// storeEpochs replaces the lineage, and invalidates the jobs that have read the earlier one.
func (s *state) storeEpochs(lineage tiers.Lineage) error {
	s.incarnation++
	return s.local.SettleEpochs(lineage)
}

// confirmEpochs stores the lineage with which a leader continues. Its followers take that, whatever they have.
func (s *state) confirmEpochs(lineage tiers.Lineage) error {
	if err := s.storeEpochs(lineage); err != nil {
		return err
	}
	s.local.ConfirmEpochs()
	return nil
}

// yieldEpochs gives the offsets of accepted losses the epochs that their leader has guessed, so that the log then
// drops its records there like any others.
func (s *state) yieldEpochs(losses []AcceptedLoss) error {
	if s.sealed() { // the replica check compares the log with the seal
		return nil
	}
	lineage := s.local.Lineage()
	for _, l := range losses {
		if to := l.Offsets.To; !l.SetAside && s.local.LocalLogStart() < to && to <= s.local.ForgottenBelow() {
			continue // a difference there can be a hidden divergence, which only alignWithLeader may end
		}
		lineage = plan.YieldEpochs(lineage, l.Epoch, plan.Range{From: l.Offsets.From, End: l.Offsets.To})
	}
	if slices.Equal(lineage, s.local.Lineage()) {
		return nil
	}
	s.incarnation++
	return s.local.AmendEpochs(lineage) // the losses say nothing about the earlier offsets
}
