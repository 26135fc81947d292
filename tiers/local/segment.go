package local

import (
	"path"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/internal/crcjoin"
)

// segment is one .log file and its indexes. Only the owner of the log modifies it. Readers hold a
// reference and read only below its size, which is updated after each write.
//
// An active segment keeps its indexes in memory and writes them when it is closed; after a crash
// they are rebuilt. A closed segment reads them from its files. A truncation creates a new segment
// value for the file and limits the old one to the remaining bytes, so existing readers never see
// bytes written after the truncation.
type segment struct {
	base  tiers.Offset
	fs    fsys.FS
	dir   string
	log   *file
	index *file // of a closed segment
	time  *file // of a closed segment
	out   hclog.Logger

	windows *windows

	refs   atomic.Int32
	warned atomic.Bool // an invalid index was logged

	mu         sync.RWMutex
	size       int64
	next       tiers.Offset // after the last batch
	missing    Range        // offsets that were lost after the last batch
	closed     bool
	offsets    []offsetEntry // while active
	times      []timeEntry   // while active
	aborted    []AbortedTxn  // few, so they stay in memory
	indexedAt  int64         // position of the last batch with an index entry
	newest     int64         // timestamp, -1: none
	newestAt   tiers.Offset
	indexBytes int64  // of a closed segment
	older      older  // a range that lookups by time have already scanned
	swappedCRC uint32 // see Segment.SwappedCRC
	first      time.Time
	modified   time.Time
	appended   crcjoin.Chunks // checksums of the bytes that this process appended, if those are all
}

func newSegment(o *Options, dir string, base tiers.Offset) *segment {
	s := &segment{
		base: base, fs: o.FS, dir: dir, out: o.Log, windows: &o.Disk.windows, next: base, newest: -1, newestAt: base,
		log:   o.Disk.files.file(o.FS, path.Join(dir, fileName(base, logSuffix)), openWrite),
		index: o.Disk.files.file(o.FS, path.Join(dir, fileName(base, indexSuffix)), openRead),
		time:  o.Disk.files.file(o.FS, path.Join(dir, fileName(base, timeSuffix)), openRead),
	}
	return s
}

func (s *segment) path(suffix string) string { return path.Join(s.dir, fileName(s.base, suffix)) }

// add indexes the batch at pos, which must follow the last one. As in Kafka's recovery, a batch
// gets an index entry if it starts more than interval bytes after the last indexed batch,
// regardless of how the batches were grouped into writes.
func (s *segment) add(h batch.Header, pos, interval int64) {
	if h.MaxTimestamp > s.newest {
		s.newest, s.newestAt = h.MaxTimestamp, h.Last()
	}
	if pos-s.indexedAt > interval {
		s.addIndexed(h, pos)
	}
	s.size, s.next = pos+h.Size(), h.Next()
}

func (s *segment) addIndexed(h batch.Header, pos int64) {
	s.offsets = append(s.offsets, offsetEntry{uint32(h.Last() - s.base), uint32(pos)})
	s.indexedAt = pos
	s.addTime()
}

// addTime adds the largest timestamp to the time index if it has increased.
func (s *segment) addTime() {
	if n := len(s.times); s.newest >= 0 && (n == 0 || s.newest > s.times[n-1].ts) {
		s.times = append(s.times, timeEntry{s.newest, uint32(s.newestAt - s.base)})
	}
}

// facts returns the segment's metadata.
func (s *segment) facts(next tiers.Offset) Segment {
	s.mu.RLock()
	defer s.mu.RUnlock()
	f := Segment{
		Base: s.base, Next: next, Size: s.size, IndexSize: s.indexBytes, MaxTimestamp: s.newest,
		FirstAppend: s.first, Modified: s.modified, Active: !s.closed, HasAborted: len(s.aborted) > 0, SwappedCRC: s.swappedCRC,
	}
	if !s.closed {
		f.IndexSize = max(int64(len(s.offsets))*offsetEntrySize, int64(len(s.times))*timeEntrySize)
	}
	return f
}

func (s *segment) retain() { s.refs.Add(1) }

// release drops a reference. The last one closes the files and, if the segment was dropped, deletes
// them.
func (s *segment) release() {
	if s.refs.Add(-1) > 0 {
		return
	}
	for _, f := range []*file{s.log, s.index, s.time} {
		if err := f.unref(); err != nil {
			s.out.Warn("failed to delete an obsolete file; the next startup retries, at the latest", "err", err)
		}
	}
}

// cut makes bytes from size on unreadable.
func (s *segment) cut(size int64, next tiers.Offset) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.missing = Range{}
	if size < s.size {
		s.size, s.next, s.appended = size, next, crcjoin.Chunks{}
	}
}

func (s *segment) extent() (size int64, next tiers.Offset) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.size, s.next
}
