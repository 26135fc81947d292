package partition

// After a rollback of the control database and the bucket that nobody has noticed, the cluster assigns offsets and
// leader epochs again. A lineage then no longer identifies records, so a replica whose disk is from before the
// rollback compares its last batch with the log that has continued. It does so once for each rollback, and before it
// appends anything, because later batches would match.

import (
	"errors"
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/internal/read"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/wal"
)

// Rollbacks identifies the last rollbacks of the control database that a node has found. Later ones have higher
// numbers, and 0 means none.
type Rollbacks struct {
	Possible int64 // at least Certain
	Certain  int64
}

// likeness is the result of comparing two logs at an offset.
type likeness int

const (
	undecided likeness = iota
	sameRecords
	otherRecords
)

// maxProbes limits the batches that a comparison tries, if the last ones prove nothing.
const maxProbes = 64

// compareBatches compares two batches with a common offset. If either may be rewritten, it ignores what compaction
// and erasure can change.
func compareBatches(own, other batch.Header, rewritten bool) likeness {
	switch {
	case own.Count == 0 || other.Count == 0: // compacted away, or an accepted loss
		return undecided
	case own.BaseOffset != other.BaseOffset || own.Next() != other.Next() || own.LeaderEpoch != other.LeaderEpoch,
		own.ProducerID != other.ProducerID || own.Control() != other.Control():
		return otherRecords
	case own.Control(): // a repair writes a marker anew
		return undecided
	case own.ProducerEpoch != other.ProducerEpoch || own.BaseSequence != other.BaseSequence,
		own.Count == other.Count && own.MaxTimestamp != other.MaxTimestamp,
		own.Count == other.Count && own.ProducerID < 0 && !rewritten && own.CRC != other.CRC:
		return otherRecords
	}
	return sameRecords
}

// batchSource returns the header of the batch that has an offset, or the zero value.
type batchSource func(tiers.Offset) (batch.Header, error)

// compareTail compares the last local batches in [from, end) with another copy. last is the offset that decided.
func (s *state) compareTail(from, end tiers.Offset, source batchSource) (_ likeness, last tiers.Offset, _ error) {
	files := view.NewFiles(s.local.Snapshot())
	defer files.Drop()
	from = max(from, s.local.LocalLogStart())
	for n := 0; n < maxProbes && end > from; n++ {
		records, _ := files.Read(end-1, s.local.LogEnd(), 1, true, nil) // an unreadable batch proves nothing
		own := batchAt(records, end-1)
		if own.Length == 0 || s.sealed() && own.LeaderEpoch != s.id.Seal.Epoch { // checkReplica drops a classic tail
			break
		}
		other, err := source(end - 1)
		if err != nil {
			return undecided, 0, err
		}
		if found := compareBatches(own, other, s.compacted()); found != undecided {
			return found, end - 1, nil
		}
		end = own.BaseOffset
	}
	return undecided, 0, nil
}

// batchAt returns the header of the first batch if it has an offset, or else the zero value.
func batchAt(records []byte, at tiers.Offset) batch.Header {
	if h, err := batch.Parse(records); err == nil && h.BaseOffset <= at && at < h.Next() {
		return h
	}
	return batch.Header{}
}

// bucketBatch is the batchSource of the WAL and the remote segments. A lost or corrupt object has no batches.
func (s *state) bucketBatch(o opening, at tiers.Offset) (h batch.Header, err error) {
	if s.sealed() {
		var records []byte
		if status := s.wal.log.Status(); at >= status.Start {
			request := wal.ReadRequest{From: at, End: status.Published, MaxBytes: 1, MinOne: true}
			o.outside(func() { records, err = s.wal.log.Read(o.ctx, request) })
			if slices.ContainsFunc(s.wal.log.Damage(), func(d wal.Damage) bool { return d.From <= at && at < d.End }) {
				err = nil
			}
			if !errors.Is(err, wal.ErrPruned) {
				return batchAt(records, at), err
			}
		}
		if err := s.readRows(o.ctx); err != nil { // a leader uploads before it prunes
			return h, err
		}
	}
	piece, where := s.index().Find(at, s.authority().Whole())
	if where != remoteindex.Covered || o.deps.Cache == nil {
		return h, nil
	}
	o.outside(func() { h, err = read.HeaderAt(o.ctx, o.deps.Cache, s.place, piece.Segment, at) })
	if fault.InObject(err) {
		return batch.Header{}, nil
	}
	return h, err
}

