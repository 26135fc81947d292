package local

import (
	"cmp"
	"maps"
	"path"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// The commit journal lets concurrent small appends to different partitions share one fdatasync. An
// append is written to its segment as usual, and a copy is synced in the journal. A periodic
// flush syncs the segments and deletes the copies. After a crash, OpenDisk writes
// the copies back before any log is opened, so recovery sees segments as if they had been synced.
//
// Invariant: a segment's journaled bytes never change while their copy exists. Whatever truncates,
// replaces or recovers a log's segments calls Log.leaveJournal first.

// Beyond these limits, a log syncs its own segment.
const (
	maxJournalEntry    = 128 << 10 // for larger appends, writing twice costs more than it saves
	maxJournalBytes    = 128 << 20 // per file; a flush is requested at half of it
	maxJournalSegments = 3000      // per file, each of which stays open
)

// journalPadding is the length of the zeros that precede small writes. Overwriting them changes no
// file metadata, which spares each sync a second disk write.
const journalPadding = 256 << 10

// maxGentleFlush is how long a flush may sync one segment at a time; see syncSegments.
const maxGentleFlush = 2 * time.Second

type journal struct {
	maxSegments int // per file

	committing atomic.Int32 // calls of Log.Commit in progress
	blocked    atomic.Int32 // logs that wait for a flush, and a Close that does
	due        chan struct{}
	flushing   turn
	closeErr   error // of the last flush; guarded by flushing
	writing    turn  // its holder may write to a file and owns the file's handle and sizes

	entries, groups Buffers // separate, because their sizes differ

	mu     sync.Mutex
	files  []*journalFile // oldest first; only the last may be unsealed
	next   int64          // number of the next file
	closed bool
}

type journalFile struct {
	name            string
	handle          fsys.File
	written, padded int64
	err             error // of a write, after which no entry could be read

	// Guarded by journal.mu.
	sealed   bool
	bytes    int64              // of the accepted entries
	segments map[string]*handle // by path in the data directory
	group    *commitGroup       // accepts entries; nil if there is none
	groups   sync.WaitGroup
}

// commitGroup is the entries of one write.
type commitGroup struct {
	entries *[]byte
	done    chan struct{}
	err     error
}

// Commit makes every record below LogEnd durable, as Sync does. It may share the disk write with other
// logs that commit at the same time. The owner may run it on another goroutine, and meanwhile call
// SetHighWatermark and the methods that only describe the log, except Broken.
func (l *Log) Commit() error {
	j := &l.o.Disk.journal
	concurrent := j.committing.Add(1) > 1
	defer j.committing.Add(-1)
	if l.dirty == nil || l.usable("sync") != nil {
		return l.Sync()
	}
	defer l.precedence.endSync(l.precedence.beginSync())
	if !l.commitToJournal(concurrent) {
		return l.Sync()
	}
	l.markDurable()
	return nil
}

// commitToJournal reports whether it made the unsynced bytes durable.
func (l *Log) commitToJournal(concurrent bool) bool {
	d := l.o.Disk
	size, _ := l.active().extent()
	name, inside := d.relative(l.active().log.path())
	if size-l.dirtyFrom > maxJournalEntry || !inside || d.freeSpace.spare.Load() < 2*maxJournalBytes || !concurrent && !d.journal.inUse() {
		return false
	}
	entry := d.journal.entries.Get()
	defer d.journal.entries.Put(entry)
	var err error
	if *entry, err = encodeEntry((*entry)[:0], name, l.dirty, l.dirtyFrom, size); err != nil {
		return false
	}
	f, g, first := d.enqueue(name, l.dirty, *entry)
	if g == nil {
		return false
	}
	if first {
		d.writeGroup(f, g)
	}
	<-g.done
	return g.err == nil
}

// relative returns a path relative to the data directory.
func (d *Disk) relative(name string) (rel string, inside bool) {
	if dir := path.Clean(d.dir); dir != "." {
		return strings.CutPrefix(name, dir+"/")
	}
	return name, !path.IsAbs(name) && !strings.HasPrefix(name, "..")
}

func (j *journal) inUse() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return len(j.files) > 0
}

// enqueue adds an entry to the next write, which the group's first caller must perform. The group
// is nil if the journal is full.
func (d *Disk) enqueue(name string, segment *handle, entry []byte) (f *journalFile, g *commitGroup, first bool) {
	j := &d.journal
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.closed {
		return nil, nil, false
	}
	if len(j.files) == 0 || len(j.files) == 1 && j.files[0].sealed {
		j.files = append(j.files, &journalFile{name: d.journalPath(j.next), segments: map[string]*handle{}})
		j.next++
	}
	f = j.files[len(j.files)-1]
	if f.sealed || f.bytes > maxJournalBytes || f.segments[name] == nil && len(f.segments) >= j.maxSegments {
		return nil, nil, false
	}
	if f.segments[name] == nil {
		f.segments[name] = segment.retain()
	}
	if f.bytes += int64(len(entry)); f.bytes > maxJournalBytes/2 {
		select {
		case j.due <- struct{}{}:
		default:
		}
	}
	if first = f.group == nil; first {
		f.group = &commitGroup{entries: j.groups.Get(), done: make(chan struct{})}
		*f.group.entries = (*f.group.entries)[:0]
		f.groups.Add(1)
	}
	if b := f.group.entries; cap(*b)-len(*b) < len(entry) {
		*b = slices.Grow(*b, 2*len(*b)+journalPadding) // append would grow it in many small steps
	}
	*f.group.entries = append(*f.group.entries, entry...)
	return f, f.group, first
}

