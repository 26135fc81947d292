package partition

import (
	"slices"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/plan"
)

const (
	deleteBatch  = 200 // segments per job; each has two keys, and a request takes 1,000
	deleteSingly = 20  // segments per job that deletes them individually
	giveUpAfter  = 3   // failures after which an individual deletion job stops
)

// phase is the progress of a segment's deletion.
type phase uint8

const (
	unmarked phase = iota // next, the row moves to DeleteStarted
	marked                // next, the objects are deleted
	emptied               // next, the row is deleted
)

// obsoleteSegment is a remote segment pending deletion.
type obsoleteSegment struct {
	seg      tiers.RemoteSegment
	reason   string
	phase    phase
	since    time.Time // time of DeleteStarted; zero if before this owner opened
	at       time.Time // when the next step may be taken
	failures int       // consecutive failures of the current step
	err      error     // the last failure
	alone    bool      // failed in a batch, so it is retried individually
	noRow    bool      // only objects are left
	readable bool      // was readable when its deletion began, so reads may be in flight
	derived  bool      // derived from the rows; the deletion is canceled if they change
	expired  time.Time // when this node found that a policy expired it, or zero
}

// remoteDeleter deletes obsolete segments from the object store (R8, R11). Retention,
// DeleteRecords, disabling remote storage and failed uploads all use the same sequence:
//
//	obsolete -> Envelope.Grace, if a policy expired the segment (deletegrace.go)
//	         -> row DeleteStarted, hidden from the index and the View
//	         -> Retention.Delay, for reads in progress
//	         -> check the bucket claim, delete the objects -> row DeleteFinished
//
// The list is derived from the rows and the log start, so it survives a crash. Failures are
// retried indefinitely, and a key that cannot be deleted does not block the others.
type remoteDeleter struct {
	noActivity
	list       []*obsoleteSegment
	byID       map[tiers.SegmentID]*obsoleteSegment
	busy       bool
	marking    bool    // the job in flight moves rows to DeleteStarted
	fenced     bool    // another leader is responsible for the segments
	retry      backoff // of batched deletions
	alone      backoff // of deletions that are retried individually
	seen       obsoleteKey
	dirty      bool      // list has changed since wakeAt was set
	wakeAt     time.Time // when the next step is due; zero if there is none
	advances   []startAdvance
	gauge      int   // this partition's share of the pending deletions gauge
	graceGauge int64 // its share of the gauge of bytes in their grace period
}

func (*remoteDeleter) jobBudget() int { return 1 }

func (rd *remoteDeleter) configure(s *state, old Config) {
	if s.config.retentionDiffers(old) {
		rd.dirty = true // the grace period may have changed
	}
}

func (rd *remoteDeleter) stop(s *state, _ error) {
	if s.ended != nil {
		s.metrics.setPendingDeletions(&rd.gauge, 0)
		s.metrics.trash(&rd.graceGauge, 0)
	}
}

// obsoleteKey holds the inputs from which the list was last derived.
type obsoleteKey struct {
	index       *remoteindex.Index
	start       tiers.Offset
	copying     tiers.Offset
	truncations uint64
	verified    int // number of segments that remoteDisabler has verified
	known       bool
	held        bool // the topic is on legal hold
}

// startAdvance records why the log start moved to an offset.
type startAdvance struct {
	to     tiers.Offset
	reason string
}

// recordAdvance remembers the last few reasons.
func (rd *remoteDeleter) recordAdvance(to tiers.Offset, reason string) {
	rd.advances = append(rd.advances, startAdvance{to, reason})
	if len(rd.advances) > 8 {
		rd.advances = slices.Delete(rd.advances, 0, 1)
	}
}

// reasonOf returns why the log start passed a segment with the given end offset.
func (rd *remoteDeleter) reasonOf(end tiers.Offset) string {
	for _, x := range rd.advances {
		if end <= x.to {
			return x.reason
		}
	}
	return reasonBelow
}

// retryNow cancels the backoff of failed deletions.
func (rd *remoteDeleter) retryNow() {
	rd.retry, rd.alone, rd.dirty = backoff{}, backoff{}, true
	for _, d := range rd.list {
		if d.failures > 0 {
			d.at = time.Time{}
		}
	}
}

