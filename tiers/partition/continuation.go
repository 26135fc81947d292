package partition

// All object-first records of a history have one leader epoch, so no replica can tell from its lineage that the WAL
// has lost commits and assigned their offsets again. A cluster therefore records the offset at which each such log
// continues, before a leader can register.
//
// That offset is a lower bound for the leader: if the replica with the longest log fails before it has continued the
// WAL, a shorter one must wait for it, and so must the writes that need no leader. It is an upper bound for every
// replica that has not opened since. Such a replica sets its later records aside once, and notes that on its own disk,
// which stays true if the control database is rolled back again.
//
// If no replica is known to be beyond the WAL, the record is provisional. A disk that was absent keeps its later
// records, unless the WAL has reused one of their offsets by the time it returns. A transaction marker counts too: it
// may abort a transaction that the disk has committed.
//
// Nothing is recorded if nobody has noticed the rollback. A replica that finds its log beyond the WAL notes that too,
// and keeps its records for a recovery until the WAL reuses their offsets. rollbackwal.go covers a WAL that
// already has.

import (
	"context"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/internal/cleaner"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
)

// Continuation is the offset at which a sealed partition continues after its WAL may have lost commits.
type Continuation struct {
	ID    string
	At    tiers.Offset
	Epoch tiers.LeaderEpoch // in which it was recorded; it can still rise until that epoch ends
	// Provisional means that no replica was known to be beyond At. It is neither a lower nor an upper bound.
	Provisional bool
}

// ContinuationRecord stores the continuations of a cluster's partitions.
type ContinuationRecord interface {
	// Continuations returns at least those from before the leader epoch of id, oldest first, but the provisional
	// ones last.
	Continuations(ctx context.Context, id Identity) ([]Continuation, error)
	// RecordContinuation stores where the leader of id is about to continue.
	RecordContinuation(ctx context.Context, id Identity, at tiers.Offset) error
}

// continuationState is the content of a replica's continuation checkpoint.
type continuationState struct {
	Applied []string `json:"applied,omitempty"`
	// Ahead means that the local log was beyond the WAL, which then ended at WALEnd. The replica ignores later
	// commits until compareWithWAL has seen them.
	Ahead  bool         `json:"ahead,omitempty"`
	WALEnd tiers.Offset `json:"wal_end,omitempty"`
	// Kept means that the WAL has continued after another replica's log, or may have (see DoubtLog). This one is not
	// compared with it yet.
	Kept bool `json:"kept,omitempty"`

	Compared int64 `json:"compared,omitempty"` // the last Rollbacks.Possible whose verdict is final
	Followed int64 `json:"followed,omitempty"` // the last Rollbacks.needingProof that noteFollowed has recorded
	Classic  int64 `json:"classic,omitempty"`  // the last Rollbacks.Possible that applyPrecaution has handled
	Returned int64 `json:"returned,omitempty"` // the last Rollbacks.Returned that has set Before
	Added    bool  `json:"added,omitempty"`    // see MarkAdded; the next opening replaces it with Before
	// Before is where a classic log ended when it became the leader's after a certain rollback. The other replicas count
	// as in sync without those records, so one of them can take over before it has copied them. It is also set for a
	// follower whose last records no other copy had, and for a log whose directory has returned (see Rollbacks).
	Before tiers.Offset `json:"before,omitempty"`
	// LedUnproven is where a classic log ended when it began to lead without the proof that a follower would have needed.
	LedUnproven tiers.Offset `json:"led_unproven,omitempty"`
	// Later means that a classic log has had a later epoch than its leader, and has not been compared since.
	Later bool `json:"later,omitempty"`
	// Unproven is the log end at which checkClassicEnd could not decide. Later batches are copies of the bucket's.
	Unproven tiers.Offset `json:"unproven,omitempty"`

	GaveUp tiers.SegmentID `json:"gave_up,omitzero"` // plan.LocalLog.GaveUp
}

// DoubtLog makes a history in a partition's directory, which must not be open, compare its object-first records with
// the bucket before it serves them. If they differ, it is set aside.
func DoubtLog(files fsys.FS, dir string, gen tiers.HistoryGen) error {
	var c continuationState
	if _, err := local.ReadContinuationCheckpoint(files, dir, gen, &c); err != nil || c.Kept {
		return err
	}
	c.Kept = true
	return local.WriteContinuationCheckpoint(files, dir, gen, c)
}

