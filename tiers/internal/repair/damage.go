// Package repair finds and records the unreadable ranges of a partition, and restores them from
// another copy or from the intact batches of a corrupt segment.
//
// Gaps between segments are always reported. Corruption is reported once crash recovery, a read, an
// upload, verify, the daily sweep or the check before an eviction finds it, and stays reported
// across restarts.
//
//   - Consumers get an error there, unless the other tier has an intact copy, or an overlapping
//     remote segment does in a log that is not compacted. Other offsets remain readable, and appends
//     and later uploads continue.
//   - The intact batches of a corrupt local segment are still uploaded. Local retention then keeps
//     the file as BASE.log.damaged.
//   - Compaction stops at a gap in the remote segments, and at a corrupt local segment that is not
//     uploaded.
//   - A switch does not complete, and keeps its WAL objects, until the range is restored or its loss
//     is accepted.
//   - If the upload of a corrupt local segment fails and the WAL still has its records, the segment
//     is rewritten from there.
//
// # Repairs
//
//   - The records of a missing or corrupt object are uploaded again from the disks of any replicas,
//     whatever their segment boundaries, or from the remote segments that overlap it. Those of a WAL
//     object are uploaded as a segment, after which a rebuild no longer needs that object.
//   - A range without a segment, or a replica's removed oldest segment files, are copied from
//     another replica.
//   - If only the metadata object is missing or corrupt, the segment is rewritten from its records
//     object.
//   - A lost segment that ends with discarded records is replaced by one without them.
//   - A corrupt local segment is restored from the bucket or the WAL, on followers too.
//   - An object that is archived or inaccessible is not repaired, and the local copy is kept.
//
// After an accepted loss, empty batches replace the lost records, so consumers skip those offsets,
// they are not reused, and a later rebuild reports no gap. A loss at the start of the log raises the
// log start offset instead.
package repair

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Damage is a range of offsets that cannot be read from a tier that should have it.
type Damage struct {
	From, End tiers.Offset
	Tier      string // "local", "remote", "wal", or "none" if no tier has a segment for the range
	Reason    string

	segment tiers.SegmentID // of the remote tier
	at      tiers.Offset    // a successful remote read of this offset ends the report; NoOffset if only Verify can
	scanned bool            // found by a scan of the whole local segment
	lost    bool            // the scan found no valid batch for the range
}

// The values of Damage.Tier.
const (
	tierLocal  = "local"
	tierRemote = "remote"
	tierNone   = "none"
)

func (d Damage) overlaps(from, end tiers.Offset) bool { return d.From < end && from < d.End }

// Log holds the damage that recovery, reads, uploads, eviction and Verify have found. It is
// shared by the loop and readers. The loop stores it in the damage checkpoint.
type Log struct {
	log hclog.Logger
	any atomic.Bool // lets successful reads skip the lock

	unsaved atomic.Bool
	changed chan struct{} // wakes the loop; has capacity 1

	holeAdvice atomic.Pointer[map[local.Range]string] // from the last verification

	mu    sync.Mutex
	found []Damage
}

// NewLog returns an empty Log.
func NewLog(log hclog.Logger) *Log { return &Log{log: log, changed: make(chan struct{}, 1)} }

// Changed signals that Save has work to do.
func (l *Log) Changed() <-chan struct{} { return l.changed }

func (l *Log) markChanged() {
	l.unsaved.Store(true)
	select {
	case l.changed <- struct{}{}:
	default:
	}
}

// list returns the entries in offset order.
func (l *Log) list() []Damage { return l.remove(func(Damage) bool { return false }) }

// add records and logs d, unless it is known.
func (l *Log) add(d Damage) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.IndexFunc(l.found, func(k Damage) bool { return k.segment == d.segment && k.overlaps(d.From, d.End) })
	if i >= 0 && d.scanned {
		l.found[i] = d
	}
	if i >= 0 || d.From >= d.End {
		return
	}
	l.found = append(l.found, d)
	slices.SortStableFunc(l.found, func(a, b Damage) int { return cmp.Compare(a.From, b.From) })
	defer l.markChanged()
	l.any.Store(true)
	l.log.Error("a range of offsets is unreadable; run `strandline verify --deep` to check and repair it", "tier", d.Tier, "from_offset", d.From, "end_offset", d.End, "err", d.Reason)
}

