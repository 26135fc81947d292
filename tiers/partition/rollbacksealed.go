package partition

// The comparison of rollback.go, for the classic records of a partition that is sealed by now.

import (
	"cmp"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/repair"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
)

// compareClassicPart takes the place of doubtLog if the partition has switched before this replica has compared its
// log. The replica check trusts leader epochs, and deletes what differs from them.
func (s *state) compareClassicPart(o opening) error {
	if o.deps.Rollbacks.Certain == 0 || s.id.alone() {
		return nil
	}
	var err error
	if o.deps.Continuations == nil { // otherwise applyContinuations has read it, and may have failed to write a change
		err = s.local.ContinuationCheckpoint(&s.continued)
	}
	if err != nil || s.continued.Followed >= o.deps.Rollbacks.Certain {
		return err
	}
	own := seal.Replica{
		Lineage: s.local.Lineage(), LogStart: max(s.local.LogStart(), s.wal.start), LogEnd: s.local.LogEnd(),
	}
	agreed, settled := s.id.Seal.Divergence(own), true
	switch {
	case !s.id.Seal.Switching() || !s.id.inSync():
		if agreed, settled, err = s.checkClassicEnd(o, agreed); err != nil {
			return err
		}
	case agreed < s.id.Seal.Offset && agreed < own.LogEnd: // the replica check keeps this log closed
		return nil
	default: // the switch has waited for this replica, so it has the sealed records
	}
	if err := s.setAsideFrom(agreed); err != nil || !settled {
		return err
	}
	if err := s.noteFollowed(o.deps.Rollbacks.Certain); err != nil { // a log on a full disk must open to free space
		s.log.Warn("failed to record the comparison of the local log with the sealed one", "err", err)
	}
	return nil
}

// checkClassicEnd compares the last classic batch below agreed with the sealed log. It returns the offset below which
// the local log may stay, which requires proof. Unless settled is set, the next leader epoch must repeat this.
func (s *state) checkClassicEnd(o opening, agreed tiers.Offset) (_ tiers.Offset, settled bool, _ error) {
	end := min(agreed, cmp.Or(s.continued.Unproven, agreed))
	tail := localTail{
		files: view.NewFiles(s.local.Snapshot()), offsets: local.Range{From: s.wal.start, To: min(end, s.id.Seal.Offset)},
		logEnd: s.local.LogEnd(), epoch: tiers.NoEpoch, rewritten: s.compacted(),
	}
	defer tail.files.Drop()
	if last, err := tail.lastBatch(tail.offsets.To); err == nil && last.Length == 0 { // it has no classic record left
		return agreed, true, nil
	}
	// Until the bucket has the sealed log, only the leader does. It needs no copy from a follower.
	askLeader := s.id.Seal.Switching() && s.id.Leader >= 0
	found, _, err := tail.compare(func(at tiers.Offset) (h batch.Header, err error) {
		if h, err = s.bucketBatch(o, at); h.Length == 0 && askLeader {
			o.outside(func() { h, err = o.deps.leaderBatch(o.ctx, s.id, local.Range{From: at, To: s.id.Seal.Offset}) })
		}
		return h, err
	})
	if found == undecided {
		found = s.compareWithLastRow(o, tail)
	}
	// A repeated switch can have the same seal. Only a common object-first batch shows that it is the same switch.
	if found == undecided {
		var walErr error
		found, _, walErr = s.findCommonBatch(o, min(end, s.wal.log.Status().Published))
		err = cmp.Or(err, walErr)
	}
	if found == undecided && !askLeader {
		found = s.compareWithOtherDisks(o, tail)
	}
	switch {
	case found == sameRecords:
		return agreed, true, nil
	case found == otherRecords, askLeader, err == nil && !s.id.Seal.Switching():
		return 0, true, o.ctx.Err()
	case s.id.Leader >= 0:
		return 0, false, tiers.E(tiers.Other, "", "", "compare the local log with the bucket: %w", err)
	}
	return agreed, false, s.noteUnproven(end) // the election must see this log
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

// compareWithOtherDisks asks the other replicas, which need not have the records any more. One whose own log is
// unproven withholds it.
func (s *state) compareWithOtherDisks(o opening, t localTail) (found likeness) {
	for _, disk := range o.deps.otherDisks(s.id) {
		found, _, _ = t.compare(func(at tiers.Offset) (h batch.Header, err error) {
			o.outside(func() { h, err = firstBatch(o.ctx, disk, local.Range{From: at, To: noLimit}) })
			return h, err
		})
		if found != undecided {
			break
		}
	}
	return found
}

// compareWithLastRow compares the local log with the checksum of the segment in which a tail ends. The row has that
// even if the bucket has lost the object, whose last copy this log may then be.
func (s *state) compareWithLastRow(o opening, t localTail) likeness {
	piece, where := s.index().Find(t.offsets.To-1, s.authority().Whole())
	row := piece.Segment
	if where != remoteindex.Covered || row.Base < t.files.Start() || row.End > t.logEnd {
		return undecided
	}
	var same, whole bool
	o.outside(func() { same, whole = repair.OnDisk(o.ctx, &view.View{Files: t.files, LocalLogEnd: t.logEnd}, row) })
	switch {
	case same:
		return sameRecords
	case !whole, row.End > t.offsets.To, t.rewritten, row.Generation > 0, row.Size <= batch.HeaderSize:
		return undecided // the bytes can differ although the tail does not
	}
	return otherRecords
}