// compareWithBucket sets the object-first records aside if the bucket has others at their offsets. It also keeps
// compareWithWAL from taking a newer copy of the WAL, which an operator has restored, for one that reuses offsets.
func (s *state) compareWithBucket(o opening) error {
	status, due := s.wal.log.Status(), s.continued.Compared < o.deps.Rollbacks.Possible
	if !due && (!s.continued.Ahead || status.Published <= s.continued.WALEnd) {
		return nil
	}
	from, end := max(s.id.Seal.Offset, s.wal.start), min(status.Published, s.local.LogEnd())
	found, last, err := s.compareTail(from, end, func(at tiers.Offset) (batch.Header, error) {
		return s.bucketBatch(o, at)
	})
	if err != nil && s.id.Leader < 0 && !s.continued.Ahead { // the election must see this log; its epoch repeats this
		s.log.Warn("failed to compare the local log with the bucket", "err", err)
		return nil
	}
	if err != nil {
		return tiers.E(tiers.Other, "", "", "compare the local log with the bucket: %w", err)
	}
	if found == otherRecords {
		if err := s.setAsideFrom(s.id.Seal.Offset); err != nil { // it is unknown where the two logs part
			return err
		}
	}
	if found == otherRecords || found == sameRecords && last >= s.continued.WALEnd {
		s.continued.Ahead, s.continued.WALEnd = false, 0 // noteIfAhead then compares the log with the new end
		s.refreshWAL()
	}
	s.continued.Compared = o.deps.Rollbacks.Possible
	return s.local.SetContinuationCheckpoint(s.continued)
}

// compareWithLeader sets the log of a classic follower aside unless its leader has the same last batch. Truncating
// it by leader epochs could leave other records at the leader's offsets, and would delete their only copy.
func (s *state) compareWithLeader(o opening) error {
	if o.deps.Rollbacks.Certain == 0 || s.id.alone() || o.deps.ReadReplica == nil {
		return nil
	}
	err := s.local.ContinuationCheckpoint(&s.continued)
	if err != nil || s.continued.Followed >= o.deps.Rollbacks.Certain || s.id.Leader < 0 {
		return err
	}
	if !s.id.inSync() && s.local.LogEnd() > max(s.local.LocalLogStart(), s.id.LogStart) {
		found, err := s.compareClassicTail(o)
		if err == nil && found == otherRecords {
			err = s.setAsideFrom(0)
		}
		if err != nil {
			return tiers.E(tiers.Other, "open", s.place, "compare the local log with the leader's: %w", err)
		}
		if found == undecided { // an election may need this log, and the next leader epoch repeats the comparison
			return nil
		}
	}
	s.continued.Followed = o.deps.Rollbacks.Certain
	return s.local.SetContinuationCheckpoint(s.continued)
}

// compareClassicTail is undecided only if the leader is offline or has no local records, and the bucket shows nothing.
func (s *state) compareClassicTail(o opening) (likeness, error) {
	readLeader := func(from, to tiers.Offset) (page DiskPage, err error) {
		o.outside(func() { page, err = o.deps.ReadReplica(o.ctx, s.id.Leader, s.id, local.Range{From: from, To: to}) })
		return page, err
	}
	end := s.local.LogEnd()
	first, _ := readLeader(0, noLimit)
	answers := first.Segment != local.Range{}
	found, _, err := s.compareTail(s.id.LogStart, end, func(at tiers.Offset) (batch.Header, error) {
		if answers {
			page, err := readLeader(at, end)
			if h := batchAt(page.Records, at); err != nil || h.Length > 0 {
				return h, err
			}
		}
		return s.bucketBatch(o, at)
	})
	switch {
	case !answers && found != otherRecords:
		return undecided, nil // an outage must not keep this log from an election
	case err != nil || found != sameRecords:
		return otherRecords, err
	}
	last, err := readLeader(end-1, noLimit)
	if last.Segment.To < end { // a shorter leader would truncate the log, although the rest may be its only copy
		return otherRecords, err
	}
	return sameRecords, nil
}
