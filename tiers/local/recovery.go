package local

import (
	"errors"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// openSegments opens the segments. Unless the log was closed cleanly, it scans every batch of the
// segments from the recovery point on.
func (p *opening) openSegments() error {
	p.point = max(p.saved.point, 0)
	if p.saved.clean != tiers.NoOffset {
		ok, err := p.openClean()
		if err != nil || ok {
			return err
		}
		p.o.Log.Warn("log files are inconsistent despite a clean shutdown; running recovery", "expected_log_end", p.saved.clean)
	}
	from := max(0, sort.Search(len(p.found), func(i int) bool { return p.found[i].base > p.point })-1)
	for i := from; i < len(p.found); i++ {
		p.found[i] = p.segment(p.found[i].base) // discards the state that openClean loaded
	}
	for i := range from {
		if err := p.openClosed(i); err != nil {
			return err
		}
	}
	if err := p.repairLineage(from); err != nil {
		return err
	}
	checkpoint := slices.Clone(p.ends)
	p.ends = p.ends.TruncateEnd(p.found[from].base)
	prods, err := p.producersAt(p.found[:from], p.found[from].base)
	if err != nil {
		return err
	}
	p.prods = prods
	r := &rescan{opening: p, from: from, next: p.found[from].base, decoder: batch.NewDecoder(0), unsure: p.unverifiedTail()}
	r.checkpoint = checkpoint
	return r.run()
}

// rescan scans the segments from the recovery point on.
type rescan struct {
	*opening
	from    int
	next    tiers.Offset // after the last valid batch
	decoder *batch.Decoder
	lost    bool // the end of the last segment is corrupt below the recovery point
	unsure  unverifiedTail
	again   int64 // position in the last segment from which bytes must be rewritten

	checkpoint tiers.Lineage // as it was before the scan
}

func (r *rescan) run() error {
	for i := r.from; i < len(r.found); i++ {
		if err := r.border(i); err != nil {
			return err
		}
		cut, err := r.scan(i)
		if err != nil {
			return err
		}
		r.rec.Scanned++
		if cut >= 0 {
			if err := r.cutAt(i, cut); err != nil {
				return err
			}
			break
		}
	}
	r.end = r.next
	if err := r.makeDurable(); err != nil {
		return err
	}
	if r.lost {
		return r.rollAtRecoveryPoint()
	}
	return nil
}

// border handles the start of segment i: it records a gap before the segment and writes a missing
// producer snapshot.
func (r *rescan) border(i int) error {
	s := r.found[i]
	if i > r.from && s.base > r.next && !r.lost {
		r.rec.Holes = append(r.rec.Holes, Range{r.next, s.base})
		r.batchEnds[r.found[i-1].base] = r.next
		r.seeUnreadable(Range{r.next, s.base}, math.MaxInt32)
	}
	r.lost = false
	r.next = max(r.next, s.base)
	if i == r.from || r.snapshots[s.base] {
		return nil
	}
	return r.writeSnapshot(s.base, r.prods.snapshot())
}

// scan reads segment i and rebuilds its indexes. It returns the position at which to truncate, or
// -1.
func (r *rescan) scan(i int) (cut int64, err error) {
	s, size := r.found[i], r.sizes[r.found[i].base]
	w := newWalker(s.log, size, r.upto(s), int(min(scanWindow, max(size, batch.HeaderSize))))
	defer func() { r.rec.Bytes += w.bytes }()
	r.again = 0
	for pos := int64(0); pos < size; {
		if r.next <= r.point {
			r.again = pos
		}
		if r.next >= r.unsure.cut {
			return pos, nil
		}
		h, b, err := r.nextBatch(w, pos)
		if d, damaged := errors.AsType[damage](err); damaged {
			if truncate, err := r.mayTruncate(i, w, pos); err != nil {
				return -1, err
			} else if truncate {
				r.saveTail(w, pos)
				return pos, nil
			}
			if pos, err = r.keepDamage(s, w, d); err != nil {
				return -1, err
			}
			continue
		}
		if err != nil {
			return -1, err
		}
		r.take(s, h, b, pos)
		pos += h.Size()
	}
	s.size = size
	return -1, nil
}

// upto returns the exclusive bound of a segment's offsets: the base of the next segment, or the
// limit of its index.
func (p *opening) upto(s *segment) tiers.Offset {
	upto := s.base + maxRelative + 1
	for _, other := range p.found {
		if other.base > s.base {
			return min(upto, other.base)
		}
	}
	return upto
}

// keepDamage leaves corrupt bytes in place and returns the position of the next valid batch, or
// the segment's end.
func (r *rescan) keepDamage(s *segment, w *walker, d damage) (pos int64, err error) {
	h, at, ok, err := w.resync(d.pos, w.end, r.next, s.base+maxRelative)
	if err != nil {
		return 0, err
	}
	until, following := max(r.point, r.next), tiers.LeaderEpoch(math.MaxInt32)
	if s != r.found[len(r.found)-1] {
		until = w.upto
	}
	if ok {
		until, following = h.BaseOffset, h.LeaderEpoch
		r.next = h.BaseOffset
		s.addIndexed(h, at) // lets readers find the batches after the corruption
	} else {
		at, r.lost = w.end, true
	}
	dam := Damage{Segment: s.base, At: d.pos, Offsets: Range{s.next, until}, Why: d.why}
	r.rec.Damage = append(r.rec.Damage, dam)
	r.seeUnreadable(dam.Offsets, following)
	r.o.Log.Error("acknowledged records are corrupt and cannot be read", "file", s.path(logSuffix), "position", d.pos, "from_offset", dam.Offsets.From, "end_offset", until, "reason", d.why)
	return at, nil
}

// take applies a valid batch to the indexes, the lineage and the producer state.
func (r *rescan) take(s *segment, h batch.Header, b []byte, pos int64) {
	s.add(h, pos, r.o.Config.IndexInterval)
	r.see(h)
	r.next = h.Next()
	var m marker
	if h.Control() {
		var err error
		if m, err = readMarker(r.decoder, b); err != nil {
			r.o.Log.Warn("ignoring an unreadable control batch", "offset", h.BaseOffset, "err", err)
		}
	}
	if a, ok := r.prods.apply(h, m, r.o.Now()); ok {
		s.aborted = append(s.aborted, a)
	}
}

// see adds a batch's leader epoch to the lineage.
func (p *opening) see(h batch.Header) {
	if h.LeaderEpoch < 0 {
		return
	}
	if l, err := p.ends.Append(h.LeaderEpoch, h.BaseOffset, h.BaseOffset); err == nil {
		p.ends = l
	}
}

// seeUnreadable takes the leader epochs of unreadable offsets from the checkpoint, up to that of the following batch.
// Without them, the intact copies of those records would look like another history, and could not repair the log.
func (r *rescan) seeUnreadable(offsets Range, following tiers.LeaderEpoch) {
	for _, e := range r.checkpoint.Slice(offsets.From, offsets.To) {
		if e.Epoch <= following {
			r.see(batch.Header{LeaderEpoch: e.Epoch, BaseOffset: e.Start})
		}
	}
}

// cutAt truncates the log at byte pos of segment i. It first deletes the later segments, newest
// first, so that recovery after another crash finds the same end.
func (r *rescan) cutAt(i int, pos int64) error {
	r.rec.TruncatedAt = r.next
	for _, s := range slices.Backward(r.found[i+1:]) {
		r.rec.TruncatedBytes += r.sizes[s.base]
		r.rec.LostSegments++
		if err := r.discard(s); err != nil {
			return err
		}
	}
	s := r.found[i]
	r.rec.TruncatedBytes += r.sizes[s.base] - pos
	r.o.Log.Warn("truncating a torn or corrupt log tail", "file", s.path(logSuffix), "position", pos, "offset", r.next, "bytes", r.rec.TruncatedBytes, "lost_segments", r.rec.LostSegments)
	h, err := s.log.acquire()
	if err != nil {
		return err
	}
	defer h.release()
	if err := h.Truncate(pos); err != nil {
		return err
	}
	s.size = pos
	r.found = r.found[:i+1]
	return nil
}

// makeDurable syncs the scanned segments before they are served, and writes the indexes of all but
// the last.
func (r *rescan) makeDurable() error {
	for i := r.from; i < len(r.found); i++ {
		s := r.found[i]
		if r.unsure.on && i == len(r.found)-1 {
			// Only the last segment can have unsynced bytes (see Log.Roll).
			if err := s.rewrite(r.again, s.size); err != nil {
				return err
			}
		}
		if err := s.syncLog(); err != nil {
			return r.fail("sync", err)
		}
		if i == len(r.found)-1 {
			r.setFirst(s)
			continue
		}
		if err := r.closeScanned(s, r.found[i+1].base); err != nil {
			return err
		}
	}
	return r.o.FS.SyncDir(r.dir)
}

func (r *rescan) closeScanned(s *segment, next tiers.Offset) error {
	if err := r.writeSideFiles(s); err != nil {
		return err
	}
	s.toFiles()
	s.next = next
	return nil
}

func (s *segment) syncLog() error {
	h, err := s.log.acquire()
	if err != nil {
		return err
	}
	defer h.release()
	return h.Sync()
}

// setFirst estimates the time of the active segment's first append from its first record.
func (p *opening) setFirst(s *segment) {
	if s.size == 0 {
		return
	}
	s.first = s.modified
	h, err := newWalker(s.log, s.size, p.upto(s), batch.HeaderSize).header(0, s.base)
	if err == nil && h.FirstTimestamp >= 0 {
		s.first = time.UnixMilli(h.FirstTimestamp)
	}
}

// rollAtRecoveryPoint starts a new segment at the recovery point, after corrupt bytes, so that
// their offsets are not reused.
func (r *rescan) rollAtRecoveryPoint() error {
	if err := r.closeScanned(r.found[len(r.found)-1], max(r.point, r.next)); err != nil {
		return err
	}
	r.end = max(r.point, r.next)
	s, err := r.create(r.end)
	if err != nil {
		return err
	}
	r.found = append(r.found, s)
	return nil
}
