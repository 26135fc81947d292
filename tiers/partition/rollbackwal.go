package partition

// The comparison of rollback.go, for object-first records.

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
)

// maxLeaderWait limits how long a silent leader delays the opening of a follower that needs no proof.
const maxLeaderWait = 5 * time.Second

// objectFirstTail returns the object-first batches below end. The caller must drop its files.
func (s *state) objectFirstTail(end tiers.Offset) localTail {
	return localTail{
		files: view.NewFiles(s.local.Snapshot()), offsets: local.Range{From: max(s.id.Seal.Offset, s.wal.start), To: end},
		logEnd: s.local.LogEnd(), rewritten: s.compacted(),
		epoch: s.id.Seal.Epoch, // checkReplica drops a classic tail
	}
}

// findCommonBatch compares the object-first batches below end with the bucket's, until one of them decides.
func (s *state) findCommonBatch(o opening, end tiers.Offset) (_ likeness, last tiers.Offset, _ error) {
	tail := s.objectFirstTail(end)
	defer tail.files.Drop()
	tail.anyBatch = true
	return tail.compare(func(at tiers.Offset) (batch.Header, error) { return s.bucketBatch(o, at) })
}

// compareWithBucket sets the object-first records aside if the log has continued with others at their offsets. It also
// keeps compareWithWAL from taking a newer copy of the WAL, which an operator has restored, for one that reuses them.
func (s *state) compareWithBucket(o opening) (err error) {
	status, due := s.wal.log.Status(), s.continued.Compared < o.deps.Rollbacks.Possible
	if !due && (!s.continued.Ahead || status.Published <= s.continued.WALEnd) {
		return nil
	}
	end := min(status.Published, s.local.LogEnd())
	if s.continued.Uncompared > 0 && !s.continued.Ahead { // a log that is ahead copies no batches
		end = min(end, s.continued.Uncompared)
	}
	var found likeness
	var last tiers.Offset
	settled := true
	if due {
		found, last, settled, err = s.checkObjectFirstEnd(o, end)
	} else {
		found, last, err = s.findCommonBatch(o, end)
	}
	if err != nil && s.id.Leader < 0 && !s.continued.Ahead { // the election must see this log; its epoch repeats this
		s.log.Warn("failed to compare the local log with the bucket", "err", err)
		return s.noteUncompared(end)
	}
	if err != nil {
		return tiers.E(tiers.Other, "", "", "compare the local log with the bucket: %w", err)
	}
	if found == otherRecords {
		if err := s.setAsideFrom(s.id.Seal.Offset); err != nil { // it is unknown where the two logs part
			return err
		}
	}
	wasAhead := s.continued.Ahead
	if found == otherRecords || found == sameRecords && last >= s.continued.WALEnd {
		s.continued.Ahead, s.continued.WALEnd = false, 0 // noteIfAhead then compares the log with the new end
		s.refreshWAL()
	}
	if settled {
		s.continued.Compared, s.continued.Uncompared = o.deps.Rollbacks.Possible, 0
		err = s.local.SetContinuationCheckpoint(s.continued)
	} else {
		err = s.noteUncompared(end)
	}
	// A repetition is harmless, and a log on a full disk must open to free space.
	if err != nil && !wasAhead && s.continued.Compared >= o.deps.Rollbacks.Certain {
		s.log.Warn("failed to record the comparison of the local log with the bucket", "err", err)
		return nil
	}
	return err
}

// noteUncompared must precede the copying of batches from end on, which would pass any comparison.
func (s *state) noteUncompared(end tiers.Offset) error {
	if s.continued.Ahead { // compareWithWAL can replace the records from there on
		end = min(end, s.continued.WALEnd)
	}
	s.continued.Uncompared = min(end, cmp.Or(s.continued.Uncompared, end))
	return s.local.SetContinuationCheckpoint(s.continued)
}

