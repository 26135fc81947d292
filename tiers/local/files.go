package local

import (
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/internal/crcjoin"
)

// Files opens the closed segment with this base offset for upload. If it has a corrupt batch, the
// error is of kind CorruptMessage.
func (s *Snapshot) Files(base tiers.Offset) (*SegmentFiles, error) {
	f, err := s.unindexedFiles(base)
	if err != nil {
		return nil, err
	}
	if err := f.readIndexes(); err != nil {
		return nil, s.readFailed(s.segs[s.floor(base)], err)
	}
	return f, nil
}

// FilesToIndex is FilesOf for a caller that reads and validates every batch anyway. A whole segment
// is not read, so the caller must pass each batch to Index and then call FinishIndexes. Its reads
// yield to producers' syncs unless closed segments are piling up.
func (s *Snapshot) FilesToIndex(r Range) (*SegmentFiles, error) {
	i := s.floor(r.From)
	if r != (Range{s.segs[i].base, s.next(i)}) {
		return s.FilesOf(r)
	}
	f, err := s.unindexedFiles(r.From)
	if err == nil {
		f.Log = s.forUpload(i, f.Segment.Size)
	}
	return f, err
}

// TakeAppendedSums returns the CRC-32C of every 256 KiB of a segment from FilesToIndex, as computed
// when it was appended. It returns nil if they are unknown, if the segment has left the page cache,
// and after the first call, so that a retry examines the file itself.
func (f *SegmentFiles) TakeAppendedSums() []uint32 {
	r, ok := f.Log.(*uploadReader)
	if !ok {
		return nil
	}
	r.seg.mu.Lock()
	defer r.seg.mu.Unlock()
	appended := r.seg.appended
	r.seg.appended = crcjoin.Chunks{}
	if r.cold || appended.Size != r.size {
		return nil
	}
	return appended.Sums
}

func (s *Snapshot) unindexedFiles(base tiers.Offset) (*SegmentFiles, error) {
	i := s.floor(base)
	seg := s.segs[i]
	if seg.base != base || i+1 == len(s.segs) {
		return nil, tiers.E(tiers.OffsetOutOfRange, "open segment", s.place, "no closed segment begins at offset %d", base)
	}
	if err := seg.checkMissing(base, s.next(i)); err != nil {
		return nil, s.readFailed(seg, err)
	}
	f := &SegmentFiles{Segment: seg.facts(s.segs[i+1].base), Log: seg.log, interval: s.interval}
	f.fresh = &segment{base: base, next: base, newest: -1, newestAt: base}
	seg.mu.RLock()
	f.TxnIndex = encodeTxnIndex(seg.aborted)
	seg.mu.RUnlock()
	var err error
	if f.Producers, err = s.producersFile(i, f.Segment.Next); err == nil {
		f.Producers, err = s.withOutcomes(f.Producers, f.Segment.Next)
	}
	if err != nil {
		return nil, s.readFailed(seg, err)
	}
	return f, nil
}

// readIndexes rebuilds the indexes by reading every batch, so that the uploaded segment is valid
// and matches its indexes even if the local files were damaged.
func (f *SegmentFiles) readIndexes() error {
	size, fresh := f.Segment.Size, f.fresh
	w := newWalker(f.Log, size, f.Segment.Next, int(min(scanWindow, max(size, batch.HeaderSize))))
	for fresh.size < size {
		h, _, err := w.batch(fresh.size, fresh.next)
		if err != nil {
			return err
		}
		f.Index(h)
	}
	f.FinishIndexes()
	return nil
}

// Index adds the next batch to the indexes, unless they are finished.
func (f *SegmentFiles) Index(h batch.Header) {
	if f.fresh != nil {
		f.fresh.add(h, f.fresh.size, f.interval)
	}
}

// FinishIndexes sets OffsetIndex and TimeIndex, unless they are finished.
func (f *SegmentFiles) FinishIndexes() {
	if f.fresh != nil {
		f.fresh.addTime()
		f.OffsetIndex, f.TimeIndex = encodeOffsetIndex(f.fresh.offsets), encodeTimeIndex(f.fresh.times)
		f.fresh = nil
	}
}

// Producers returns the producer snapshot at o, which must be within the log or at its end.
func (s *Snapshot) Producers(o tiers.Offset) ([]byte, error) {
	p, err := s.producersAt(s.segs[:s.floor(o)+1], o)
	if err != nil {
		return nil, err
	}
	return s.withOutcomes(p.snapshot(), o)
}

// producersFile reads the producer snapshot at next, or rebuilds it from an older snapshot and the
// log.
func (s *Snapshot) producersFile(i int, next tiers.Offset) ([]byte, error) {
	b, err := fsys.ReadFile(s.fs, s.snapshotPath(next))
	if err == nil {
		_, err = decodeSnapshot(b)
	}
	if err == nil {
		return b, nil
	}
	s.out.Warn("rebuilding a producer snapshot from the log", "file", s.snapshotPath(next), "err", err)
	p, err := s.producersAt(s.segs[:i+1], next)
	if err != nil {
		return nil, err
	}
	return p.snapshot(), nil
}
