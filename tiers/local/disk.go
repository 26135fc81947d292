package local

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"path"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// Disk owns a data directory: its lock, clean-shutdown marker, open files and checkpoint files
// (recovery-point-offset-checkpoint, log-start-offset-checkpoint and
// replication-offset-checkpoint). It samples the logs and writes a checkpoint under one lock (C2).
// A truncation first lowers the recovery point in the checkpoint (C4).
type Disk struct {
	fs        fsys.FS
	dir       string
	out       hclog.Logger
	lock      fsys.Lock
	files     handles
	windows   windows
	freeSpace freeSpace
	due       chan struct{} // requests a checkpoint before the next periodic one

	// The shares of the open file limit; see openfiles.go.
	unsyncedLeft atomic.Int64
	briefUses    turn

	// scans bounds how many lookups decompress records at once.
	scans chan struct{}
	// epochWrites bounds how many leader epoch checkpoints are written at once. An election changes
	// thousands of them, and each blocked write would hold a thread.
	epochWrites turn
	// decoders validate produced batches (inspect.go).
	decoders chan *batch.Decoder

	// Buffers is the append buffer pool shared by the disk's logs, so idle logs hold no buffer.
	Buffers Buffers
	journal journal

	precedence precedence

	mu      turn
	parts   map[tiers.PartitionID]*diskEntry
	order   []*diskEntry // parts sorted by ID; nil when it must be rebuilt
	written [3][]byte    // the content of each checkpoint file; nil if unknown
	closed  bool

	pendingUpdates pendingUpdates // updates for the next checkpoint write

	failed atomic.Pointer[error] // why the disk is offline; read without the lock
}

// turn is held while files are written. It is a channel so that synctest sees waiters as blocked.
type turn chan struct{}

func (t turn) Lock()   { t <- struct{}{} }
func (t turn) Unlock() { <-t }

func (t turn) TryLock() bool {
	select {
	case t <- struct{}{}:
		return true
	default:
		return false
	}
}

const maxEpochWrites = 16

// startsAt is the index of the log start checkpoint among the checkpoint files.
const startsAt = 1

// diskEntry holds a partition's checkpointed values. While its log is open, the log has newer ones.
type diskEntry struct {
	id                 tiers.PartitionID
	point, start, high tiers.Offset // NoOffset if the checkpoint has no entry
	clean              tiers.Offset // where the log ended when it was closed cleanly; NoOffset if it was not
	exposed            tiers.Offset // only with suspect: see Log.Expose
	log                *Log
	busy               bool   // its log is being opened
	suspect            bool   // its log broke in this process: see Log.Close
	unsynced           bool   // a sync has failed while its log was opened: see unverifiedTail
	kept               []byte // producer state saved by a failed Open; see opening.kept
}

// sample copies the current values of an open log into the entry.
func (e *diskEntry) sample() {
	if l := e.log; l != nil {
		if l.Flushed() >= l.pendingEnd {
			l.pendingEnd = 0
		}
		e.point, e.start, e.high = max(l.Flushed(), l.pendingEnd), l.LogStart(), l.HighWatermark()
	}
}

// OpenDisk locks the directory and reads its checkpoints. It fails with fsys.ErrLocked if another
// process holds the lock. It durably removes the clean-shutdown marker before any write.
func OpenDisk(fs fsys.FS, dir string, log hclog.Logger) (*Disk, error) {
	d := &Disk{
		fs: fs, dir: dir, out: log, parts: map[tiers.PartitionID]*diskEntry{},
		mu: make(turn, 1), scans: make(chan struct{}, maxScans), decoders: newDecoders(), due: make(chan struct{}, 1),
		epochWrites: make(turn, maxEpochWrites),
		journal:     journal{flushing: make(turn, 1), writing: make(turn, 1), due: make(chan struct{}, 1)},
	}
	d.files.closers = make(turn, maxClosers)
	d.freeSpace.spare.Store(math.MaxInt64)
	d.LimitOpenFiles(math.MaxInt32)
	if err := fsys.MkdirAllSync(fs, dir, dirPerm); err != nil {
		return nil, tiers.E(tiers.StorageFailed, "open disk", dir, "%w", err)
	}
	lock, err := fs.Lock(path.Join(dir, lockFile))
	if err != nil {
		return nil, tiers.E(tiers.StorageFailed, "open disk", dir, "lock the directory: %w", err)
	}
	d.lock = lock
	err = d.releaseReserveForStartup()
	if err == nil {
		err = d.recoverJournal()
	}
	if err == nil {
		err = d.load()
	}
	if err != nil {
		return nil, errors.Join(tiers.E(tiers.StorageFailed, "open disk", dir, "%w", err), lock.Close())
	}
	return d, nil
}

