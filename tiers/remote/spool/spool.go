// Package spool is the size-limited, persistent disk tier of remote.Cache. It stores each chunk or
// metadata object in its own file.
//
// One goroutine writes and evicts. Readers read files and remove corrupt ones themselves. The mutex
// guards the file table and is never held during disk I/O.
//
// Invariants:
//
//   - The cache never holds the only copy. Writes may be dropped, and failed reads are misses.
//   - Files are published by rename and are not synced. Every read verifies the file's identity and
//     CRC-32C, and removes it on a mismatch.
//   - All files count toward the limit, in disk blocks, including writes in progress. Eviction is
//     least recently used first.
//   - Files are evicted while the disk has less than Options.Leave free.
//   - A disk failure disables the cache temporarily and never fails a fetch.
package spool

import (
	"container/list"
	"errors"
	"io/fs"
	"path"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/internal/pagecache"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Options configures Open.
type Options struct {
	Dir        string // a dedicated directory, created if necessary
	Bytes      int64  // size limit
	Leave      int64  // bytes to keep free, capped at a tenth of the disk
	Log        hclog.Logger
	Registerer prometheus.Registerer // optional
}

const (
	// waiting limits the bytes queued for writing. Further pieces are dropped.
	waiting = 16 << 20
	// pause is how long the spool is disabled after a disk error.
	pause = time.Minute
	// ioTimeout is how long a read waits for the disk, and Close for a write.
	ioTimeout = 2 * time.Second
	// block is the assumed allocation unit of the file system.
	block = 4096
	// hanging is the number of blocked reads at which the spool is disabled, since each occupies a
	// goroutine and a thread.
	hanging = 16
	// inPageCache is the number of new files that stay in the page cache while the disk writes them.
	inPageCache = 64
)

// Spool implements remote.PieceStore.
type Spool struct {
	fs  fsys.FS
	o   Options
	met metrics

	onDisk atomic.Bool // the files are those of the operating system, as far as a write has shown
	recent []string    // the newest files, oldest first; only the writer uses it

	mu        sync.Mutex
	closed    bool
	off       time.Time // the spool is disabled until this time
	hung      int       // abandoned reads that are still blocked
	files     map[remote.PieceID]*file
	order     *list.List // of *file, the least recently used first
	used      int64      // bytes of files, and of the one that is being written
	queue     []write
	queued    int64
	pending   *request      // pending GiveWay request, or nil
	loggedAt  time.Time     // when shrinking was last logged
	available int64         // free plus cached bytes at the last check; 0 before the first
	ahead     int64         // bytes reserved for other writers
	wake      chan struct{} // has capacity 1
	writing   chan struct{} // a lock that the writer holds from taking a piece until it is in the table
	stopped   chan struct{} // closed when the writer has ended
}

var _ remote.PieceStore = (*Spool)(nil)

type file struct {
	id    remote.PieceID
	size  int64 // in blocks
	place *list.Element
}

type write struct {
	id remote.PieceID
	b  []byte
}

// Open loads the existing cache files and starts the writer. It fails if the directory cannot be
// created or read.
func Open(fsystem fsys.FS, o Options) (*Spool, error) {
	if o.Log == nil {
		o.Log = hclog.NewNullLogger()
	}
	if o.Bytes <= 0 {
		return nil, tiers.E(tiers.InvalidConfig, "open disk cache", o.Dir, "size must be positive, got %d bytes", o.Bytes)
	}
	s := &Spool{
		fs: fsystem, o: o, files: map[remote.PieceID]*file{}, order: list.New(),
		wake: make(chan struct{}, 1), writing: make(chan struct{}, 1), stopped: make(chan struct{}),
	}
	if err := s.adopt(); err != nil {
		return nil, tiers.E(tiers.StorageFailed, "open disk cache", o.Dir, "the directory must be writable: %w", err)
	}
	s.met = newMetrics(o.Registerer, s)
	go s.writer()
	return s, nil
}

func (s *Spool) remove(name string) error {
	if err := s.fs.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func blocks(n int64) int64 { return (n + block - 1) / block * block }

// add inserts a file into the table. The caller holds mu, unless s is not shared yet.
func (s *Spool) add(id remote.PieceID, size int64) {
	f := &file{id: id, size: size}
	f.place = s.order.PushBack(f)
	s.files[id] = f
}

// unlink deletes a file that was removed from the table. If that fails, the file is tracked again,
// because it still occupies space.
func (s *Spool) unlink(f *file) error {
	err := s.remove(s.name(f.id))
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil || s.files[f.id] != nil {
		s.used -= f.size
	} else {
		s.add(f.id, f.size)
	}
	return err
}

// untrack removes a file from the table. Its bytes count as used until it is deleted. mu is held.
func (s *Spool) untrack(f *file) {
	s.order.Remove(f.place)
	delete(s.files, f.id)
}

// Has reports whether the piece is in the table.
func (s *Spool) Has(id remote.PieceID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.files[id] != nil && !s.closed && !s.isOff()
}

// isOff reports whether the spool is temporarily disabled. mu is held.
func (s *Spool) isOff() bool { return s.hung >= hanging || time.Now().Before(s.off) }

// Get reads a piece.
func (s *Spool) Get(id remote.PieceID) []byte {
	s.mu.Lock()
	f := s.files[id]
	usable := f != nil && !s.closed && !s.isOff()
	if usable {
		s.order.MoveToBack(f.place)
	}
	s.mu.Unlock()
	if !usable {
		return nil
	}
	raw, err := s.read(s.name(id))
	if errors.Is(err, fs.ErrNotExist) { // evicted concurrently, or deleted externally
		s.lost(id, f)
		return nil
	}
	if err != nil {
		s.fail("read", err)
		return nil
	}
	b, err := decode(id, raw)
	if err != nil {
		s.met.corrupt.Inc()
		s.o.Log.Warn("removing corrupt disk cache file", "file", s.name(id), "err", err)
		s.Drop(id)
		return nil
	}
	s.met.read.Add(float64(len(b)))
	return b
}

var errSlow = errors.New("disk I/O timed out")

// read reads a file with a timeout, so that the caller can fall back to the bucket.
func (s *Spool) read(name string) ([]byte, error) {
	type outcome struct {
		b   []byte
		err error
	}
	done := make(chan outcome, 1)
	go func() {
		b, err := fsys.ReadFile(s.fs, name)
		s.uncache(name)
		done <- outcome{b, err}
	}()
	timer := time.NewTimer(ioTimeout)
	defer timer.Stop()
	select {
	case o := <-done:
		return o.b, o.err
	case <-timer.C:
		s.hangs(1)
		go func() {
			<-done
			s.hangs(-1)
		}()
		return nil, errSlow
	}
}

func (s *Spool) hangs(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hung += n
}

// lost removes a missing file from the table, unless it was replaced meanwhile.
func (s *Spool) lost(id remote.PieceID, f *file) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.files[id] == f {
		s.untrack(f)
		s.used -= f.size
	}
}

// Drop removes a piece.
func (s *Spool) Drop(id remote.PieceID) {
	s.mu.Lock()
	f := s.files[id]
	if f == nil || s.closed {
		s.mu.Unlock()
		return
	}
	s.untrack(f)
	s.mu.Unlock()
	if err := s.unlink(f); err != nil {
		s.fail("remove", err)
	}
}

// Put queues the piece for writing, or drops it if the queue is full.
func (s *Spool) Put(id remote.PieceID, b []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := int64(len(b))
	switch {
	case s.closed || s.files[id] != nil || s.isOff() || fileSize(n) > s.o.Bytes:
		return
	case s.queued+n > waiting:
		s.met.skipped.Inc()
		return
	}
	s.queue = append(s.queue, write{id, b})
	s.queued += n
	s.wakeWriter()
}

// wakeWriter wakes the writer. mu is held, and s is not closed.
func (s *Spool) wakeWriter() {
	select {
	case s.wake <- struct{}{}:
	default: // a wake-up is already pending
	}
}

// writer writes queued pieces and handles GiveWay requests until Close.
func (s *Spool) writer() {
	defer close(s.stopped)
	for range s.wake {
		for {
			s.reclaim()
			s.writing <- struct{}{}
			w, ok := s.take()
			if ok {
				s.write(w)
			}
			<-s.writing
			if !ok {
				break
			}
		}
	}
}

func (s *Spool) take() (w write, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || len(s.queue) == 0 {
		s.queue, s.queued = nil, 0
		return w, false
	}
	w = s.queue[0]
	s.queue = s.queue[1:]
	s.queued -= int64(len(w.b))
	return w, true
}

// write evicts files as needed and writes one piece.
func (s *Spool) write(w write) {
	if !s.wanted(w.id) {
		return
	}
	size := fileSize(int64(len(w.b)))
	fits, err := s.evict(size)
	if err != nil {
		s.fail("remove", err)
		return
	}
	if !fits {
		s.met.skipped.Inc()
		return
	}
	err = s.writeFile(s.name(w.id), encode(w.id, w.b))
	if err != nil {
		s.fail("write", err)
	} else {
		s.met.written.Add(float64(len(w.b)))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil || s.files[w.id] != nil {
		s.used -= size
	} else {
		s.add(w.id, size)
	}
}

// wanted reports whether a queued piece should still be written.
func (s *Spool) wanted(id remote.PieceID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.closed && !s.isOff() && s.files[id] == nil
}

// writeFile writes a temporary file and renames it. After a failure the temporary file is deleted,
// at the latest during the next startup.
func (s *Spool) writeFile(name string, b []byte) error {
	temp := name + fsys.TempSuffix
	err := s.writeTemp(temp, b)
	if err == nil {
		err = s.fs.Rename(temp, name)
	}
	if err != nil {
		return errors.Join(err, s.remove(temp))
	}
	s.recent = append(s.recent, name)
	if len(s.recent) > inPageCache {
		s.uncache(s.recent[0])
		s.recent = s.recent[1:]
	}
	return nil
}

// uncache drops a file from the page cache, where it would displace the newest segments.
func (s *Spool) uncache(name string) {
	if !s.onDisk.Load() {
		return
	}
	if f, err := s.fs.OpenFile(name, fsys.ReadOnly, 0); err == nil { // it may have been evicted
		pagecache.Drop(f)
		_ = f.Close() // it was not even read
	}
}

func (s *Spool) writeTemp(temp string, b []byte) error {
	const flags = fsys.WriteOnly | fsys.Create | fsys.Truncate
	f, err := s.fs.OpenFile(temp, flags, 0o600)
	if errors.Is(err, fs.ErrNotExist) {
		if err = s.fs.MkdirAll(path.Dir(temp), 0o700); err == nil {
			f, err = s.fs.OpenFile(temp, flags, 0o600)
		}
	}
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	s.onDisk.Store(pagecache.StartWrite(f, 0, int64(len(b))))
	return errors.Join(err, f.Close())
}

// fail disables the cache temporarily.
func (s *Spool) fail(op string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isOff() {
		return
	}
	s.off = time.Now().Add(pause)
	s.met.failures.Inc()
	s.o.Log.Warn("disk cache temporarily disabled; check its disk or set cache.disk_bytes to 0",
		"op", op, "dir", s.o.Dir, "retry_in", pause, "err", err)
}

// Close waits briefly for the write in progress. The files remain for the next start.
func (s *Spool) Close() {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return
	}
	s.closed = true
	close(s.wake)
	s.mu.Unlock()
	timer := time.NewTimer(ioTimeout)
	defer timer.Stop()
	select {
	case <-s.stopped:
	case <-timer.C: // the disk is not responding
	}
}
