package partition

// The comparison of rollback.go, for the classic records of a partition that is sealed by now.

import (
	"cmp"
	"context"
	"errors"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
)

// compareClassicPart takes the place of doubtLog if the partition has switched before this replica has compared its
// log. The replica check trusts leader epochs, and deletes what differs from them.
func (s *state) compareClassicPart(o opening) error {
	if s.id.alone() {
		return nil
	}
	// A log without the seal's epoch may have missed the switch, and needs the proof that a follower would have sought.
	certain := s.continued.Followed < o.deps.Rollbacks.Certain || s.continued.Later ||
		s.continued.Followed < o.deps.Rollbacks.Unskipped && s.local.Lineage().Last() != s.id.Seal.Epoch
	if !certain && s.continued.Classic >= o.deps.Rollbacks.Possible {
		return nil
	}
	own := seal.Replica{
		Lineage: s.local.Lineage(), LogStart: max(s.local.LogStart(), s.wal.start), LogEnd: s.local.LogEnd(),
	}
	agreed, settled := s.id.Seal.Divergence(own), true
	// Before the election after a rebuild, the row can list a node as in sync whose disk is an outdated copy.
	diverged := agreed < s.id.Seal.Offset && agreed < own.LogEnd
	switch missed := !s.id.Seal.Switching() || !s.id.inSync() || diverged && o.deps.Unelected; {
	case !missed && diverged: // the replica check keeps this log closed
		return nil
	case !certain: // even a switch that has waited for this node can be from another history
		if err := s.setAsideFrom(agreed); err != nil || !missed {
			return err
		}
		return s.refuteClassicEnd(o, agreed)
	case missed:
		var err error
		if agreed, settled, err = s.checkClassicEnd(o, agreed); err != nil {
			return err
		}
	default: // the switch has waited for this replica, so it has the sealed records
	}
	if err := s.setAsideFrom(agreed); err != nil || !settled {
		return err
	}
	if err := s.noteFollowed(o.deps.Rollbacks); err != nil { // a log on a full disk must open to free space
		s.log.Warn("failed to record the comparison of the local log with the sealed one", "err", err)
	}
	return nil
}

// refuteClassicEnd is checkClassicEnd if the rollback is only possible. The log then needs no proof.
func (s *state) refuteClassicEnd(o opening, agreed tiers.Offset) error {
	tail := s.classicTail(o, agreed)
	if last, _ := tail.lastBatch(tail.offsets.To); last.Length == 0 { // most such logs have no classic record
		tail.files.Drop()
		return nil
	}
	brief := o
	var cancel context.CancelFunc
	brief.ctx, cancel = context.WithTimeout(o.ctx, maxBucketWait)
	defer cancel()
	found, err := s.seekClassicProof(brief, tail, agreed, s.id.Leader >= 0 && !s.id.Leads())
	tail.files.Drop()
	return s.applyPrecaution(o, found, err)
}

// classicTail returns the classic batches below end. The caller must drop its files.
func (s *state) classicTail(o opening, end tiers.Offset) localTail {
	tail := s.wholeLog(o)
	tail.offsets = local.Range{From: s.wal.start, To: min(end, s.id.Seal.Offset)}
	return tail
}

// checkClassicEnd compares the last classic batch below agreed with the sealed log. It returns the offset below which
// the local log may stay, which requires proof. Unless settled is set, the next leader epoch must repeat this.
func (s *state) checkClassicEnd(o opening, agreed tiers.Offset) (_ tiers.Offset, settled bool, _ error) {
	end := min(agreed, cmp.Or(s.continued.Unproven, agreed))
	tail := s.classicTail(o, end)
	defer tail.files.Drop()
	if last, err := tail.lastBatch(tail.offsets.To); err == nil && last.Length == 0 { // it has no classic record left
		return agreed, true, nil
	}
	// Until the bucket has the sealed log, the leader's copy is the one that continues.
	askLeader := s.id.Seal.Switching() && s.id.Leader >= 0
	found, err := s.seekClassicProof(o, tail, end, askLeader)
	if found == plan.Undecided && !askLeader {
		found = o.deps.compareWithDisks(o.ctx, s.id, tail, false).found
	}
	switch {
	case found == plan.SameRecords:
		return agreed, true, nil
	case found == plan.OtherRecords, err == nil && (askLeader || !s.id.Seal.Switching()):
		return 0, true, o.ctx.Err()
	case askLeader && errors.Is(err, errUnmatched): // as in plan.LateFollower, it can fill the leader's gap
		return agreed, true, nil
	case askLeader: // it may have the only copy, but an open log could be elected or evicted without proof
		return 0, false, tiers.E(tiers.TimedOut, "", "", "the local log may be from before a rollback, and "+
			"awaits its comparison with the leader's on node %d: %w; start that node, or follow `strandline status` if "+
			"its replica is offline; only if that replica is lost, run `strandline topic switch TOPIC --force-phase2 "+
			"--partition %d --accept-loss`, which sets this log aside",
			s.id.Leader, err, s.id.ID.Index)
	case s.id.Leader >= 0:
		return 0, false, tiers.E(tiers.Other, "", "", "compare the local log with the bucket: %w", err)
	}
	return agreed, false, s.noteUnproven(end) // the election must see this log
}

// errUnmatched means that the leader has evicted some records, and that their upload is undone.
var errUnmatched = errors.New("neither the leader nor the bucket has the records")

// seekClassicProof compares a classic tail with the bucket and, if askLeader is set, with the leader's disk where the
// bucket lacks the records. The local batches below end count. It fails with errUnmatched only if all have answered.
func (s *state) seekClassicProof(o opening, tail localTail, end tiers.Offset, askLeader bool) (plan.Likeness, error) {
	bucket := o.deps.bucketCopy(o.ctx, s.id, s.authority(), s.wal.log, tail)
	bucket.mayBeOlder = s.continued.Followed >= o.deps.Rollbacks.Certain
	var silent, unmatched error
	evicted := tiers.NoOffset
	c, err := tail.compare(o.ctx, func(ctx context.Context, at tiers.Offset) (probe, error) {
		p, err := bucket.probe(ctx, at)
		if p.Length > 0 || !askLeader || !s.id.Seal.Switching() && p.loss == noLoss {
			return p, err
		}
		led, failed := o.deps.probeDisk(ctx, s.id.Leader, s.id, at, false)
		if led.Length > 0 {
			return led, nil
		}
		silent = cmp.Or(silent, failed) // the bucket can still refute an earlier batch
		if led.evicted && p.digest == nil {
			evicted = max(evicted, at)
		}
		return p, err
	})
	if c.found != plan.Undecided {
		return c.found, nil
	}
	if evicted != tiers.NoOffset && evicted == c.at { // nothing after it is unproven
		unmatched = errUnmatched
	}
	// A repeated switch can have the same seal. Only a common object-first batch shows that it is the same switch.
	later := tail.objectFirst(s.id, s.wal.start, min(end, s.wal.log.Status().Published))
	c, walErr := later.compare(o.ctx, o.deps.bucketCopy(o.ctx, s.id, s.authority(), s.wal.log, later).probe)
	if c.common != tiers.NoOffset {
		return plan.SameRecords, nil
	}
	return c.found, cmp.Or(err, walErr, silent, unmatched)
}

// noteUnproven must succeed before the log gets other batches from end on, which would pass any comparison.
func (s *state) noteUnproven(end tiers.Offset) error {
	if end == s.continued.Unproven {
		return nil
	}
	next := s.continued
	next.Unproven = end
	if err := s.local.SetContinuationCheckpoint(next); err != nil {
		return err
	}
	s.continued = next
	return nil
}