// MarkAdded makes a classic history in a partition's directory, which must not be open, keep a copy of the present
// records that it truncates. It is for a log that a recovery adds to the replicas, and would otherwise set aside.
func MarkAdded(files fsys.FS, dir string, gen tiers.HistoryGen) error {
	var c continuationState
	if corrupt, err := local.ReadContinuationCheckpoint(files, dir, gen, &c); err != nil || corrupt {
		return err // an opening treats a corrupt checkpoint with more caution than a new one
	}
	c.Added = true
	return local.WriteContinuationCheckpoint(files, dir, gen, c)
}

// MayBeBeyondWAL reports whether a history in a partition's directory, which must not be open, has records that the WAL
// has lost, or its record of that is unreadable.
func MayBeBeyondWAL(files fsys.FS, dir string, gen tiers.HistoryGen) bool {
	var c continuationState
	corrupt, err := local.ReadContinuationCheckpoint(files, dir, gen, &c)
	return c.Ahead || corrupt || err != nil
}

// continuations is what the rest of an opening needs of the record.
type continuations struct {
	last   tiers.Offset   // of the last one that is not provisional, or 0
	missed []Continuation // the provisional ones that noteIfAhead must still record as applied
}

// applyContinuations sets aside the local records whose offsets were assigned again.
func (s *state) applyContinuations(o opening) (out continuations, _ error) {
	corrupt, err := s.local.ContinuationCheckpoint(&s.continued)
	if err != nil {
		return out, err
	}
	if o.deps.Continuations == nil { // a single node has none, and only DoubtLog writes its checkpoint
		s.continued.Kept = s.continued.Kept || corrupt
		return out, s.compareObjectFirstPart(o)
	}
	all, err := o.deps.Continuations.Continuations(o.ctx, s.id)
	if err != nil {
		return out, tiers.E(tiers.Other, "", "", "read where the log continues: %w", err)
	}
	for _, c := range all {
		if !c.Provisional {
			out.last = c.At
		}
		switch {
		case slices.Contains(s.continued.Applied, c.ID):
		case c.Provisional && corrupt: // nothing shows that the log was absent
			s.continued.Applied, out.missed = append(s.continued.Applied, c.ID), append(out.missed, c)
		case c.Provisional:
			s.applyProvisional(c)
			out.missed = append(out.missed, c)
		case c.Epoch < s.id.Epoch:
			if err := s.setAsideFrom(c.At); err != nil {
				return out, err
			}
			if err := s.noteApplied(c); err != nil {
				return out, err
			}
		}
	}
	if err := s.compareObjectFirstPart(o); err != nil {
		return out, err
	}
	return out, s.compareWithWAL()
}

// applyProvisional treats a log that has missed c as if it had been found beyond the WAL at that time. A log that
// the WAL has passed is compared with it instead.
func (s *state) applyProvisional(c Continuation) {
	if end := s.wal.status.End; c.At < end && end < s.local.LogEnd() {
		s.continued.markAhead(c.At)
	}
}

// markAhead notes an end of the WAL that the log was beyond, and reports whether that is new. The lowest one counts,
// because another rollback can follow.
func (c *continuationState) markAhead(walEnd tiers.Offset) bool {
	if c.Ahead && c.WALEnd <= walEnd {
		return false
	}
	c.Ahead, c.WALEnd = true, walEnd
	return true
}

func (s *state) noteApplied(all ...Continuation) error {
	for _, c := range all {
		if !slices.Contains(s.continued.Applied, c.ID) {
			s.continued.Applied = append(s.continued.Applied, c.ID)
		}
	}
	return s.local.SetContinuationCheckpoint(s.continued)
}

// recordContinuation must precede the step in which a leader that accepts a loss continues the WAL.
func (s *state) recordContinuation(o opening, at tiers.Offset) (err error) {
	record := o.deps.Continuations
	if record == nil {
		return nil
	}
	var all []Continuation
	o.outside(func() {
		if err = record.RecordContinuation(o.ctx, s.id, at); err == nil {
			all, err = record.Continuations(o.ctx, s.id)
		}
	})
	if err != nil {
		return tiers.E(tiers.Other, "", "", "record where the log continues: %w", err)
	}
	recorded := func(c Continuation) bool { return c.Epoch == s.id.Epoch && !c.Provisional }
	if i := slices.IndexFunc(all, recorded); i >= 0 {
		return s.noteApplied(all[i])
	}
	return nil
}

