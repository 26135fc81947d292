package local

import (
	"bytes"
	"errors"
	"io"
	"path"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// Salvage reads the size bytes of a segment that holds the given offsets and may be corrupt. In
// offset order, it calls valid for each intact batch, whose bytes last until the call returns, and
// lost for each run of corrupt bytes. The range is empty if those bytes cost no offsets.
func Salvage(r io.ReaderAt, size int64, offsets Range, valid func(batch.Header, []byte) error, lost func(Range) error) error {
	return salvage(r, size, offsets, func(h batch.Header, b []byte, _ int64) error { return valid(h, b) }, lost)
}

// SalvageAt is Salvage for a caller that needs only the position of each intact batch.
func SalvageAt(r io.ReaderAt, size int64, offsets Range, valid func(h batch.Header, pos int64)) error {
	return salvage(r, size, offsets, func(h batch.Header, _ []byte, pos int64) error {
		valid(h, pos)
		return nil
	}, func(Range) error { return nil })
}

func salvage(
	r io.ReaderAt, size int64, offsets Range, valid func(batch.Header, []byte, int64) error, lost func(Range) error,
) error {
	w := newWalker(r, size, offsets.To, int(min(scanWindow, size)))
	next := offsets.From
	for pos := int64(0); pos < size; {
		h, b, err := w.following(pos, next)
		if errors.As(err, new(damage)) {
			var found bool
			if h, pos, found, err = w.resync(pos, size, next, offsets.To); err != nil {
				return err
			}
			if !found {
				return lost(Range{next, offsets.To})
			}
			err = lost(Range{next, h.BaseOffset})
		} else if err == nil {
			err = valid(h, b, pos)
			pos, next = pos+h.Size(), h.Next()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Holding returns the segment, closed or active, that holds o. The reader is valid while s is held.
func (s *Snapshot) Holding(o tiers.Offset) (Segment, io.ReaderAt) {
	i := s.floor(o)
	seg := s.segs[i].facts(0)
	seg.Next = s.next(i) // read after the size, so that it covers a concurrent append
	return seg, s.segs[i].log
}

// IndexRecords builds the indexes of a segment from its records, and calls each for every batch.
// The result ends after the last batch and has no transaction index or producer snapshot. Invalid
// bytes are an error of kind CorruptMessage.
func IndexRecords(r io.ReaderAt, size int64, base tiers.Offset, each func(batch.Header)) (*SegmentFiles, error) {
	return indexRecords(r, size, base, func(h batch.Header, _ []byte) error { each(h); return nil })
}

// IndexRecords is like the function of that name, but also builds the transaction index and the
// producer snapshot. p must be the state at base, and becomes the state after the last batch.
func (p *Producers) IndexRecords(
	r io.ReaderAt, size int64, base tiers.Offset, each func(batch.Header),
) (*SegmentFiles, error) {
	var aborted []AbortedTxn
	d := batch.NewDecoder(0)
	f, err := indexRecords(r, size, base, func(h batch.Header, b []byte) (err error) {
		aborted, err = p.Replay(d, h, b, aborted)
		each(h)
		return err
	})
	if err == nil {
		f.TxnIndex, f.Producers = encodeTxnIndex(aborted), p.snapshot()
	}
	return f, err
}

// Replay applies the next batch of a log that is not on disk. It appends to aborted the transaction that b aborts.
func (p *Producers) Replay(
	d *batch.Decoder, h batch.Header, b []byte, aborted []AbortedTxn,
) (_ []AbortedTxn, err error) {
	var m marker
	if h.Control() {
		m, err = readMarker(d, b)
	}
	if a, ok := p.apply(h, m, time.Time{}); ok {
		aborted = append(aborted, a)
	}
	return aborted, err
}

func indexRecords(
	r io.ReaderAt, size int64, base tiers.Offset, each func(batch.Header, []byte) error,
) (*SegmentFiles, error) {
	const interval = 4096 // the default of index.interval.bytes
	s := &segment{base: base, next: base, newest: -1, newestAt: base}
	err := Salvage(r, size, Range{base, base + maxRelative + 1}, func(h batch.Header, b []byte) error {
		s.add(h, s.size, interval)
		return each(h, b)
	}, func(lost Range) error {
		return tiers.E(tiers.CorruptMessage, "index records", "", "the batch at offset %d is corrupt", lost.From)
	})
	if err != nil {
		return nil, err
	}
	s.addTime()
	return &SegmentFiles{Segment: s.facts(s.next), Log: r, OffsetIndex: encodeOffsetIndex(s.offsets), TimeIndex: encodeTimeIndex(s.times)}, nil
}

// FilesOf is like Files for the offsets r, which are either a closed segment or a run of intact
// batches within one.
func (s *Snapshot) FilesOf(r Range) (*SegmentFiles, error) {
	i := s.floor(r.From)
	seg := s.segs[i]
	if r == (Range{seg.base, s.next(i)}) {
		return s.Files(r.From)
	}
	size, next := seg.extent()
	w := newWalker(seg.log, size, next, hopWindow)
	h, from, _, err := seg.seek(w, r.From)
	end := from + h.Size()
	if h.Count == 0 && h.BaseOffset < r.From { // an empty batch for compacted offsets
		from = end
	}
	for err == nil && h.Next() < r.To {
		h, err = w.header(end, h.Next())
		end += h.Size()
	}
	if err != nil {
		return nil, s.readFailed(seg, err)
	}
	records := io.NewSectionReader(seg.log, from, end-from)
	if from == end { // r lies within that empty batch, and a segment needs one
		records = io.NewSectionReader(bytes.NewReader(batch.Gap(r.From, r.To, h.LeaderEpoch)), 0, batch.HeaderSize)
	}
	f, err := IndexRecords(records, records.Size(), r.From, func(batch.Header) {})
	if err != nil {
		return nil, err
	}
	seg.mu.RLock()
	f.TxnIndex = encodeTxnIndex(slices.DeleteFunc(slices.Clone(seg.aborted), func(a AbortedTxn) bool { return a.Last < r.From || a.Last >= r.To }))
	seg.mu.RUnlock()
	f.Producers, err = s.Producers(r.To)
	return f, err
}

const setAsideSuffix = tiers.DamagedSuffix

// IsSetAside reports whether SetAside has kept the file of a segment that starts at base.
func (l *Log) IsSetAside(base tiers.Offset) bool {
	_, err := l.fs.Stat(path.Join(l.dir, fileName(base, setAsideSuffix)))
	return err == nil
}

// SetAside drops the segments up to the one that holds o, if that one is closed and ends at or below
// end. Its records file is renamed to BASE.log.damaged, which the log never opens or deletes.
func (l *Log) SetAside(o, end tiers.Offset) error {
	i := l.current.floor(o)
	s := l.segs[i]
	if o < s.base || s == l.active() || l.nextOf(i) > end {
		return nil
	}
	if err := l.DropBefore(s.base); err != nil {
		return err
	}
	name := s.path(setAsideSuffix)
	if err := s.log.rename(name); err != nil {
		return l.fail("rename corrupt segment", err)
	}
	l.o.Log.Warn("kept the file of a corrupt segment whose intact batches are in the bucket; delete the file once its corrupt batches are restored or given up with `strandline topic reopen TOPIC --accept-loss`", "file", name)
	s.index.markObsolete()
	s.time.markObsolete()
	l.setSegments(slices.Clone(l.segs[1:]))
	return l.fs.SyncDir(l.dir)
}

// SaveFrom preserves the segments that TruncateDamaged(o) would change, under names that the log
// never opens or deletes.
func (l *Log) SaveFrom(o tiers.Offset) error { return l.save(l.truncatedBy(o), l.dir, l.savedName) }

// SaveIn is SaveFrom for a new directory on the same disk, which gets the layout of a partition's directory.
func (l *Log) SaveIn(dir string, o tiers.Offset) error { return l.saveIn(dir, l.truncatedBy(o)) }

// SaveRangesIn is SaveIn for the segments that overlap some ranges. The log can change them in any way afterwards.
func (l *Log) SaveRangesIn(dir string, ranges []Range) error {
	var which savedSegments
	for i, s := range l.segs {
		if slices.ContainsFunc(ranges, func(r Range) bool { return l.current.floor(r.From) <= i && s.base < r.To }) {
			which.copied = append(which.copied, s)
		}
	}
	return l.saveIn(dir, which)
}

// savedSegments selects what to save. Only a file that the log will not change in place can be linked.
type savedSegments struct{ copied, linked []*segment }

func (l *Log) truncatedBy(o tiers.Offset) savedSegments {
	rest := l.segs[l.current.floor(o):]
	return savedSegments{copied: rest[:1], linked: rest[1:]}
}

func (l *Log) saveIn(dir string, which savedSegments) error {
	if err := l.Sync(); err != nil {
		return err
	}
	return fillAside(l.fs, dir, path.Join(dir, path.Base(l.dir)), func(history string) error {
		name := func(base tiers.Offset) string { return path.Join(history, fileName(base, logSuffix)) }
		return l.save(which, history, name)
	})
}

func (l *Log) save(which savedSegments, dir string, nameOf func(base tiers.Offset) string) (err error) {
	for i, s := range slices.Concat(which.copied, which.linked) {
		name := nameOf(s.base)
		switch size, _ := s.extent(); {
		case size == 0:
			continue
		case i < len(which.copied):
			err = l.copyFile(name, io.NewSectionReader(s.log, 0, size))
		default:
			err = l.fs.Link(s.path(logSuffix), name)
		}
		if err != nil {
			return err
		}
		l.o.Log.Warn("saved a copy of a segment before truncating the log; delete the file once you do not need its records",
			"file", name)
	}
	return l.fs.SyncDir(dir)
}

// SaveSegment preserves the closed segment that holds o like SaveFrom, before Swap replaces it.
func (l *Log) SaveSegment(o tiers.Offset) error {
	s := l.segs[l.current.floor(o)]
	name := l.savedName(s.base)
	if err := l.fs.Link(s.path(logSuffix), name); err != nil {
		return err
	}
	l.o.Log.Warn("saved a copy of a segment before replacing it", "file", name)
	return l.fs.SyncDir(l.dir)
}

// TruncateDamaged is like TruncateTo, but does not read the batch at o, and starts a new segment
// there. o must be the base of a segment or the end of a valid batch.
func (l *Log) TruncateDamaged(o tiers.Offset) error {
	if err := l.usable("truncate"); err != nil || o < l.segs[0].base || o >= l.end {
		return err
	}
	if err := l.lower(o, min(o, l.LogStart()), func() error { return l.cutTo(o) }); err != nil {
		return err
	}
	return l.Roll()
}
