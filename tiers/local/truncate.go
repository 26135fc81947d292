package local

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// TruncateTo truncates the log to o (T8), or to the start of the batch containing o. It counts as
// a truncation if o < LogEnd. Leader epochs starting at or after o are always removed, even those
// without records.
func (l *Log) TruncateTo(o tiers.Offset) error {
	if err := l.usable("truncate"); err != nil {
		return err
	}
	if o < 0 {
		return tiers.E(tiers.InvalidRequest, "truncate", l.place, "offset %d is negative", o)
	}
	if o >= l.end {
		return l.trimLineage(o)
	}
	if o < l.segs[0].base {
		return l.Restart(Start{LogStart: min(l.LogStart(), o), At: o, Lineage: l.lineage.TruncateEnd(o)})
	}
	s := l.segs[l.current.floor(o)]
	size, next := s.extent()
	h, _, ok, err := s.seek(newWalker(s.log, size, next, hopWindow), o)
	if err != nil {
		return l.current.readFailed(s, err)
	}
	if ok {
		o = min(o, h.BaseOffset)
	}
	err = l.lower(o, min(o, l.LogStart()), func() error { return l.cutTo(o) })
	if err == nil && l.end == l.LogStart() {
		l.ConfirmEpochs() // no doubtful record is left
	}
	return err
}

func (l *Log) trimLineage(o tiers.Offset) error {
	lineage := l.lineage.TruncateEnd(o)
	if len(lineage) == len(l.lineage) {
		return nil
	}
	return l.setLineage(lineage)
}

// lower runs cut after lowering the checkpoints to these values. A partial failure of cut leaves
// the on-disk state unknown.
func (l *Log) lower(point, start tiers.Offset, cut func() error) error {
	if err := l.leaveJournal(); err != nil {
		return err
	}
	began := false
	err := l.o.Disk.lower(l, diskEntry{point: point, start: start, high: point}, func() error {
		began = true
		l.flushed.Store(min(l.flushed.Load(), int64(point)))
		l.high.Store(min(l.high.Load(), int64(point)))
		l.truncs++
		if err := l.resetCleanerCheckpoint(); err != nil {
			return err
		}
		if err := cut(); err != nil || len(l.integrity.Swapped) == 0 {
			return err
		}
		return l.recordSwaps() // new segments may reuse the base offsets
	})
	switch {
	case err == nil:
		return nil
	case began:
		return l.fail("truncate", err)
	}
	return tiers.E(tiers.StorageFailed, "truncate", l.place, "%w", err)
}

// cutTo removes the records from o on, newest first, so that a crash leaves a prefix of the log.
func (l *Log) cutTo(o tiers.Offset) error {
	keep := slices.IndexFunc(l.segs, func(s *segment) bool { return s.base > o })
	if keep < 0 {
		keep = len(l.segs)
	}
	for i := len(l.segs) - 1; i >= keep; i-- {
		if err := l.dropTruncated(l.segs[i]); err != nil {
			return err
		}
	}
	last, err := l.shorten(l.segs[keep-1], o)
	if err != nil {
		return err
	}
	l.setSegments(append(slices.Clone(l.segs[:keep-1]), last))
	_, l.end = last.extent()
	l.flushed.Store(int64(l.end)) // shorten has synced the remainder
	l.high.Store(min(l.high.Load(), int64(l.end)))
	l.logStart.Store(min(l.logStart.Load(), int64(l.end)))
	l.reserved = 0
	if err := l.trimLineage(l.end); err != nil {
		return err
	}
	return l.reloadProducers(l.end)
}