// writeGroup waits for the previous write, during which the group grows, and then writes it.
func (d *Disk) writeGroup(f *journalFile, g *commitGroup) {
	j := &d.journal
	j.writing.Lock()
	defer j.writing.Unlock()
	runtime.Gosched() // lets the other partitions of the same request join
	j.mu.Lock()
	f.group = nil
	j.mu.Unlock()
	if f.err == nil {
		if f.err = d.appendJournal(f, *g.entries); f.err != nil {
			d.out.Warn("write to the commit journal, which lets partitions share one fsync, failed; each partition fsyncs its own segment until the journal is next flushed", "file", f.name, "err", f.err)
		}
	}
	j.groups.Put(g.entries)
	g.err = f.err
	close(g.done)
	f.groups.Done()
}

func (d *Disk) appendJournal(f *journalFile, entries []byte) (err error) {
	if f.handle == nil {
		if lost, _ := d.lock.Lost(); lost {
			return ErrGone
		}
		handle, err := d.fs.OpenFile(f.name, openCreate, filePerm)
		if err != nil {
			return err
		}
		f.handle = handle
		if err := d.fs.SyncDir(d.dir); err != nil {
			return err
		}
	}
	at := f.written
	if f.written += int64(len(entries)); f.written > f.padded && len(entries) < journalPadding/8 {
		entries, f.padded = append(entries, make([]byte, journalPadding)...), f.written+journalPadding
	}
	if _, err := f.handle.WriteAt(entries, at); err != nil {
		return err
	}
	return f.handle.SyncData()
}

// FlushJournal syncs the segments whose appends are in the commit journal, and empties it. Call it
// every few seconds and on JournalDue. While the journal is full, each log syncs its own segment.
func (d *Disk) FlushJournal() error { return d.flushJournal("") }

// JournalDue signals that the commit journal is half full.
func (d *Disk) JournalDue() <-chan struct{} { return d.journal.due }

// leaveJournal returns once the journal has no copy of any of the log's bytes.
func (l *Log) leaveJournal() error {
	dir, _ := l.o.Disk.relative(path.Dir(l.dir))
	return l.o.Disk.flushJournal(dir + "/")
}

// holds reports whether the journal has entries for a path with the given prefix.
func (j *journal) holds(prefix string) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, f := range j.files {
		for name := range f.segments {
			if strings.HasPrefix(name, prefix) {
				return true
			}
		}
	}
	return false
}

// flushJournal syncs the journaled segments and deletes the journal's files, if it has entries for a
// path with the given prefix. Commits continue in a new file meanwhile.
func (d *Disk) flushJournal(prefix string) error {
	j := &d.journal
	if !j.holds(prefix) {
		return nil
	}
	if prefix != "" {
		j.blocked.Add(1)
		defer j.blocked.Add(-1)
	}
	j.flushing.Lock()
	defer j.flushing.Unlock()
	if j.closeErr != nil || !j.holds(prefix) {
		return j.closeErr
	}
	j.mu.Lock()
	files := slices.Clone(j.files)
	files[len(files)-1].sealed = true
	j.mu.Unlock()
	for _, f := range files {
		if err := d.flushFile(f); err != nil {
			return tiers.E(tiers.StorageFailed, "flush commit journal", f.name, "%w", err)
		}
		j.mu.Lock()
		j.files = j.files[1:]
		j.mu.Unlock()
		f.close()
	}
	return nil
}

func (d *Disk) flushFile(f *journalFile) error {
	f.groups.Wait()
	if lost, _ := d.lock.Lost(); lost { // the paths no longer name this disk's files
		return ErrGone
	}
	if err := d.journal.syncSegments(f); err != nil {
		d.out.Warn("segment fsync failed; rewriting the segment's records from their copies in the commit journal", "file", f.name, "err", err)
		// After a failed sync, only writing the bytes again can make them durable.
		if err := d.replayJournal(f.name); err != nil {
			return err
		}
	}
	return cmp.Or(removeIfThere(d.fs, f.name), d.fs.SyncDir(d.dir))
}

// syncSegments syncs one segment at a time, because the commits that continue meanwhile would queue
// behind a burst of syncs. It syncs the rest concurrently once the flush blocks a log or takes long,
// or the next file is half full.
func (j *journal) syncSegments(f *journalFile) (first error) {
	left, began := maps.Clone(f.segments), time.Now()
	for name, h := range left {
		if j.blocked.Load() > 0 || len(j.due) > 0 || time.Since(began) > maxGentleFlush {
			break
		}
		err := h.SyncData()
		first = cmp.Or(first, err)
		delete(left, name)
	}
	err := eachSegment(left, func(_ string, h *handle) error { return h.SyncData() })
	return cmp.Or(first, err)
}

func (f *journalFile) close() {
	for _, h := range f.segments {
		h.release()
	}
	if f.handle != nil {
		closeAll([]fsys.File{f.handle})
	}
}

// closeJournal flushes the journal for the last time. After a failure, its files stay for OpenDisk.
func (d *Disk) closeJournal() error {
	j := &d.journal
	j.mu.Lock()
	j.closed = true
	j.mu.Unlock()
	j.blocked.Add(1)
	err := d.FlushJournal()
	j.flushing.Lock()
	defer j.flushing.Unlock()
	for _, f := range j.files { // only a flush could still change them
		f.groups.Wait()
		f.close()
	}
	j.closeErr = err
	return err
}

// eachSegment calls do for all segments, a few at a time, and returns the first error.
func eachSegment[V any](segments map[string]V, do func(string, V) error) error {
	var g errgroup.Group
	g.SetLimit(16)
	for name, v := range segments {
		g.Go(func() error { return do(name, v) })
	}
	return g.Wait()
}
