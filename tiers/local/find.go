package local

import (
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// FindTime returns the first record in [from, end) with timestamp >= ts. ok is false if there is
// none. It decompresses one batch; for a batch above batch.DefaultMaxDecompressed, it returns the
// first offset.
func (s *Snapshot) FindTime(ts int64, from, end tiers.Offset) (o tiers.Offset, at int64, ok bool, err error) {
	for i := s.floor(from); i < len(s.segs) && s.segs[i].base < end; i++ {
		seg := s.segs[i]
		if newest, _ := seg.newestTime(); newest >= ts {
			o, at, ok, err = seg.findTime(ts, from, end)
		}
		if err == nil && !ok {
			err = seg.checkMissing(from, end)
		}
		if err != nil || ok {
			return o, at, ok && o < end, s.readFailed(seg, err)
		}
	}
	return 0, 0, false, nil
}

func (s *segment) newestTime() (ts int64, at tiers.Offset) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.newest, s.newestAt
}

// findTime is FindTime within one segment. It may return a record at or above end, in which case no
// later segment has a match below end either.
func (s *segment) findTime(ts int64, from, end tiers.Offset) (o tiers.Offset, at int64, ok bool, err error) {
	start := s.skipOlder(max(from, s.base), ts)
	if e, found := s.floorTimeEntry(ts); found {
		start = max(start, s.base+tiers.Offset(e.rel))
	}
	seen := older{start, start, -1}
	err = s.eachBatch(start, end, func(w *walker, h batch.Header, pos int64) (bool, error) {
		if h.MaxTimestamp < ts {
			seen.to, seen.newest = h.Next(), max(seen.newest, h.MaxTimestamp)
			return true, nil
		}
		b, err := w.view(pos, h.Size())
		if err != nil {
			return false, err
		}
		o, at, ok, err = firstAt(b, h, ts, from)
		if !ok { // its matching records are all below from
			seen.to, seen.newest = h.Next(), ts-1
		}
		return !ok, err
	})
	if err == nil {
		s.cacheOlder(seen)
	}
	return o, at, ok, err
}

// older caches that no record in [from,to) has a timestamp above newest. The time index has no
// entries after the maximum timestamp. If that record was trimmed, every lookup would otherwise
// scan the rest of the segment.
type older struct {
	from, to tiers.Offset
	newest   int64
}

// skipOlder returns o, or the end of the cached range at o whose records are all older than ts.
func (s *segment) skipOlder(o tiers.Offset, ts int64) tiers.Offset {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if k := s.older; k.from <= o && o < k.to && k.newest < ts {
		return k.to
	}
	return o
}

// cacheOlder caches a scanned range if it is larger than the cached one or extends it.
func (s *segment) cacheOlder(seen older) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if k := s.older; k.from < k.to && k.to == seen.from && seen.from < seen.to {
		seen.from, seen.newest = k.from, max(k.newest, seen.newest)
	}
	if seen.to-seen.from > s.older.to-s.older.from {
		s.older = seen
	}
}

// firstAt finds the first record of a batch with timestamp >= ts and offset >=
// from.
func firstAt(b []byte, h batch.Header, ts int64, from tiers.Offset) (o tiers.Offset, at int64, ok bool, err error) {
	if !batch.VerifyCRC(b) {
		return 0, 0, false, damage{0, "CRC mismatch"}
	}
	err = batch.NewDecoder(0).Records(b, func(r batch.Record) bool {
		o, at, ok = r.Offset, r.Timestamp, r.Timestamp >= ts && r.Offset >= from
		return !ok
	})
	if tiers.KindOf(err) == tiers.MessageTooLarge {
		return max(h.BaseOffset, from), h.MaxTimestamp, true, nil
	}
	return o, at, ok, err
}

// floorTimeEntry returns the last time index entry that is not newer than ts. No record before that
// entry's batch is newer than ts.
func (s *segment) floorTimeEntry(ts int64) (e timeEntry, ok bool) {
	s.mu.RLock()
	closed, times := s.closed, s.times
	s.mu.RUnlock()
	if !closed {
		if i := floorTime(times, ts); i >= 0 {
			return times[i], true
		}
		return e, false
	}
	e, ok, err := s.floorTimeInFile(ts)
	if err != nil {
		s.invalidateIndex(err)
		return e, false
	}
	return e, ok
}

