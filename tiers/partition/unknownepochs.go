package partition

// A log that lacks the leader epochs of its earliest offsets opens with a guess from the bucket (R22). Replicas compare
// only their last epoch, so two different guesses would never be noticed, and each would take the other's uploads for
// discarded ones. The guess is therefore settled before the log takes any part in replication:
//
//   - A leader asks the other replicas. If some epochs remain unknown, and a replica may have records there, it opens
//     only once their loss is accepted, and records that loss with the epoch that it has guessed.
//   - A follower takes its leader's epochs before its first fetch.
//   - A replica that returns with the true epochs yields to those of the accepted loss.

import (
	"context"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/repair"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
)

// earlierEpochs is what the bucket shows about the offsets before the first whose leader epoch a log knows.
type earlierEpochs struct {
	lineage tiers.Lineage
	guessed bool       // no segment proves it, and another replica may know better
	unknown plan.Range // the guessed offsets after the end of the uploaded log
}

// earlier reads the epochs of a classic log below first, whose epoch is NoEpoch if the log knows none.
func (s *state) earlier(o opening, first tiers.EpochStart) (earlierEpochs, error) {
	uploaded, end, err := s.uploadedBefore(o, first)
	proven := slices.ContainsFunc(uploaded, func(e tiers.EpochStart) bool { return e.Epoch == first.Epoch })
	if err != nil || proven || first.Epoch == tiers.NoEpoch || first.Start <= s.id.LogStart ||
		len(o.deps.otherNodes(s.id)) == 0 {
		return earlierEpochs{lineage: uploaded}, err
	}
	lineage, unknown := plan.GuessEpochs(uploaded, max(end, s.id.LogStart), first)
	return earlierEpochs{lineage, true, unknown}, nil
}

// uploadedBefore returns the lineage and the end of the uploaded log that precedes first, if there is one.
func (s *state) uploadedBefore(o opening, first tiers.EpochStart) (_ tiers.Lineage, end tiers.Offset, _ error) {
	if _, evicted := plan.NewestSegment(s.index(), first.Start); !evicted || s.catalog.Invalid() != nil {
		return nil, 0, s.catalog.Invalid()
	}
	bucket := s.uploads(o)
	source, ok := bucket.Preceding(first.Start, first.Epoch)
	if !ok || bucket.err != nil {
		return nil, 0, bucket.err
	}
	meta, err := s.tailMeta(o, source, "the leader epochs needed to read remote segments are missing locally")
	if err != nil {
		return nil, 0, err
	}
	if _, end, ok := meta.Lineage.EndFor(first.Epoch, first.Start); ok { // the segment's log has continued differently
		return meta.Lineage.TruncateEnd(end), min(end, source.End), nil
	}
	return meta.Lineage, source.End, nil
}

// knownEpochs returns the lineage without its guessed part.
func (s *state) knownEpochs() tiers.Lineage {
	return s.local.Lineage().TruncateStart(s.local.GuessedBelow())
}

// extendEpochs ends any guess with what an authoritative lineage proves.
func (s *state) extendEpochs(authority tiers.Lineage) error {
	if s.local.GuessedBelow() == 0 {
		return nil
	}
	return s.storeEpochs(s.local.Lineage(), plan.ExtendEpochs(s.knownEpochs(), authority))
}