// InUse reports whether another process has locked the directory. It creates no files.
func InUse(files fsys.FS, dir string) bool {
	name := path.Join(dir, lockFile)
	if _, err := files.Stat(name); err != nil {
		return false // locking would create the file
	}
	lock, err := files.Lock(name)
	if err == nil {
		err = lock.Close()
	}
	return errors.Is(err, fsys.ErrLocked)
}

func (d *Disk) load() error {
	for _, f := range []struct {
		name string
		set  func(*diskEntry, tiers.Offset)
	}{
		{recoveryPointFile, func(e *diskEntry, o tiers.Offset) { e.point = o }},
		{logStartFile, func(e *diskEntry, o tiers.Offset) { e.start = o }},
		{replicationFile, func(e *diskEntry, o tiers.Offset) { e.high = o }},
		{cleanFile, func(e *diskEntry, o tiers.Offset) { e.clean = o }},
	} {
		m, err := d.readCheckpoint(f.name)
		if err != nil {
			return err
		}
		for id, o := range m {
			f.set(d.entry(id), o)
		}
	}
	err := d.fs.Remove(path.Join(d.dir, cleanFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return d.fs.SyncDir(d.dir)
}

// readCheckpoint reads a checkpoint file. A missing or corrupt file counts as empty (C7), so every
// log is then recovered from its start.
func (d *Disk) readCheckpoint(name string) (map[tiers.PartitionID]tiers.Offset, error) {
	b, err := fsys.ReadFile(d.fs, path.Join(d.dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	m, err := decodeOffsets(b)
	if err != nil {
		d.out.Warn("ignoring a corrupt checkpoint", "file", path.Join(d.dir, name), "err", err)
	}
	return m, nil
}

func (d *Disk) entry(id tiers.PartitionID) *diskEntry {
	e := d.parts[id]
	if e == nil {
		e = &diskEntry{id: id, point: tiers.NoOffset, start: tiers.NoOffset, high: tiers.NoOffset, clean: tiers.NoOffset}
		d.parts[id], d.order = e, nil
	}
	return e
}

// entryOf returns the entry of a log, or nil if Forget removed it while the log was open.
func (d *Disk) entryOf(l *Log) *diskEntry {
	if !l.sampled {
		return d.entry(l.o.ID)
	}
	if e := d.parts[l.o.ID]; e != nil && e.log == l {
		return e
	}
	return nil
}

// Failed returns why the disk is offline, or nil.
func (d *Disk) Failed() error {
	if err := d.failed.Load(); err != nil {
		return *err
	}
	return nil
}

// ErrGone means that the locked data directory was removed or replaced. Further writes would not
// survive a restart.
var ErrGone = errors.New("the data directory is missing or was replaced")

// checkDirectory takes the disk offline if its lock file was removed or replaced. A failed check is
// ignored.
func (d *Disk) checkDirectory() {
	if lost, err := d.lock.Lost(); err != nil || !lost || errors.Is(d.Failed(), ErrGone) {
		return
	}
	var gone error = tiers.E(tiers.StorageFailed, "check disk", d.dir, "%w: %s was removed, replaced or unmounted; restore it to resume automatically, or restart the node with the "+
		"correct directory", ErrGone, path.Join(d.dir, lockFile))
	d.failed.Store(&gone)
	d.out.Error("disk is offline; rejecting writes", "dir", d.dir, "err", gone)
}

// attach reserves the partition for l and returns its checkpointed values.
func (d *Disk) attach(l *Log) (diskEntry, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch e := d.entry(l.o.ID); {
	case d.closed:
		return diskEntry{}, tiers.E(tiers.Closed, "open log", l.place, "the data directory %s is already closed", d.dir)
	case d.Failed() != nil:
		return diskEntry{}, d.Failed()
	case e.log != nil || e.busy:
		return diskEntry{}, tiers.E(tiers.Conflict, "open log", l.place, "the log is already open")
	default:
		found := *e
		e.clean, e.busy = tiers.NoOffset, true
		return found, nil
	}
}

// opened starts sampling a successfully opened log. Until then its entry holds the checkpointed
// values.
func (d *Disk) opened(p *opening, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	e := d.entry(p.o.ID)
	e.busy = false
	if err != nil {
		e.unsynced, e.kept = e.unsynced || p.broken != nil, p.kept
		return
	}
	e.log, p.sampled, e.suspect, e.unsynced, e.kept = p.Log, true, false, false, nil
}

// detach stops sampling l. If clean is set, the next Open can skip recovery. If l is broken, the
// next Open in this process cannot trust even the bytes that it reads: after a failed fsync, the
// page cache can hold bytes that are not on disk.
func (d *Disk) detach(l *Log, clean bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	e := d.parts[l.o.ID]
	if e == nil || e.log != l { // removed by Forget
		return
	}
	e.sample()
	e.log = nil
	if clean {
		e.clean = l.end
	}
	e.suspect = l.broken != nil
	e.exposed = min(l.exposed, l.end)
}

// maxScans is how many lookups by time may decompress a batch at the same time.
const maxScans = 2

// Scan waits for permission to decompress records for a lookup, which bounds the memory that
// clients can make lookups use. Call done to release it.
func (d *Disk) Scan(ctx context.Context) (done func(), err error) {
	select {
	case d.scans <- struct{}{}:
		return func() { <-d.scans }, nil
	case <-ctx.Done():
		return nil, tiers.E(tiers.TimedOut, "look up timestamp", d.dir, "gave up waiting for other timestamp lookups to finish: %w", context.Cause(ctx))
	}
}

// Checkpoint samples every open log of the disk and writes the checkpoint files.
func (d *Disk) Checkpoint() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	err := d.write()
	d.noteNoSpace(err)
	return err
}

// Due signals that a segment was closed and a checkpoint should be written, so that crash
// recovery neither scans nor truncates it. Signals are coalesced.
func (d *Disk) Due() <-chan struct{} { return d.due }

func (d *Disk) wantCheckpoint() {
	select {
	case d.due <- struct{}{}:
	default: // already requested
	}
}

// Mend recovers a disk that went offline because its recovery points could not be lowered; no log
// was truncated in that case. Once a write and fsync succeed, it rewrites all checkpoints. It
// does nothing if the disk is online. On error the disk stays offline.
func (d *Disk) Mend() error {
	if d.Failed() == nil {
		return nil // do not block on a stalled checkpoint
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.Failed() == nil || d.closed {
		return nil
	}
	if lost, err := d.lock.Lost(); lost || err != nil {
		return errors.Join(d.Failed(), err)
	}
	if err := d.probe(); err != nil {
		return tiers.E(tiers.StorageFailed, "recover disk", d.dir, "%w", err)
	}
	d.written = [3][]byte{} // the files' content is unknown
	if err := d.put(); err != nil {
		return err
	}
	d.failed.Store(nil)
	d.out.Info("disk is back online", "dir", d.dir)
	return nil
}

// lower lowers a partition's entry to the values in to, ignoring those that are NoOffset. It writes
// the checkpoints and then runs cut under the same lock, so that no sampling intervenes (C4). If
// the write fails, the disk goes offline and cut does not run.
func (d *Disk) lower(l *Log, to diskEntry, cut func() error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	e := d.entryOf(l)
	if e == nil {
		return cut()
	}
	e.sample()
	log := e.log
	e.log = nil // prevents sampling during the truncation
	if l.pendingEnd > 0 {
		to.point = tiers.NoOffset
	}
	e.point, e.start, e.high = lowest(e.point, to.point), lowest(e.start, to.start), lowest(e.high, to.high)
	err := d.ForDeletion(d.write)
	if err != nil {
		d.failed.Store(&err)
		d.out.Error("disk is offline because its recovery point checkpoint could not be written before a truncation", "dir", d.dir, "err", err)
	} else {
		err = cut()
	}
	e.log = log
	return err
}

// lowest returns the smaller offset, ignoring NoOffset.
func lowest(a, b tiers.Offset) tiers.Offset {
	if a == tiers.NoOffset || b == tiers.NoOffset {
		return max(a, b)
	}
	return min(a, b)
}

// write samples the open logs and replaces the files that change. The caller
// holds the lock.
func (d *Disk) write() error {
	if err := d.usable(); err != nil {
		return err
	}
	return d.put()
}

// usable returns an error if the checkpoint files cannot currently be written.
func (d *Disk) usable() error {
	if d.closed {
		return tiers.E(tiers.Closed, "write checkpoint files", d.dir, "the data directory is already closed")
	}
	return d.Failed()
}

// put is write without the precondition checks.
func (d *Disk) put() error {
	for _, e := range d.parts {
		e.sample()
	}
	for i, name := range [3]string{recoveryPointFile, logStartFile, replicationFile} {
		if err := d.putFile(i, name, d.encode(i)); err != nil {
			return err
		}
	}
	return nil
}

// putFile replaces a checkpoint file, if it changes.
func (d *Disk) putFile(i int, name string, b []byte) error {
	if d.written[i] != nil && string(b) == string(d.written[i]) {
		return nil
	}
	d.written[i] = nil
	if err := fsys.WriteFileAtomic(d.fs, path.Join(d.dir, name), b, filePerm); err != nil {
		return tiers.E(tiers.StorageFailed, "checkpoint", path.Join(d.dir, name), "%w", err)
	}
	d.written[i] = b
	return nil
}

// encode returns the content of checkpoint file i for the current entries.
func (d *Disk) encode(i int) []byte {
	if d.order == nil {
		d.order = slices.SortedFunc(maps.Values(d.parts), func(a, b *diskEntry) int { return byID(a.id, b.id) })
	}
	lines, n := make([]byte, 0, len(d.written[i])+maxLineLen), 0
	for _, e := range d.order {
		if o := [3]tiers.Offset{e.point, e.start, e.high}[i]; o != tiers.NoOffset {
			lines, n = appendOffset(lines, e.id, o), n+1
		}
	}
	return append(fmt.Appendf(make([]byte, 0, len(lines)+maxLineLen), "0\n%d\n", n), lines...)
}

// Close writes the checkpoints and, if every log is closed, the clean-shutdown marker. It then
// unlocks the directory. The marker lists the logs that need no recovery: those that were closed
// cleanly and not opened since.
func (d *Disk) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return nil
	}
	err := cmp.Or(d.closeJournal(), d.write())
	if err == nil {
		err = d.mark()
	}
	d.closed = true
	d.files.closeIdle()
	d.files.awaitFreeing()
	return errors.Join(err, d.lock.Close())
}

func (d *Disk) mark() error {
	clean := map[tiers.PartitionID]tiers.Offset{}
	var open []string
	for id, e := range d.parts {
		if e.log != nil {
			open = append(open, id.String())
		}
		if e.clean != tiers.NoOffset {
			clean[id] = e.clean
		}
	}
	if len(open) > 0 {
		return fmt.Errorf("no clean-shutdown marker was written to %s because these partitions are still open: %s", d.dir, strings.Join(open, ", "))
	}
	return fsys.WriteFileAtomic(d.fs, path.Join(d.dir, cleanFile), encodeOffsets(clean), filePerm)
}
