package local

import (
	"bufio"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"path"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// Cleaned is a segment that the log cleaner is writing. It consists of temporary files until
// Log.Swap installs it. One goroutine uses it at a time.
type Cleaned struct {
	logDir
	id       string
	end      tiers.Offset
	interval int64
	seg      *segment // only the indexes and the extent are set
	file     fsys.File
	buf      *bufio.Writer
}

// Closed returns the closed segment that starts at base. The reader is valid while s is held.
func (s *Snapshot) Closed(base tiers.Offset) (_ Segment, _ io.ReaderAt, ok bool) {
	i := s.floor(base)
	if s.segs[i].base != base || i+1 == len(s.segs) {
		return Segment{}, nil, false
	}
	return s.segs[i].facts(s.next(i)), s.segs[i].log, true
}

// NewCleaned starts a segment for the offsets [base, end). The id makes its file names unique. The
// result may outlive s, and the caller must Close it.
func (s *Snapshot) NewCleaned(base, end tiers.Offset, id tiers.SegmentID) (_ *Cleaned, err error) {
	c := &Cleaned{logDir: s.logDir, id: id.Hex(), end: end, interval: s.interval, seg: &segment{base: base, next: base, newest: -1, newestAt: base}}
	if c.file, err = s.fs.OpenFile(c.temp(logSuffix), openCreate, filePerm); err != nil {
		return nil, err
	}
	c.buf = bufio.NewWriterSize(c.file, 256<<10)
	return c, nil
}

func (c *Cleaned) temp(suffix string) string {
	return path.Join(c.dir, fileName(c.seg.base, suffix+"."+c.id+fsys.TempSuffix))
}

// Append adds one batch.
func (c *Cleaned) Append(b []byte) error {
	h, err := batch.Parse(b)
	if err != nil {
		return err
	}
	s := c.seg
	switch {
	case h.BaseOffset < s.next || h.Next() > c.end:
		return fmt.Errorf("a batch has offsets [%d,%d), outside the compacted segment's remaining offsets [%d,%d)", h.BaseOffset, h.Next(), s.next, c.end)
	case h.Last()-s.base > maxRelative:
		return fmt.Errorf("the compacted segment at offset %d cannot include offset %d: a segment spans at most 2^31 offsets", s.base, h.Last())
	case s.size > math.MaxInt32:
		return fmt.Errorf("the compacted segment at offset %d has reached the size limit of 2 GiB", s.base)
	}
	s.add(h, s.size, c.interval)
	s.swappedCRC = crc32.Update(s.swappedCRC, crc32.MakeTable(crc32.Castagnoli), b)
	_, err = c.buf.Write(b)
	return err
}

// Finish syncs the segment and its indexes. aborted lists the transactions whose abort markers it
// contains. The result has no producer snapshot and is valid until Close.
func (c *Cleaned) Finish(aborted []AbortedTxn) (*SegmentFiles, error) {
	s := c.seg
	s.addTime()
	s.aborted = aborted
	f := &SegmentFiles{Log: c.file, OffsetIndex: encodeOffsetIndex(s.offsets), TimeIndex: encodeTimeIndex(s.times), TxnIndex: encodeTxnIndex(aborted)}
	s.toFiles()
	f.Segment = s.facts(c.end)
	return f, errors.Join(c.buf.Flush(), c.file.Sync(),
		c.writeFile(c.temp(indexSuffix), f.OffsetIndex), c.writeFile(c.temp(timeSuffix), f.TimeIndex), c.writeFile(c.temp(txnSuffix), f.TxnIndex))
}

// Close removes the temporary files that were not installed.
func (c *Cleaned) Close() {
	err := c.file.Close()
	for _, suffix := range append(indexSuffixes(), logSuffix) {
		err = errors.Join(err, removeIfThere(c.fs, c.temp(suffix)))
	}
	if err != nil {
		c.out.Warn("failed to remove the temporary files of log compaction; the next startup retries", "err", err)
	}
}

// LastOffsets returns the last offset of each known producer's latest batch, by producer ID.
func (p *Producers) LastOffsets() map[int64]tiers.Offset {
	last := make(map[int64]tiers.Offset, len(p.byID))
	for id, one := range p.byID {
		if one.n > 0 {
			last[id] = one.batches[one.n-1].last
		}
	}
	return last
}

const cleanerFile = "cleaner-checkpoint"

// CleanerCheckpoint returns the bytes last stored by SetCleanerCheckpoint. It returns nil if they
// are unreadable or the log was truncated since.
func (l *Log) CleanerCheckpoint() []byte {
	b, _ := fsys.ReadFile(l.fs, path.Join(l.dir, cleanerFile)) // without it, the whole log is dirty
	return b
}

// SetCleanerCheckpoint stores the log cleaner's progress.
func (l *Log) SetCleanerCheckpoint(b []byte) error {
	return fsys.WriteFileAtomic(l.fs, path.Join(l.dir, cleanerFile), b, filePerm)
}

func (l *Log) resetCleanerCheckpoint() error {
	name := path.Join(l.dir, cleanerFile)
	if l.isGone(name) {
		return nil
	}
	return errors.Join(l.removeFile(name), l.fs.SyncDir(l.dir))
}

// SetErasureCheckpoint stores the state of the owner's excisions, which must be encodable as JSON.
// Unlike the cleaner checkpoint, it survives a truncation.
func (l *Log) SetErasureCheckpoint(state any) error { return l.writeState(excisionFile, state) }

// ErasureCheckpoint decodes the value last given to SetErasureCheckpoint, if any, into state.
func (l *Log) ErasureCheckpoint(state any) error {
	if err := l.readState(excisionFile, state); !isNotExist(err) {
		return err
	}
	return nil
}
