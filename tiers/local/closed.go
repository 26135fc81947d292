package local

import (
	"errors"
	"fmt"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// indexSlack is how many index intervals may follow the last entry before the index counts as
// truncated. A few missing entries only slow down lookups, and the interval may have been larger
// when the index was written.
const indexSlack = 16

// openClean opens the segments of a cleanly closed log. ok is false if the files do not match the
// recorded log end.
func (p *opening) openClean() (ok bool, err error) {
	last := len(p.found) - 1
	for i := range last {
		if err := p.openClosed(i); err != nil {
			return false, err
		}
	}
	if ok, err = p.openLast(p.found[last]); err != nil || !ok {
		return false, err
	}
	if err := p.repairLineage(len(p.found)); err != nil {
		return false, err
	}
	p.end = p.saved.clean
	p.prods, err = p.producersAt(p.found, p.end)
	return err == nil, err
}

// openLast opens the active segment from the indexes that were written at shutdown.
func (p *opening) openLast(s *segment) (ok bool, err error) {
	size := p.sizes[s.base]
	offsets, err := p.readSide(s, indexSuffix)
	if err != nil {
		return false, err
	}
	times, err := p.readSide(s, timeSuffix)
	if err != nil {
		return false, err
	}
	txns, err := p.readSide(s, txnSuffix)
	if err != nil {
		return false, err
	}
	var errs [3]error
	s.offsets, errs[0] = decodeOffsetIndex(offsets, size)
	s.times, errs[1] = decodeTimeIndex(times)
	if s.aborted, errs[2] = decodeTxnIndex(txns); errs[2] == nil {
		errs[2] = within(s.aborted, s.base, p.saved.clean)
	}
	if err := errors.Join(errs[:]...); err != nil {
		p.o.Log.Warn("an index of the active segment is corrupt; rebuilding it", "file", s.path(logSuffix), "err", err)
		s.offsets, s.times, s.aborted = nil, nil, nil
		return false, nil
	}
	s.size = size
	t, why, err := p.tail(s, lastOffset(s.offsets))
	if err == nil && (why != "" || t.next != p.saved.clean || t.newest > newestOf(s.times)) {
		s.offsets, s.times, s.aborted, s.size = nil, nil, nil, 0
		return false, nil
	}
	if err != nil {
		return false, err
	}
	s.next, s.indexedAt = t.next, t.from
	if n := len(s.times); n > 0 {
		s.newest, s.newestAt = s.times[n-1].ts, s.base+tiers.Offset(s.times[n-1].rel)
	}
	p.setFirst(s)
	return true, nil
}

func lastOffset(entries []offsetEntry) (e offsetEntry) {
	if n := len(entries); n > 0 {
		return entries[n-1]
	}
	return e
}

func newestOf(entries []timeEntry) int64 {
	if n := len(entries); n > 0 {
		return entries[n-1].ts
	}
	return -1
}

// tailOf summarizes the batches from the last index entry on.
type tailOf struct {
	from   int64 // where the entry points
	next   tiers.Offset
	newest int64
}

// tail scans from an offset index entry, or from the start if e is zero, to the end of the segment.
// why is not empty if the entry does not match its batch, too many batches follow it, or the
// segment ends with a partial batch.
func (p *opening) tail(s *segment, e offsetEntry) (t tailOf, why string, err error) {
	w := newWalker(s.log, s.size, p.upto(s), hopWindow)
	defer func() { p.rec.Bytes += w.bytes }()
	t = tailOf{from: int64(e.pos), next: s.base, newest: -1}
	most := indexSlack * max(p.o.Config.IndexInterval, 1)
	if e == (offsetEntry{}) { // no entry at all: the segment must be small, or the file was emptied
		most = p.o.Config.IndexInterval
	}
	for pos := t.from; pos < s.size; {
		h, err := w.header(pos, t.next)
		switch {
		case errors.As(err, new(damage)):
			return t, err.Error(), nil
		case err != nil:
			return t, "", err
		case pos == t.from && e != (offsetEntry{}) && h.Last() != s.base+tiers.Offset(e.rel):
			return t, fmt.Sprintf("the batch at byte %d ends at offset %d, but its offset index entry has offset %d", pos, h.Last(), s.base+tiers.Offset(e.rel)), nil
		case pos-t.from > most:
			return t, "entries are missing at the end of the offset index", nil
		}
		t.newest = max(t.newest, h.MaxTimestamp)
		pos, t.next = pos+h.Size(), h.Next()
	}
	return t, "", nil
}

// openClosed opens a segment below the recovery point without scanning it. It rebuilds index files
// that do not match the segment.
func (p *opening) openClosed(i int) error {
	s := p.found[i]
	s.size, s.closed, s.next = p.sizes[s.base], true, p.found[i+1].base
	why, err := p.checkIndexes(s)
	if err != nil {
		return err
	}
	if why != "" {
		p.o.Log.Warn("index does not match its segment; rebuilding it", "file", s.path(logSuffix), "reason", why)
		if err := p.rebuildIndexes(s); err != nil {
			return err
		}
		p.rec.RebuiltIndexes++
	}
	return p.openTxnIndex(i)
}

// checkIndexes checks the first and last entries of the index files, where crashes, truncation and
// zero filling show. why is empty if the indexes match the segment.
func (p *opening) checkIndexes(s *segment) (why string, err error) {
	if !p.names[fileName(s.base, indexSuffix)] || !p.names[fileName(s.base, timeSuffix)] {
		return "an index file is missing", nil
	}
	first, last, n, why, err := ends(s.index, offsetEntrySize)
	if err != nil || why != "" {
		return why, err
	}
	var e offsetEntry
	if n > 0 {
		e = readOffsetEntry(last)
		if f := readOffsetEntry(first); n > 1 && (e.rel <= f.rel || e.pos <= f.pos) || int64(e.pos) >= s.size {
			return "the offset index is not in ascending order", nil
		}
	}
	s.indexBytes = n * offsetEntrySize
	t, why, err := p.tail(s, e)
	if err != nil || why != "" {
		return why, err
	}
	p.batchEnds[s.base] = t.next
	first, last, n, why, err = ends(s.time, timeEntrySize)
	if err != nil || why != "" {
		return why, err
	}
	s.indexBytes = max(s.indexBytes, n*timeEntrySize)
	if n == 0 {
		return whyIf(t.newest >= 0, "the time index is empty although the segment has timestamps"), nil
	}
	newest := readTimeEntry(last)
	if n > 1 && newest.ts <= readTimeEntry(first).ts || newest.ts < t.newest {
		return "the last entry of the time index does not have the segment's largest timestamp", nil
	}
	s.newest, s.newestAt = newest.ts, s.base+tiers.Offset(newest.rel)
	return p.checkNewest(s)
}

func whyIf(cond bool, why string) string {
	if cond {
		return why
	}
	return ""
}

// checkNewest checks the batch that the last time index entry refers to.
func (p *opening) checkNewest(s *segment) (why string, err error) {
	w := newWalker(s.log, s.size, p.upto(s), hopWindow)
	h, _, ok, err := s.seek(w, s.newestAt)
	p.rec.Bytes += w.bytes
	if d, damaged := errors.AsType[damage](err); damaged {
		return d.Error(), nil
	}
	return whyIf(!ok || h.Last() != s.newestAt || h.MaxTimestamp != s.newest, "the last entry of the time index matches no batch"), err
}

// ends reads the first and the last entry of an index file.
func ends(f *file, size int64) (first, last []byte, n int64, why string, err error) {
	h, err := f.acquire()
	if err != nil {
		return nil, nil, 0, "", err
	}
	defer h.release()
	st, err := h.Stat()
	if err != nil || st.Size()%size != 0 {
		return nil, nil, 0, "an index file ends with a partial entry", err
	}
	if n = st.Size() / size; n == 0 {
		return nil, nil, 0, "", nil
	}
	first, last = make([]byte, size), make([]byte, size)
	if _, err = h.ReadAt(first, 0); err == nil {
		_, err = h.ReadAt(last, (n-1)*size)
	}
	return first, last, n, "", err
}

// rebuildIndexes rebuilds the indexes of a closed segment from its batch headers. The segment is
// below the recovery point, so corruption is reported and not truncated.
func (p *opening) rebuildIndexes(s *segment) error {
	fresh := p.segment(s.base)
	size := p.sizes[s.base]
	w := newWalker(s.log, size, s.next, hopWindow)
	_, err := fresh.refill(w, s.next, p.o.Config.IndexInterval)
	p.rec.Bytes += w.bytes
	p.batchEnds[s.base], p.badIndex[s.base] = fresh.next, true
	if d, damaged := errors.AsType[damage](err); damaged {
		delete(p.batchEnds, s.base)
		p.rec.Damage = append(p.rec.Damage, Damage{s.base, d.pos, Range{fresh.next, s.next}, d.why})
		p.o.Log.Error("acknowledged records are corrupt and cannot be read", "file", s.path(logSuffix), "err", err)
		err = nil
	}
	if err != nil {
		return err
	}
	fresh.addTime()
	s.index.close()
	s.time.close()
	if err := p.writeFile(s.path(indexSuffix), encodeOffsetIndex(fresh.offsets)); err != nil {
		return err
	}
	if err := p.writeFile(s.path(timeSuffix), encodeTimeIndex(fresh.times)); err != nil {
		return err
	}
	s.newest, s.newestAt = fresh.newest, fresh.newestAt
	s.indexBytes = max(int64(len(fresh.offsets))*offsetEntrySize, int64(len(fresh.times))*timeEntrySize)
	return p.o.FS.SyncDir(p.dir)
}

// openTxnIndex loads the aborted transactions of a closed segment.
func (p *opening) openTxnIndex(i int) error {
	s := p.found[i]
	b, err := p.readSide(s, txnSuffix)
	if err != nil {
		return err
	}
	if s.aborted, err = decodeTxnIndex(b); err == nil {
		err = within(s.aborted, s.base, s.next)
	}
	if err == nil {
		return nil
	}
	p.o.Log.Warn("transaction index is corrupt; rebuilding it", "file", s.path(logSuffix), "err", err)
	p.rec.RebuiltIndexes++
	if s.aborted, err = p.findAborted(p.found[:i+1], s.next); err != nil {
		return err
	}
	return p.replaceFile(s.path(txnSuffix), encodeTxnIndex(s.aborted)) // an empty index would be valid
}

// within checks that the markers of a transaction index are in its segment.
func within(txns []AbortedTxn, base, next tiers.Offset) error {
	if n := len(txns); n > 0 && (txns[0].Last < base || txns[n-1].Last >= next) {
		return fmt.Errorf("the transaction index lists abort markers at offsets %d to %d, outside the segment's offsets [%d,%d)", txns[0].Last, txns[n-1].Last, base, next)
	}
	return nil
}

// findAborted rebuilds the transaction index of the last segment in segs.
func (f logDir) findAborted(segs []*segment, next tiers.Offset) ([]AbortedTxn, error) {
	s := segs[len(segs)-1]
	prods, err := f.producersAt(segs[:len(segs)-1], s.base)
	if err != nil {
		return nil, err
	}
	d, now := batch.NewDecoder(0), f.now()
	var out []AbortedTxn
	err = s.eachBatch(s.base, next, func(w *walker, h batch.Header, pos int64) (bool, error) {
		var m marker
		if h.Control() {
			b, err := w.view(pos, h.Size())
			if err != nil {
				return false, err
			}
			if m, err = readMarker(d, b); err != nil {
				return false, damage{pos, err.Error()}
			}
		}
		if a, ok := prods.apply(h, m, now); ok {
			out = append(out, a)
		}
		return true, nil
	})
	if errors.As(err, new(damage)) {
		err = nil
	}
	return out, err
}

// eachHeader calls f for each batch header of a segment that recovery does not scan. It stops
// without an error at corrupt bytes.
func (p *opening) eachHeader(s *segment, f func(batch.Header)) error {
	err := s.eachBatch(s.base, s.next, func(_ *walker, h batch.Header, _ int64) (bool, error) {
		f(h)
		p.rec.Bytes += batch.HeaderSize
		return true, nil
	})
	if errors.As(err, new(damage)) {
		return nil
	}
	return err
}
