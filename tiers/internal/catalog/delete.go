package catalog

import (
	"slices"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/jobs"
)

// The reasons for deleting a segment, as used in metric labels.
const (
	ReasonAge       = "age"
	ReasonSize      = "size"
	ReasonCopied    = "copied"    // evicted from disk after its upload (local.retention.*)
	ReasonSpace     = "space"     // evicted from disk because space was low
	ReasonTrim      = "trim"      // DeleteRecords
	ReasonDisable   = "disable"   // remote storage was switched off
	ReasonLeftover  = "leftover"  // remains of a failed upload
	ReasonDuplicate = "duplicate" // another copy covers it
	ReasonCompacted = "compacted" // replaced by a rewritten segment
	ReasonGone      = "gone"      // its objects were missing
	ReasonBelow     = "below"     // the log start passed it under an earlier owner
	ReasonDiscarded = "discarded" // its records are not in the lineage that the seal recorded
	ReasonErased    = "erased"    // it serves no reader, and holds a record of an erase request
	ReasonPolicy    = "policy"
)

// Phase is the progress of a segment's deletion.
type Phase uint8

// The phases, in order.
const (
	Unmarked Phase = iota // next, the row moves to DeleteStarted
	Marked                // next, the objects are deleted
	Emptied               // next, the row is deleted
)

// Obsolete is a remote segment pending deletion. Only the catalog modifies it.
type Obsolete struct {
	Row      tiers.RemoteSegment
	Reason   string
	Phase    Phase
	Since    time.Time // time of DeleteStarted; zero if before this owner opened
	Failures int       // consecutive failures of the current step
	Err      error     // the last failure
	Expired  time.Time // when this node found that a policy may have expired it, or zero

	at       time.Time // when the next step may be taken
	alone    bool      // failed in a batch, so it is retried individually
	rejected bool      // the database refused to mark it, and a reload shows why
	noRow    bool      // only objects are left
	readable bool      // was readable when its deletion began, so reads may be in flight
	erased   bool      // its objects go even if the trash has them
	derived  bool      // derived from the rows; the deletion is canceled if they change
}

// BelowStart reports whether the log start has passed a segment whose objects still exist.
func (d *Obsolete) BelowStart() bool {
	return d.Phase != Emptied &&
		slices.Contains([]string{ReasonAge, ReasonSize, ReasonTrim, ReasonPolicy, ReasonBelow}, d.Reason)
}

// deletions is the list of segments pending deletion. It can be derived from the rows and the log
// start, so it survives a crash.
type deletions struct {
	list     []*Obsolete
	byID     map[tiers.SegmentID]*Obsolete
	dirty    bool          // a step may have become ready since the last call of NextStep
	retry    jobs.Backoff  // of batched deletions
	alone    jobs.Backoff  // of deletions that are retried individually
	delay    time.Duration // between marking a readable segment and deleting its objects
	advances []startAdvance
	spared   []tiers.SegmentID // see Spare
}

// startAdvance records why the log start moved to an offset.
type startAdvance struct {
	to     tiers.Offset
	reason string
}

// SetDelay sets how long reads in progress can still use a marked segment.
func (c *Catalog) SetDelay(d time.Duration) { c.delay, c.dirty = d, true }

// Deletions returns the segments pending deletion. The caller must not modify the slice.
func (c *Catalog) Deletions() []*Obsolete { return c.list }

// Deletion returns the pending deletion of a segment, or nil.
func (c *Catalog) Deletion(id tiers.SegmentID) *Obsolete { return c.byID[id] }

// DeletionsChanged reports whether NextStep may have a new result.
func (c *Catalog) DeletionsChanged() bool { return c.dirty }

// RecordAdvance remembers why the log start moved, for the last few moves.
func (c *Catalog) RecordAdvance(to tiers.Offset, reason string) {
	c.advances = append(c.advances, startAdvance{to, reason})
	if len(c.advances) > 8 {
		c.advances = slices.Delete(c.advances, 0, 1)
	}
}

// ReasonOf returns why the log start passed a segment with the given end offset.
func (c *Catalog) ReasonOf(end tiers.Offset) string {
	for _, x := range c.advances {
		if end <= x.to {
			return x.reason
		}
	}
	return ReasonBelow
}

// Condemn schedules the deletion of a segment that no reload may bring back, such as the remains of
// a failed upload. It hides the segment at once.
func (c *Catalog) Condemn(row tiers.RemoteSegment, reason string) {
	d := c.put(row, reason)
	d.derived = false
	c.hide(d)
}

// CondemnNow is Condemn that also ends the segment's grace period, and its time in the trash.
func (c *Catalog) CondemnNow(row tiers.RemoteSegment, reason string) {
	if d := c.byID[row.ID]; d == nil || d.Phase == Unmarked {
		c.Condemn(row, reason)
		c.byID[row.ID].Expired, c.dirty = time.Time{}, true
	}
	c.byID[row.ID].erased = true
}