// pause returns the end of the shared backoff that applies to d.
func (rd *remoteDeleter) pause(d *obsoleteSegment) time.Time {
	if d.alone {
		return rd.alone.at
	}
	return rd.retry.at
}

// idle reports whether there is nothing to do now.
func (rd *remoteDeleter) idle(now time.Time) bool {
	return !rd.busy && (rd.fenced || rd.wakeAt.IsZero() || now.Before(rd.wakeAt))
}

// put adds a segment to the list, unless it is already listed.
func (rd *remoteDeleter) put(d obsoleteSegment) {
	if rd.byID[d.seg.ID] != nil {
		return
	}
	if rd.byID == nil {
		rd.byID = map[tiers.SegmentID]*obsoleteSegment{}
	}
	rd.byID[d.seg.ID] = &d
	rd.list, rd.dirty = append(rd.list, &d), true
}

func (rd *remoteDeleter) drop(gone func(*obsoleteSegment) bool) {
	rd.list = slices.DeleteFunc(rd.list, func(d *obsoleteSegment) bool {
		if gone(d) {
			delete(rd.byID, d.seg.ID)
			rd.dirty = true
		}
		return rd.byID[d.seg.ID] == nil
	})
}

// addLeftover schedules the remains of a failed upload for deletion.
func (rd *remoteDeleter) addLeftover(seg tiers.RemoteSegment) {
	rd.put(obsoleteSegment{seg: seg, reason: reasonLeftover})
}

// adoptMarked adopts a DeleteStarted row left by an earlier owner or by a request whose response
// was lost. A segment that the previous index served may still have readers.
func (rd *remoteDeleter) adoptMarked(s *state, row tiers.RemoteSegment, before *remoteindex.Index) {
	rd.put(obsoleteSegment{seg: row, reason: rd.reasonOf(row.End)})
	d := rd.byID[row.ID]
	if d.phase != unmarked {
		return
	}
	d.phase, d.failures, d.err, d.at, rd.dirty = marked, 0, nil, time.Time{}, true
	readable := d.readable
	if before != nil {
		old, ok := before.Get(row.ID)
		readable = readable || ok && old.State == tiers.CopyFinished
	}
	if readable {
		d.since, d.at = s.now(), s.now().Add(s.config.Retention.Delay)
	}
}

// findObsolete derives the segments to delete from the published View, in which readers can no
// longer find them.
func (rd *remoteDeleter) findObsolete(s *state) {
	v := s.view
	key := obsoleteKey{v.index, v.LogStart, s.uploader.currentBase(), s.local.Truncations(), 0, !s.indexIncomplete(), s.config.Retention.LegalHold}
	if s.disabler.active(s) && !s.disabler.waitsForFollowers(s) {
		key.verified = len(s.disabler.verified)
	}
	if key == rd.seen {
		return
	}
	rd.seen = key
	if s.sealed() {
		s.metrics.diverged(&s.wal.diverged, len(s.bucketTiers().Diverged()))
	}
	facts := plan.TotalFacts{Lineage: v.authority.lineage, Floor: v.authority.start, Copying: key.copying, Switched: v.authority.sealed}
	why, listed := map[tiers.SegmentID]string{}, len(rd.list)
	for row := range v.index.All() {
		switch {
		case facts.Gone(row):
			why[row.ID] = rd.reasonOf(row.End)
		case key.verified > 0 && s.disabler.verified[row.ID] && row.State == tiers.CopyFinished && (key.copying == tiers.NoOffset || row.Base < key.copying):
			why[row.ID] = reasonDisable
		default:
			continue
		}
		rd.put(obsoleteSegment{seg: row, reason: why[row.ID], derived: true, expired: rd.graceStart(s, why[row.ID])})
	}
	if key.verified > 0 && s.disabler.rewritten {
		// A new leader reads from the bucket up to the last rewrite, so deletion starts at the end.
		slices.Reverse(rd.list[listed:])
	}
	if key.known && s.id.Seal.Phase == seal.Phase2 && !key.held {
		for _, row := range s.bucketTiers().Discarded() {
			why[row.ID] = reasonDiscarded
			rd.put(obsoleteSegment{seg: row, reason: reasonDiscarded, derived: true})
		}
	}
	if key.known {
		for _, row := range v.index.Unreferenced() {
			if key.copying == tiers.NoOffset || row.Base < key.copying {
				why[row.ID] = reasonDuplicate
				rd.put(obsoleteSegment{seg: row, reason: reasonDuplicate, derived: true})
			}
		}
	}
	rd.drop(func(d *obsoleteSegment) bool { // cancel the deletion, unless its outcome must first be read from the rows
		return d.derived && d.phase == unmarked && why[d.seg.ID] == "" && (key.known || !d.readable)
	})
}