// AddRemote reports a remote segment. A successful read of offset at ends the report.
func (l *Log) AddRemote(seg tiers.RemoteSegment, at tiers.Offset, err error) {
	l.add(Damage{From: seg.Base, End: seg.End, Tier: tierRemote, Reason: err.Error(), segment: seg.ID, at: at})
}

// Readable ends the report of a remote segment that failed at an offset.
func (l *Log) Readable(id tiers.SegmentID, at tiers.Offset) {
	l.remove(func(d Damage) bool { return d.segment == id && d.at == at })
}

// AddLocal reports a range of the local log that has not been scanned.
func (l *Log) AddLocal(r local.Range, reason string) { l.add(localDamage(r, reason)) }

// Lost returns, in order, the local ranges for which a scan found no valid batch.
func (l *Log) Lost() (out []local.Range) {
	for _, d := range l.list() {
		if d.lost {
			out = append(out, local.Range{From: d.From, To: d.End})
		}
	}
	return out
}

// Any reports whether the log has an entry.
func (l *Log) Any() bool { return l.any.Load() }

// Scanned reports whether a scan has found damage in [from, end) of the local log.
func (l *Log) Scanned(from, end tiers.Offset) bool {
	return slices.ContainsFunc(l.list(), func(d Damage) bool { return d.scanned && d.overlaps(from, end) })
}

func localDamage(r local.Range, reason string) Damage {
	return Damage{From: r.From, End: r.To, Tier: tierLocal, Reason: reason}
}

// remove drops the matching entries and returns the others.
func (l *Log) remove(match func(Damage) bool) []Damage {
	if !l.any.Load() {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	before := len(l.found)
	if l.found = slices.DeleteFunc(l.found, match); len(l.found) < before {
		defer l.markChanged()
	}
	l.any.Store(len(l.found) > 0)
	return slices.Clone(l.found)
}

// SetLocal replaces the entries of the local segment [from, end).
func (l *Log) SetLocal(from, end tiers.Offset, found []Damage) {
	l.remove(func(d Damage) bool {
		return d.Tier == tierLocal && d.overlaps(from, end) && !slices.ContainsFunc(found, func(f Damage) bool { return f.From == d.From && f.End == d.End })
	})
	for _, d := range found {
		l.add(d)
	}
}

// hasLocal reports whether a local segment is known to be damaged.
func (l *Log) hasLocal(from, end tiers.Offset) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.found, func(d Damage) bool { return d.Tier == tierLocal && d.overlaps(from, end) })
}

// Current returns the damage that applies to v, in offset order, and forgets the rest.
func (l *Log) Current(v *view.View) []Damage {
	if v.Err != nil {
		return nil
	}
	out := l.remove(func(d Damage) bool {
		if d.Tier == tierLocal {
			return d.End <= v.LocalLogStart || d.From >= v.LocalLogEnd
		}
		return !v.Serves(d.segment)
	})
	for _, h := range v.Holes() {
		reason := "no local or remote segment holds these offsets"
		if advice := l.holeAdvice.Load(); advice != nil && (*advice)[h] != "" {
			reason += ", but " + (*advice)[h]
		}
		out = append(out, Damage{From: h.From, End: h.To, Tier: tierNone, Reason: reason})
	}
	slices.SortStableFunc(out, func(a, b Damage) int { return cmp.Compare(a.From, b.From) })
	return out
}

// NoteRemoteRead records the result of reading a piece.
func (l *Log) NoteRemoteRead(latest view.Source, p remoteindex.Piece, err error) {
	if err == nil {
		l.Readable(p.Segment.ID, p.From)
		return
	}
	// Only the current leader knows whether a missing object was deleted on purpose.
	v := latest()
	deleted := errors.Is(err, remote.ErrNotFound) && (!v.Leads || v.Err != nil)
	if fault.InObject(err) && !deleted && v.Serves(p.Segment.ID) {
		l.AddRemote(p.Segment, p.From, err)
	}
}

// NoteLocalFailure scans a segment after its first failed read, to find the affected offsets. A missing data directory
// shows nothing about them, and can return before the node has taken its partitions offline.
func (l *Log) NoteLocalFailure(latest view.Source, v *view.View, from tiers.Offset) {
	r := localRecords(v.Files, from, v.LocalLineage)
	if l.hasLocal(r.offsets.From, r.offsets.To) || v.Files.DiskGone() {
		return
	}
	found, _, _ := r.inspect(context.Background()) // an error is part of the damage
	if now := latest(); now.Err == nil && now.Tokens == v.Tokens {
		l.SetLocal(r.offsets.From, r.offsets.To, found)
	}
}