// shorten truncates a segment at o and returns its replacement. The old segment value keeps serving
// the remaining bytes to its readers.
func (l *Log) shorten(old *segment, o tiers.Offset) (*segment, error) {
	if l.dirty != nil {
		defer l.dirty.retain().release() // the handle remembers a failed sync
	}
	l.releaseDirty()
	s := newSegment(&l.o, l.dir, old.base)
	s.log = old.log.share()
	size, next := old.extent()
	h, err := s.log.acquire()
	if err != nil {
		return nil, err
	}
	defer h.release()
	pos, err := s.refill(newWalker(h, size, next, hopWindow), o, l.o.Config.IndexInterval)
	if err != nil {
		return nil, err
	}
	old.cut(pos, s.next)
	if err := h.Truncate(pos); err != nil {
		return nil, err
	}
	if err := h.Sync(); err != nil { // otherwise truncated bytes could follow new ones after a crash
		return nil, err
	}
	old.mu.RLock()
	defer old.mu.RUnlock()
	s.modified, s.first = l.o.Now(), old.first
	s.aborted = slices.DeleteFunc(slices.Clone(old.aborted), func(a AbortedTxn) bool { return a.Last >= s.next })
	return s, nil
}

// Restart deletes all segments and starts an empty log with the state st. After a crash, the log
// has either that state or its old one.
func (l *Log) Restart(st Start) error {
	if err := l.usable("restart"); err != nil {
		return err
	}
	if err := st.valid(); err != nil {
		return tiers.E(tiers.InvalidRequest, "restart", l.place, "%w", err)
	}
	if st.At == l.end && st.LogStart == l.LogStart() && st.LogStart == st.At && slices.Equal(st.Lineage, l.lineage) && bytes.Equal(st.Producers, l.prods.snapshot()) {
		return nil // the log already has this state
	}
	err := l.lower(min(st.At, l.Flushed()), min(st.LogStart, l.LogStart()), func() error {
		if err := l.forgetRemoved(); err != nil {
			return err
		}
		if err := l.recordRestart(st); err != nil {
			return err
		}
		for _, s := range slices.Backward(l.segs) {
			if err := l.dropTruncated(s); err != nil {
				return err
			}
		}
		return l.begin(st)
	})
	if err != nil {
		return err
	}
	if err := l.o.Disk.raiseStart(l, st.LogStart, func() {}); err != nil {
		return l.fail("restart", err)
	}
	if err := l.endRestart(); err != nil {
		return l.fail("restart", err)
	}
	l.ConfirmEpochs() // only now, because a crash before recordRestart keeps the doubtful records
	l.recordEvicted(st.At)
	return nil
}

// BeginAt deletes all records and restarts the log at o, keeping the producer state.
func (l *Log) BeginAt(o tiers.Offset) error {
	return l.Restart(Start{LogStart: o, At: o, Producers: l.prods.snapshot()})
}

func (st Start) valid() error {
	switch {
	case st.LogStart < 0:
		return fmt.Errorf("log start offset %d is negative", st.LogStart)
	case st.At < st.LogStart:
		return fmt.Errorf("log start offset %d is above the local log start offset %d", st.LogStart, st.At)
	case len(st.Lineage) > 0 && st.Lineage[len(st.Lineage)-1].Start > st.At:
		return fmt.Errorf("the last of the leader epochs %s starts after the log end offset %d", st.Lineage, st.At)
	}
	if len(st.Producers) > 0 {
		if _, err := decodeSnapshot(st.Producers); err != nil {
			return fmt.Errorf("decode the producer snapshot at offset %d: %w", st.At, err)
		}
	}
	return st.Lineage.Valid()
}

// begin creates an empty log in a directory without segments. The .log file is created last, so the
// directory counts as empty until then.
func (l *Log) begin(st Start) error {
	l.releaseDirty()
	if err := l.removeSnapshots(func(o tiers.Offset) bool { return o != st.At }); err != nil {
		return err
	}
	prods := newProducers(l.place)
	if len(st.Producers) > 0 {
		if err := prods.loadSnapshot(st.Producers, l.o.Now()); err != nil {
			return fmt.Errorf("load the producer snapshot at offset %d: %w", st.At, err)
		}
	}
	if err := fsys.WriteFileAtomic(l.o.FS, l.snapshotPath(st.At), prods.snapshot(), filePerm); err != nil {
		return err
	}
	l.guessedBelow = 0
	if err := l.setLineage(st.Lineage); err != nil {
		return err
	}
	s, err := l.create(st.At)
	if err != nil {
		return err
	}
	l.prods, l.end = prods, st.At
	l.flushed.Store(int64(st.At))
	l.logStart.Store(int64(st.LogStart))
	l.high.Store(int64(st.At))
	l.setSegments([]*segment{s})
	return nil
}