// noteIfAhead records that a kept log is beyond the WAL, if it is. The same write applies the missed resumptions, which
// would otherwise be needed again after a crash.
func (s *state) noteIfAhead(o opening, keep bool) error {
	if s.continued.Ahead && s.local.LogEnd() <= s.continued.WALEnd { // as after a reseal
		if err := s.endAhead(false); err != nil {
			return err
		}
	}
	end := s.wal.status.End
	beyond := keep && o.deps.Continuations != nil && s.local.LogEnd() > max(end, s.wal.start)
	if beyond && s.continued.markAhead(end) {
		return s.noteApplied(o.continuations.missed...)
	}
	if len(o.continuations.missed) == 0 {
		return nil
	}
	if err := s.noteApplied(o.continuations.missed...); err != nil { // a log on a full disk must open
		s.log.Warn("failed to record that the local log has followed a rebuild", "err", err)
	}
	return nil
}

// compareWithWAL handles a log that was beyond the WAL, once that has moved. It keeps the records only if the WAL
// continues after them.
func (s *state) compareWithWAL() error {
	if !s.continued.Ahead {
		return nil
	}
	status := s.wal.log.Status()
	if status.End <= s.continued.WALEnd {
		return nil
	}
	reused := status.Start < s.local.LogEnd()
	if reused {
		s.reportIfEvicted()
		if err := s.setAsideFrom(s.continued.WALEnd); err != nil {
			return err
		}
	}
	return s.endAhead(!reused && !s.id.Leads())
}

// endAhead lets the log follow the WAL again. kept is as in continuationState.
func (s *state) endAhead(kept bool) error {
	next := s.continued
	next.Ahead, next.WALEnd, next.Kept = false, 0, next.Kept || kept
	if err := s.local.SetContinuationCheckpoint(next); err != nil {
		return err
	}
	s.continued = next
	if kept || s.comparer.pending() {
		s.comparer.restart()
	}
	s.refreshWAL()
	return nil
}

// watchWAL is compareWithWAL for a running replica.
func (s *state) watchWAL() {
	if !s.continued.Ahead || s.offline() != nil {
		return
	}
	if err := s.compareWithWAL(); err != nil {
		_ = s.diskFailed("set records aside", err) // the View has the error
	}
}

// reportIfEvicted precedes the reset of a log of another history, which leaves no copy to show it if it has no records.
func (s *state) reportIfEvicted() {
	if end := s.local.LogEnd(); s.local.LocalLogStart() == end {
		s.log.Error("creating an evicted log again, because the cluster has lost its records in a rollback and "+
			"assigns their offsets again", "end_offset", end)
	}
}

// setAsideFrom truncates the local log, and keeps copies of the affected segments.
func (s *state) setAsideFrom(at tiers.Offset) error { return s.setAsideWith(at, s.local.TruncateTo) }

func (s *state) setAsideWith(at tiers.Offset, truncate func(tiers.Offset) error) error {
	start, end := s.id.LogStart, s.local.LogEnd()
	if s.sealed() {
		start = s.wal.start
	}
	if end <= max(at, start) {
		return nil
	}
	if s.compactedAgainst(at) {
		at = 0
	}
	if s.local.LocalLogStart() < end {
		s.log.Error("setting aside local records, because the cluster has lost them in a rollback and assigns their "+
			"offsets again; the saved files may have their only copy", "from_offset", at, "end_offset", end)
	}
	if err := s.saveFrom(at); err != nil {
		return err
	}
	s.history, s.continued.Before = newHistory(s.newID()), min(s.continued.Before, at)
	s.incarnation++
	s.damage.SetLocal(at, noLimit, nil)
	if at < s.local.LocalLogStart() {
		return s.local.Restart(local.Start{LogStart: start, At: start})
	}
	if err := truncate(at); err != nil {
		return err
	}
	return s.noteUnproven(min(at, s.continued.Unproven))
}

// compactedAgainst reports whether compaction may have removed local records below an offset in favor of later ones.
// The bucket then lacks that rewrite. It lacks any segment during a switch, so only the cleaner's checkpoint can tell.
func (s *state) compactedAgainst(at tiers.Offset) bool {
	cleaned, _ := cleaner.DecodeCheckpoint(s.local.CleanerCheckpoint())
	if !s.compacted() || s.id.Seal.Switching() && cleaned.FirstDirty <= at {
		return false
	}
	return slices.ContainsFunc(s.local.Segments(), func(seg local.Segment) bool {
		piece, _ := s.index().Find(seg.Next-1, s.authority().Whole())
		return seg.Base < at && seg.SwappedCRC != 0 && !view.SameRecords(seg, piece.Segment)
	})
}

func (s *state) saveFrom(at tiers.Offset) error {
	switch {
	case s.local.LocalLogStart() == s.local.LogEnd():
		return nil
	case s.setAside == nil:
		return s.local.SaveFrom(at)
	}
	return s.setAside(func(dir string) error { return s.local.SaveIn(dir, at) })
}