// settleEpochs ends the guess of a log that is about to lead. uncompared is from uncomparedRollback.
func (s *state) settleEpochs(o opening, uncompared bool) error {
	known := s.knownEpochs()
	if s.local.GuessedBelow() == 0 || len(known) == 0 {
		return s.extendEpochs(nil)
	}
	if err := s.checkNotNewer(o, uncompared); err != nil { // its recovery must come before any loss is accepted
		return err
	}
	nodes := o.deps.otherNodes(s.id)
	answers, lineages := make([]*repair.Epochs, len(nodes)), make([]tiers.Lineage, len(nodes))
	for i, node := range nodes {
		var page DiskPage
		var err error
		o.outside(func() { page, err = o.deps.ReadReplica(o.ctx, node, s.id, local.Range{}) })
		if err != nil {
			return tiers.E(tiers.TimedOut, "open", s.place, "ask for the leader epochs below offset %d: %w", known[0].Start, err)
		}
		if page.Epochs != nil {
			answers[i], lineages[i] = page.Epochs, page.Epochs.Lineage
		}
	}
	known = plan.ExtendEpochs(known, lineages...)
	earlier, err := s.earlier(o, known[0]) // again, because another leader may have uploaded since the log was opened
	if err != nil {
		return err
	}
	unknown := local.Range{From: max(earlier.unknown.From, s.local.LogStart()), To: earlier.unknown.End}
	if i := slices.IndexFunc(answers, func(e *repair.Epochs) bool { return mayHave(e, unknown) }); i >= 0 {
		if err := s.giveUpUnknown(o, unknown, known[0].Epoch, nodes[i], answers[i] != nil); err != nil {
			return err
		}
	}
	return s.storeEpochs(earlier.lineage, known)
}

// mayHave reports whether a replica may have records in r. e is nil if it has not answered.
func mayHave(e *repair.Epochs, r local.Range) bool {
	if e == nil {
		return r.From < r.To
	}
	return len(e.Lineage) > 0 && max(r.From, e.Lineage[0].Start) < min(r.To, e.End)
}

// giveUpUnknown records the loss of the offsets whose epoch is a guess, if that loss is accepted. holder may have
// records there, which the guess makes it drop.
func (s *state) giveUpUnknown(
	o opening, unknown local.Range, epoch tiers.LeaderEpoch, holder tiers.NodeID, answered bool,
) (err error) {
	if lost := lostRecords(unknown.From, unknown.To); !o.deps.accepts(lost) {
		remedy := "its replica is offline or runs an earlier release: start it and run `strandline topic reopen TOPIC`"
		if answered {
			remedy = "an election may have discarded them: copy its directory of this partition if you want to keep them"
		}
		return refuse(tiers.E(tiers.StorageFailed, "open", s.place, "the bucket and this disk have neither the records "+
			"nor the leader epochs of offsets [%d,%d), as after a rollback that has undone a trim; node %d may have "+
			"records there, but %s. To continue without them, run `strandline topic reopen TOPIC --accept-loss`",
			unknown.From, unknown.To, holder, remedy), lost)
	}
	o.outside(func() {
		err = o.deps.storeLosses(o.ctx, s.id, []AcceptedLoss{{Offsets: unknown, Epoch: epoch, SetAside: true}})
	})
	return err
}

// storeEpochs ends a guess. known prevails over the earlier epochs.
func (s *state) storeEpochs(earlier, known tiers.Lineage) error {
	for _, e := range known {
		earlier = earlier.Assign(e.Epoch, e.Start)
	}
	s.incarnation++
	return s.local.SettleEpochs(earlier)
}

// adoptEpochs replaces a follower's guess by the epochs of its leader. If the leader lacks the follower's first epoch,
// the guess stays, and the next fetch truncates the log to where it begins.
func (o *Owner) adoptEpochs(ctx context.Context, sent Position) error {
	const op = "read the leader's epochs"
	page, err := o.deps.ReadReplica(ctx, o.id.Leader, o.id, local.Range{})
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
		if err := s.extendEpochs(leader); err != nil {
			return s.diskFailed("write checkpoint", err)
		}
		return nil
	})
}

// yieldEpochs gives the offsets of accepted losses the epochs that their leader has guessed, so that the log then
// drops its records there like any others.
func (s *state) yieldEpochs(losses []AcceptedLoss) error {
	if s.sealed() { // the replica check compares the log with the seal
		return nil
	}
	lineage := s.local.Lineage()
	for _, l := range losses {
		lineage = plan.YieldEpochs(lineage, l.Epoch, plan.Range{From: l.Offsets.From, End: l.Offsets.To})
	}
	if slices.Equal(lineage, s.local.Lineage()) {
		return nil
	}
	return s.storeEpochs(nil, lineage)
}
