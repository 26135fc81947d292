package partition

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Damage is a range of offsets that cannot be read from a tier that should have it.
type Damage struct {
	From, End tiers.Offset
	Tier      string // "local", "remote", or "none" if no tier has a segment for the range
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

// damageLog holds the damage that recovery, reads, uploads, eviction and Verify have found. It is
// shared by the loop and readers. The loop stores it in the damage checkpoint.
type damageLog struct {
	log hclog.Logger
	any atomic.Bool // lets successful reads skip the lock

	unsaved atomic.Bool
	changed chan struct{} // wakes the loop; has capacity 1

	mu    sync.Mutex
	found []Damage
}

func (l *damageLog) markChanged() {
	l.unsaved.Store(true)
	select {
	case l.changed <- struct{}{}:
	default:
	}
}

// list returns the entries in offset order.
func (l *damageLog) list() []Damage { return l.remove(func(Damage) bool { return false }) }

// add records and logs d, unless it is known.
func (l *damageLog) add(d Damage) {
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

func (l *damageLog) addRemote(seg tiers.RemoteSegment, at tiers.Offset, err error) {
	l.add(Damage{From: seg.Base, End: seg.End, Tier: tierRemote, Reason: err.Error(), segment: seg.ID, at: at})
}

func localDamage(r local.Range, reason string) Damage {
	return Damage{From: r.From, End: r.To, Tier: tierLocal, Reason: reason}
}

// remove drops the matching entries and returns the others.
func (l *damageLog) remove(match func(Damage) bool) []Damage {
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

// setLocal replaces the entries of the local segment [from, end).
func (l *damageLog) setLocal(from, end tiers.Offset, found []Damage) {
	l.remove(func(d Damage) bool {
		return d.Tier == tierLocal && d.overlaps(from, end) && !slices.ContainsFunc(found, func(f Damage) bool { return f.From == d.From && f.End == d.End })
	})
	for _, d := range found {
		l.add(d)
	}
}

// hasLocal reports whether a local segment is known to be damaged.
func (l *damageLog) hasLocal(from, end tiers.Offset) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.found, func(d Damage) bool { return d.Tier == tierLocal && d.overlaps(from, end) })
}

// Damage returns the ranges that are known to be unreadable, in offset order. Consumers stop at
// such a range unless another tier has it. It does not wait for the loop.
func (o *Owner) Damage() []Damage {
	v := o.View()
	if v.Err != nil {
		return nil
	}
	out := o.damage.remove(func(d Damage) bool {
		if d.Tier == tierLocal {
			return d.End <= v.LocalLogStart || d.From >= v.LocalLogEnd
		}
		return !v.serves(d.segment)
	})
	for _, h := range o.holes(v) {
		out = append(out, Damage{From: h.From, End: h.To, Tier: tierNone, Reason: "no local or remote segment holds these offsets"})
	}
	slices.SortStableFunc(out, func(a, b Damage) int { return cmp.Compare(a.From, b.From) })
	return out
}

// serves reports whether reads can select the remote segment.
func (v *View) serves(id tiers.SegmentID) bool {
	row, ok := v.index.Get(id)
	return ok && v.servesRow(row)
}

func (v *View) servesRow(row tiers.RemoteSegment) bool {
	truth := v.authority.readable()
	from, end := remoteindex.SafeRange(row, truth)
	first, _ := v.index.Find(from, truth)
	last, _ := v.index.Find(end-1, truth)
	return first.Segment.ID == row.ID || last.Segment.ID == row.ID
}

// holes returns the offsets below the local log that neither a remote segment nor the WAL holds.
func (o *Owner) holes(v *View) []local.Range {
	if !o.id.Leads() || !v.indexComplete { // the index may lack segments
		return nil
	}
	limit := v.LocalLogStart
	if v.wal != nil {
		limit = min(limit, v.WAL.Start)
	}
	return v.notUploaded(v.RemoteEnd, limit)
}

// notUploaded returns the parts of [from, limit) that no remote segment holds.
func (v *View) notUploaded(from, limit tiers.Offset) (out []local.Range) {
	truth := v.authority.whole()
	for at := max(from, v.LogStart); at < limit; {
		p, where := v.index.Find(at, truth)
		if where != remoteindex.Covered {
			p.End = limit
			if next, ok := v.index.Next(at, truth); ok {
				p.End = min(limit, next.From)
			}
			out = append(out, local.Range{From: at, To: p.End})
		}
		at = p.End
	}
	return out
}

// objectFault reports whether err concerns an object, as opposed to an outage or a timeout.
func objectFault(err error) bool {
	for _, transient := range []error{remote.ErrUnavailable, remote.ErrThrottled, context.Canceled, context.DeadlineExceeded} {
		if errors.Is(err, transient) {
			return false
		}
	}
	return err != nil && tiers.KindOf(err) != tiers.Closed
}

// noteRemoteRead records the result of reading a piece.
func (o *Owner) noteRemoteRead(p remoteindex.Piece, err error) {
	if err == nil {
		o.damage.remove(func(d Damage) bool { return d.segment == p.Segment.ID && d.at == p.From })
	} else if objectFault(err) && o.View().serves(p.Segment.ID) {
		o.damage.addRemote(p.Segment, p.From, err)
	}
}

// noteLocalFailure scans a segment after its first failed read, to find the affected offsets.
func (o *Owner) noteLocalFailure(v *View, from tiers.Offset) {
	r := localRecords(v.files, from, v.localLineage)
	if o.damage.hasLocal(r.offsets.From, r.offsets.To) {
		return
	}
	found, _, _ := r.inspect(context.Background()) // an error is part of the damage
	if now := o.View(); now.Err == nil && now.tokens == v.tokens {
		o.damage.setLocal(r.offsets.From, r.offsets.To, found)
	}
}

// inspect scans a local segment and describes its corruption.
func (r segmentRecords) inspect(ctx context.Context) (out []Damage, found salvaged, err error) {
	switch found, err = r.salvage(ctx, nil); {
	case interrupted(err):
	case err != nil:
		out = append(out, localDamage(r.offsets, err.Error()))
	case len(found.lost) > 0:
		for _, lost := range found.lost {
			reason := fmt.Sprintf("the local segment at offset %d is corrupt", r.offsets.From)
			if r.truncated && lost.To == r.offsets.To {
				reason = "a local segment file was removed or truncated"
			}
			out = append(out, localDamage(lost, reason))
		}
	case found.changed:
		out = append(out, localDamage(r.offsets, "the segment has bytes outside of any batch, or a batch with a wrong leader epoch; no record is lost"))
	}
	for i := range out {
		out[i].scanned, out[i].lost = true, err == nil && len(found.lost) > 0
	}
	return out, found, err
}

// recordDamage updates the damage log with the copies that eviction has checked. Eviction reads the
// start of an object, so it ends only the reports of failures there.
func (r verifyCopiesDone) recordDamage(s *state) {
	for _, p := range r.pieces[:r.seen] {
		s.damage.remove(func(d Damage) bool { return d.segment == p.Segment.ID && d.at == p.Segment.Base })
	}
	if errors.Is(r.err, remote.ErrDenied) || r.localErr != nil { // otherwise it is an outage, or is uploaded again
		seg := r.pieces[r.seen].Segment
		s.damage.addRemote(seg, seg.Base, r.err)
	}
}