// Spare postpones the deletion of an earlier owner's upload, until SpareOnly omits it or CondemnNow names it.
func (c *Catalog) Spare(id tiers.SegmentID) { c.spared = append(c.spared, id) }

// Spares reports whether a deletion is postponed.
func (c *Catalog) Spares() bool { return len(c.spared) > 0 }

// SpareOnly resumes the postponed deletions of all other segments.
func (c *Catalog) SpareOnly(rows []tiers.RemoteSegment) {
	c.spared = slices.DeleteFunc(c.spared, func(id tiers.SegmentID) bool {
		return !slices.ContainsFunc(rows, func(row tiers.RemoteSegment) bool { return row.ID == id })
	})
	c.dirty = true
}

// Doomed is a segment that the current rows and settings make obsolete.
type Doomed struct {
	Row    tiers.RemoteSegment
	Reason string
}

// SetDerived replaces the deletions that are derived from the rows. One that is no longer listed is
// canceled, unless its row is marked or a reload must first show whether it is.
func (c *Catalog) SetDerived(doomed []Doomed) {
	listed := make(map[tiers.SegmentID]bool, len(doomed))
	for _, x := range doomed {
		if listed[x.Row.ID] = true; c.byID[x.Row.ID] != nil {
			continue
		}
		d := c.put(x.Row, x.Reason)
		if d.derived = true; x.Reason == ReasonPolicy || x.Reason == ReasonBelow {
			d.Expired = c.o.Now()
		}
	}
	c.drop(func(d *Obsolete) bool {
		return d.derived && d.Phase == Unmarked && !listed[d.Row.ID] && (c.Complete() || !d.readable)
	})
}

// put returns the entry of a segment, after adding it to the list if necessary.
func (c *Catalog) put(row tiers.RemoteSegment, reason string) *Obsolete {
	d := c.byID[row.ID]
	if d == nil {
		d = &Obsolete{Row: row, Reason: reason}
		c.byID[row.ID], c.list, c.dirty = d, append(c.list, d), true
	}
	return d
}

func (c *Catalog) drop(gone func(*Obsolete) bool) {
	c.list = slices.DeleteFunc(c.list, func(d *Obsolete) bool {
		if gone(d) {
			delete(c.byID, d.Row.ID)
			c.dirty = true
		}
		return c.byID[d.Row.ID] == nil
	})
}

// hide makes segments unreadable before their rows are marked. They then no longer count as
// uploaded, so their local copies are kept even if the settings change meanwhile.
func (c *Catalog) hide(ds ...*Obsolete) {
	if len(ds) == 0 {
		return
	}
	wanted := make(map[tiers.SegmentID]*Obsolete, len(ds))
	for _, d := range ds {
		wanted[d.Row.ID] = d
	}
	var ids []tiers.SegmentID
	for row := range c.index.All() { // one scan, because each lookup by ID is a scan too
		if d := wanted[row.ID]; d != nil && row.State == tiers.CopyFinished {
			ids, d.readable = append(ids, row.ID), true
		}
	}
	c.move(ids, tiers.DeleteStarted)
}

// adoptMarked adopts a DeleteStarted row that no Step has reported. A segment that the previous
// index served may still have readers.
func (c *Catalog) adoptMarked(row tiers.RemoteSegment, reason string, before *remoteindex.Index) {
	d := c.put(row, reason)
	if d.Phase != Unmarked {
		return
	}
	if before != nil {
		old, ok := before.Get(row.ID)
		d.readable = d.readable || ok && old.State == tiers.CopyFinished
	}
	if c.advance(d); !d.readable {
		d.Since = time.Time{}
	}
}

// reconcileDeletions applies reloaded rows to the deletions that they do not show as marked.
func (c *Catalog) reconcileDeletions(rows []tiers.RemoteSegment) {
	var condemned []*Obsolete
	for _, d := range c.list {
		switch {
		case d.Phase != Unmarked:
		case d.rejected && !slices.ContainsFunc(rows, func(row tiers.RemoteSegment) bool { return row.ID == d.Row.ID }):
			d.noRow = true
			c.advance(d)
		case !d.derived:
			condemned = append(condemned, d)
		}
	}
	c.hide(condemned...)
}

// advance moves a segment to its next phase.
func (c *Catalog) advance(d *Obsolete) {
	d.Failures, d.Err, d.alone, d.at, c.dirty = 0, nil, false, time.Time{}, true
	if d.Phase++; d.Phase != Marked {
		return
	}
	if d.Since = c.o.Now(); d.readable {
		d.at = d.Since.Add(c.delay)
	}
}

// ReadyAt returns the earliest time for the next step of d.
func (c *Catalog) ReadyAt(d *Obsolete) time.Time {
	return latest(d.at, c.backoff(d.alone).At)
}

func (c *Catalog) backoff(alone bool) *jobs.Backoff {
	if alone {
		return &c.alone
	}
	return &c.retry
}

func latest(a, b time.Time) time.Time {
	if a.Before(b) {
		return b
	}
	return a
}