// dropTruncated drops a truncated segment and makes it unreadable for existing readers too.
func (l *Log) dropTruncated(s *segment) error {
	s.cut(0, s.base)
	return l.drop(s)
}

// drop removes a segment; its files are deleted after the last reader releases it. The .log is
// removed first and durably, so a crash leaves no gap between segments; index files alone never
// form a segment. After an error, nothing changed unless the .log is marked obsolete.
func (l *Log) drop(s *segment) error {
	l.removals++
	gone := fmt.Sprintf(".%d%s", l.removals, deletedSuffix)
	if err := s.log.rename(s.path(logSuffix) + gone); err != nil && !l.isGone(s.path(logSuffix)) {
		s.log.restoreName(s.path(logSuffix))
		return err
	}
	size, _ := s.extent()
	s.log.markDropped(size)
	err := l.o.FS.SyncDir(l.dir)
	// Rename the indexes even after an error, because a new segment may reuse their names.
	for _, f := range []*file{s.index, s.time} {
		f.markObsolete()
		if rerr := f.rename(f.path() + gone); rerr != nil && !isNotExist(rerr) {
			err = errors.Join(err, rerr)
		}
	}
	return errors.Join(err, l.removeFile(s.path(txnSuffix)), l.removeFile(s.path(snapshotSuffix)))
}

// isGone reports whether a file of the log definitely does not exist, meaning that an operation reported as failed
// took effect. Only a listing proves that, because every file is missing while the data directory is absent.
func (l *Log) isGone(name string) bool {
	list, err := l.o.FS.ReadDir(l.dir)
	return err == nil && !slices.ContainsFunc(list, func(e fs.DirEntry) bool { return e.Name() == path.Base(name) })
}

// DropBefore deletes the closed segments that end at or below o. It advances LocalLogStart but not
// LogStart. The files are deleted after their readers release them.
func (l *Log) DropBefore(o tiers.Offset) error {
	if err := l.usable("drop"); err != nil {
		return err
	}
	n := 0
	var err error
	for ; err == nil && n < len(l.segs)-1 && l.segs[n+1].base <= o; n++ {
		s := l.segs[n]
		if err = l.drop(s); err != nil && !s.log.pendingDeletion() {
			break
		}
	}
	if n > 0 {
		l.noteEvicted(n)
		l.setSegments(slices.Clone(l.segs[n:]))
		l.recordEvicted(l.LocalLogStart())
	}
	if err != nil {
		return tiers.E(tiers.StorageFailed, "drop", l.place, "%w", err)
	}
	return nil
}

// RaiseLogStart advances LogStart to o and writes it to the disk's checkpoint. A lower offset has
// no effect.
func (l *Log) RaiseLogStart(o tiers.Offset) error {
	if err := l.usable("advance log start offset"); err != nil {
		return err
	}
	if o > l.end {
		return tiers.E(tiers.OffsetOutOfRange, "advance log start offset", l.place, "offset %d is above the log end offset %d", o, l.end)
	}
	if o <= l.LogStart() {
		return nil
	}
	l.recordTrimmed(o)
	if err := l.o.Disk.raiseStart(l, o, func() { l.logStart.Store(int64(o)) }); err != nil {
		return err
	}
	lineage := l.lineage.TruncateStart(o)
	if slices.Equal(lineage, l.lineage) {
		return nil
	}
	return l.o.Disk.ForDeletion(func() error { return l.setLineage(lineage) })
}

// removeSnapshots removes the producer snapshots whose offset matches.
func (l *Log) removeSnapshots(match func(tiers.Offset) bool) error {
	list, err := l.o.FS.ReadDir(l.dir)
	if err != nil {
		return err
	}
	for _, e := range list {
		if o, suffix, ok := parseName(e.Name()); ok && suffix == snapshotSuffix && match(o) {
			if err := l.removeFile(path.Join(l.dir, e.Name())); err != nil {
				return err
			}
		}
	}
	return nil
}