// nextDeadline returns when deletion should continue, or zero if no timer is needed.
func (rd *remoteDeleter) nextDeadline(*state) time.Time {
	if rd.busy || rd.fenced {
		return time.Time{}
	}
	return rd.wakeAt
}

// plan starts the next step for all ready segments. Deletions derived from the rows wait for a
// pending reload, which would otherwise race with marking them.
func (rd *remoteDeleter) plan(s *state) {
	if !s.bucket || rd.busy || rd.fenced {
		return
	}
	rd.findObsolete(s)
	if !rd.dirty && (rd.wakeAt.IsZero() || s.plannedAt.Before(rd.wakeAt)) {
		return
	}
	trash := rd.graceTotals(s, s.plannedAt)
	s.metrics.setPendingDeletions(&rd.gauge, len(rd.list)-trash.Segments)
	s.metrics.trash(&rd.graceGauge, trash.Bytes)
	rd.dirty = false
	j, wakeAt := rd.next(s.plannedAt, s.reloader.stale || s.reloader.busy, func(d *obsoleteSegment) time.Time { return rd.graceEnd(s, d) })
	rd.wakeAt = wakeAt
	if len(j.segs) == 0 {
		return
	}
	j.fence, j.name = s.fence(), s.id.Name
	rd.busy, rd.marking = true, j.phase == unmarked
	if rd.marking {
		rd.hideFromIndex(s, j.segs)
	}
	s.todo = append(s.todo, j)
}

// hideFromIndex hides segments from the index before their rows are marked. They then no longer
// count as uploaded, so their local copies are kept even if the settings change during the job.
func (rd *remoteDeleter) hideFromIndex(s *state, segs []tiers.RemoteSegment) {
	ids := make([]tiers.SegmentID, len(segs))
	for i, seg := range segs {
		ids[i] = seg.ID
		if row, ok := s.index.Get(seg.ID); ok && row.State == tiers.CopyFinished {
			rd.byID[seg.ID].readable = true
		}
	}
	s.index, _ = s.index.MoveAll(ids, tiers.DeleteStarted)
}

// next prefers nearly finished deletions. Those that failed in a batch come last, fewest failures
// first, so that undeletable keys cannot starve others. wakeAt is when to retry if none is ready.
func (rd *remoteDeleter) next(now time.Time, stale bool, grace func(*obsoleteSegment) time.Time) (j deleteJob, wakeAt time.Time) {
	best := -1
	rank := func(d *obsoleteSegment) int {
		n := int(emptied - d.phase)
		if d.alone {
			n = int(emptied-unmarked) + d.failures
		}
		return n
	}
	for _, d := range rd.list {
		if stale && d.derived && d.phase == unmarked {
			continue // reading the rows wakes the loop
		}
		at := d.at
		for _, other := range []time.Time{rd.pause(d), grace(d)} {
			if at.Before(other) {
				at = other
			}
		}
		switch n := rank(d); {
		case at.After(now):
			if wakeAt.IsZero() || at.Before(wakeAt) {
				wakeAt = at
			}
			continue
		case best < 0 || n < best:
			best, j = n, deleteJob{phase: d.phase, alone: d.alone}
		case n > best:
			continue
		}
		if len(j.segs) < j.limit() {
			j.segs = append(j.segs, d.seg)
		}
	}
	if best >= 0 {
		wakeAt = now
	}
	return j, wakeAt
}