// eachBatch calls f for each batch that overlaps [from, end), until f returns false.
func (s *segment) eachBatch(from, end tiers.Offset, f func(w *walker, h batch.Header, pos int64) (bool, error)) error {
	size, next := s.extent()
	w := newWalker(s.log, size, next, hopWindow)
	h, pos, ok, err := s.seek(w, from)
	for err == nil && ok && h.BaseOffset < end {
		if ok, err = f(w, h, pos); err != nil || !ok {
			break
		}
		pos += h.Size()
		if ok = pos < size; ok {
			h, err = w.header(pos, h.Next())
		}
	}
	if s.wasCut(size) {
		return nil // bytes beyond the truncation are stale, which the reader detects by its tokens
	}
	return err
}

// MaxTimestamp returns the newest timestamp in [from,end) and the first offset
// that carries it.
func (s *Snapshot) MaxTimestamp(from, end tiers.Offset) (o tiers.Offset, at int64, ok bool, err error) {
	best := candidate{ts: -1}
	for i := s.floor(from); i < len(s.segs) && s.segs[i].base < end; i++ {
		seg := s.segs[i]
		if newest, _ := seg.newestTime(); newest <= best.ts {
			continue
		}
		if err := seg.newestBatch(&best, from, end, s.next(i) <= end); err != nil {
			return 0, 0, false, s.readFailed(seg, err)
		}
	}
	if best.ts < 0 {
		return 0, 0, false, nil
	}
	err = best.seg.eachBatch(best.base, best.base+1, func(w *walker, h batch.Header, pos int64) (bool, error) {
		b, err := w.view(pos, h.Size())
		if err == nil {
			o, at, err = newestRecord(b, h, from, end)
		}
		return false, err
	})
	return o, at, err == nil, s.readFailed(best.seg, err)
}

// candidate is the batch with the newest timestamp so far.
type candidate struct {
	seg  *segment
	base tiers.Offset
	ts   int64
}

// newestBatch updates best to the first batch in [from, end) with the largest timestamp, if that is
// newer. It uses the time index if the range includes the segment's newest batch.
func (s *segment) newestBatch(best *candidate, from, end tiers.Offset, toEnd bool) error {
	if _, at := s.newestTime(); toEnd && at >= from {
		found := false
		err := s.eachBatch(at, at+1, func(_ *walker, h batch.Header, _ int64) (bool, error) {
			if found = h.BaseOffset >= from && h.Count > 0; found && h.MaxTimestamp > best.ts {
				*best = candidate{s, h.BaseOffset, h.MaxTimestamp}
			}
			return false, nil
		})
		if found || err != nil {
			return err
		}
	}
	return s.eachBatch(from, end, func(w *walker, h batch.Header, pos int64) (bool, error) {
		ts := h.MaxTimestamp
		if ts > best.ts && (h.BaseOffset < from || h.Next() > end || h.Count == 0) { // only some of its records count
			b, err := w.view(pos, h.Size())
			if err == nil {
				_, ts, err = newestRecord(b, h, from, end)
			}
			if err != nil {
				return false, err
			}
		}
		if ts > best.ts {
			*best = candidate{s, h.BaseOffset, ts}
		}
		return true, nil
	})
}

// newestRecord returns the first record of a batch in [from, end) that has the largest timestamp.
// The timestamp is -1 if there is none.
func newestRecord(b []byte, h batch.Header, from, end tiers.Offset) (o tiers.Offset, at int64, err error) {
	if !batch.VerifyCRC(b) {
		return 0, 0, damage{0, "CRC mismatch"}
	}
	at = -1
	err = batch.NewDecoder(0).Records(b, func(r batch.Record) bool {
		if r.Offset >= from && r.Offset < end && r.Timestamp > at {
			o, at = r.Offset, r.Timestamp
		}
		return true
	})
	if tiers.KindOf(err) == tiers.MessageTooLarge {
		return max(h.BaseOffset, from), h.MaxTimestamp, nil
	}
	return o, at, err
}

// Aborted returns the aborted transactions that overlap [from, end), by first
// offset.
func (s *Snapshot) Aborted(from, end tiers.Offset) ([]AbortedTxn, error) {
	var out []AbortedTxn
	for i := s.floor(from); i < len(s.segs); i++ {
		seg := s.segs[i]
		seg.mu.RLock()
		aborted := seg.aborted
		seg.mu.RUnlock()
		for _, a := range aborted {
			if a.Last >= from && a.First < end {
				out = append(out, a)
			}
			// Every transaction that began below LastStable has ended, so no later entry overlaps the
			// range.
			if a.LastStable >= end {
				return sortAborted(out), nil
			}
		}
	}
	return sortAborted(out), nil
}

func sortAborted(txns []AbortedTxn) []AbortedTxn {
	slices.SortFunc(txns, func(a, b AbortedTxn) int { return int(min(max(a.First-b.First, -1), 1)) })
	return txns
}