// checkObjectFirstEnd compares the last object-first batch below end with the log that has continued, and also returns
// the offset that decided. Unless settled is set, the next leader epoch must repeat this.
func (s *state) checkObjectFirstEnd(
	o opening, end tiers.Offset,
) (found likeness, last tiers.Offset, settled bool, err error) {
	tail := s.objectFirstTail(end)
	defer tail.files.Drop()
	found, last, err = tail.compare(func(at tiers.Offset) (batch.Header, error) { return s.bucketBatch(o, at) })
	if found != undecided || err != nil || last == tiers.NoOffset {
		return found, last, true, err
	}
	if found = s.compareWithWALIndex(tail, last); found != undecided {
		return found, last, true, nil
	}
	if s.continued.Ahead { // only a copy of the WAL from before the rollback has a common batch beyond its old end
		common, at, err := s.findCommonBatch(o, end)
		if err != nil || common == sameRecords && at >= s.continued.WALEnd {
			return common, at, true, err
		}
	}
	if s.continued.Compared < o.deps.Rollbacks.Certain {
		found, settled, err = s.seekProof(o, tail)
		return found, end - 1, settled, err
	}
	// Any power failure leaves such a doubt, and this log may be the last copy of a lost segment. It therefore stays,
	// unless its leader has other records.
	if s.id.Leader >= 0 && !s.id.Leads() {
		brief, cancel := context.WithTimeout(o.ctx, maxLeaderWait)
		defer cancel()
		asking := o
		asking.ctx = brief
		found, _ = s.compareWithLeadersDisk(asking, tail) // the leader may be waiting for this log
	}
	return found, end - 1, s.id.Leader >= 0, o.ctx.Err()
}

// compareWithWALIndex compares the local batches of the extent that has an offset with its size and largest timestamp,
// which the index has even if the object is lost.
func (s *state) compareWithWALIndex(t localTail, at tiers.Offset) likeness {
	extent := s.wal.log.ExtentAt(at)
	if extent.From == extent.End || extent.From < t.files.Start() || extent.End > t.logEnd {
		return undecided
	}
	size, newest, rewritten := int64(0), int64(-1), t.rewritten
	for next := extent.From; next < extent.End; {
		records, err := t.files.Read(next, t.logEnd, 1, true, nil)
		h, invalid := batch.Parse(records)
		if err != nil || invalid != nil || h.Count == 0 {
			return undecided
		}
		segment, _ := t.files.Holding(next)
		size, newest, next = size+h.Size(), max(newest, h.MaxTimestamp), h.Next()
		rewritten = rewritten || segment.SwappedCRC != 0
	}
	switch wantSize, wantNewest := s.wal.log.Measure(extent.From, extent.End); {
	case size == wantSize && newest == wantNewest:
		return sameRecords
	case rewritten, wantSize == 0: // a leader can prune the extent meanwhile
		return undecided
	}
	return otherRecords
}

// seekProof decides after a certain rollback about records whose segment is lost. Without proof, they count as other
// records. Unless settled is set, no repair may read them.
func (s *state) seekProof(o opening, t localTail) (found likeness, settled bool, err error) {
	if found = s.compareWithLastRow(o, t); found != undecided || s.id.Leader < 0 {
		return found, found != undecided, nil
	}
	if !s.id.Leads() {
		if found, err = s.compareWithLeadersDisk(o, t); found != undecided || err != nil {
			return found, true, err
		}
	}
	if found = s.compareWithOtherDisks(o, t); found != undecided {
		return found, true, nil
	}
	// A log that is beyond the WAL can lead only once a recovery or the operator has made it the one that continues.
	if s.local.LogEnd() > s.wal.status.End {
		return undecided, s.id.Leads() && (o.deps.recovering() || o.deps.AcceptLoss), o.ctx.Err()
	}
	return otherRecords, true, o.ctx.Err()
}

// compareWithLeadersDisk fails if a running leader does not answer. One that is offline has no records.
func (s *state) compareWithLeadersDisk(o opening, t localTail) (likeness, error) {
	found, _, err := t.compare(func(at tiers.Offset) (h batch.Header, err error) {
		o.outside(func() { h, err = o.deps.leaderBatch(o.ctx, s.id, local.Range{From: at, To: noLimit}) })
		if errors.Is(err, errSilentReplica) {
			err = nil
		}
		return h, err
	})
	return found, err
}
