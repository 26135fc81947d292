package local

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"path"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/internal/pagecache"
)

// Bounds on the space that is preallocated beyond the end of the active segment.
const (
	minPreallocation = 64 << 10
	maxPreallocation = 16 << 20
)

// Append writes the stamped batches in data, whose headers are hs, in one write. It syncs only if
// the open file limit requires it. The first batch must start at LogEnd. It updates the lineage,
// indexes and producer state. A failed append is rolled back; if that fails too, the log is Broken.
// It returns ErrFull while the disk is full.
func (l *Log) Append(data []byte, hs []batch.Header) error {
	if err := l.usable("append"); err != nil {
		return err
	}
	if len(hs) == 0 && len(data) == 0 {
		return nil
	}
	if err := l.o.Disk.Full(); err != nil && !l.o.Disk.exempts(hs) {
		return err
	}
	lineage, markers, err := l.planAppend(data, hs)
	if err != nil {
		return err
	}
	if hs[len(hs)-1].Last()-l.end > maxRelative {
		return tiers.E(tiers.InvalidRequest, "append", l.place, "%d batches span more than 2^31 offsets: append fewer at once", len(hs))
	}
	if l.overflows(data, hs) {
		if err := l.Roll(); err != nil {
			return err
		}
	}
	if l.mayStayUnsynced() {
		return l.store(data, hs, lineage, markers)
	}
	l.o.Disk.briefUses.Lock()
	defer l.o.Disk.briefUses.Unlock()
	err = l.store(data, hs, lineage, markers)
	return cmp.Or(err, l.Sync())
}

// store writes validated batches and applies them.
func (l *Log) store(data []byte, hs []batch.Header, lineage tiers.Lineage, markers map[int]marker) error {
	err := l.append(data, hs, lineage)
	if errors.Is(err, ErrFull) { // detected by a space check
		return err
	}
	if isNoSpace(err) && l.broken == nil && l.o.Disk.reclaimSpace() {
		err = l.append(data, hs, lineage)
	}
	if err != nil {
		l.o.Disk.noteNoSpace(err)
		return err
	}
	l.applyBatches(data, hs, markers)
	return nil
}

// append writes validated batches, after updating the leader epoch checkpoint if needed.
func (l *Log) append(data []byte, hs []batch.Header, lineage tiers.Lineage) error {
	if !slices.Equal(lineage, l.lineage) {
		if err := l.setLineage(lineage); err != nil {
			return err
		}
	}
	return l.write(data, hs)
}

// planAppend validates the batches. It returns the resulting lineage, and the markers of the
// control batches by index.
func (l *Log) planAppend(data []byte, hs []batch.Header) (tiers.Lineage, map[int]marker, error) {
	var markers map[int]marker
	lineage, next, pos := l.lineage, l.end, int64(0)
	for i, h := range hs {
		switch {
		case h.BaseOffset < next || i == 0 && h.BaseOffset != next:
			return nil, nil, tiers.E(tiers.InvalidRequest, "append", l.place, "batch %d of %d starts at offset %d and does not continue the log at offset %d", i, len(hs), h.BaseOffset, next)
		case h.LastOffsetDelta < 0:
			return nil, nil, tiers.E(tiers.InvalidRequest, "append", l.place, "the batch at offset %d has the negative last offset delta %d", h.BaseOffset, h.LastOffsetDelta)
		case h.Size() > int64(len(data))-pos:
			return nil, nil, tiers.E(tiers.InvalidRequest, "append", l.place, "the batch at offset %d is truncated: it declares %d bytes, but only %d remain", h.BaseOffset, h.Size(), int64(len(data))-pos)
		}
		var err error
		if h.LeaderEpoch >= 0 {
			if lineage, err = lineage.Append(h.LeaderEpoch, h.BaseOffset, next); err != nil {
				return nil, nil, tiers.E(tiers.FencedLeaderEpoch, "append", l.place, "%w", err)
			}
		}
		if h.Control() {
			m, err := readMarker(batch.NewDecoder(0), data[pos:pos+h.Size()])
			if err != nil {
				return nil, nil, tiers.E(tiers.CorruptMessage, "append", l.place, "decode the control batch at offset %d: %w", h.BaseOffset, err)
			}
			if markers == nil {
				markers = map[int]marker{}
			}
			markers[i] = m
		}
		pos, next = pos+h.Size(), h.Next()
	}
	if pos != int64(len(data)) {
		return nil, nil, tiers.E(tiers.InvalidRequest, "append", l.place, "%d trailing bytes after %d batches", int64(len(data))-pos, len(hs))
	}
	return lineage, markers, nil
}

// overflows reports whether the batches exceed the 31-bit offsets or positions of the active
// segment's index.
func (l *Log) overflows(data []byte, hs []batch.Header) bool {
	s := l.active()
	size, _ := s.extent()
	return size > 0 && (hs[len(hs)-1].Last()-s.base > maxRelative || size+int64(len(data)) > math.MaxInt32)
}

// write appends data to the active segment. On failure it truncates the file again, so that a
// failed append cannot reappear after a crash.
func (l *Log) write(data []byte, hs []batch.Header) error {
	s := l.active()
	if l.dirty == nil {
		h, err := s.log.acquire()
		if err != nil {
			return tiers.E(tiers.StorageFailed, "append", l.place, "%w", err)
		}
		l.dirty = h
		l.dirtyFrom, _ = s.extent()
	}
	size, _ := s.extent()
	if err := l.reserve(size, int64(len(data))); err != nil && !l.o.Disk.exempts(hs) {
		return err
	}
	n, err := l.dirty.WriteAt(data, size)
	if err == nil && n == len(data) {
		l.writeBehind(size, size+int64(n))
		return nil
	}
	err = fmt.Errorf("wrote %d of %d bytes: %w", n, len(data), err)
	if uerr := l.dirty.Truncate(size); uerr != nil {
		return l.fail("append", errors.Join(err, uerr))
	}
	if uerr := l.dirty.SyncData(); uerr != nil {
		return l.fail("append", errors.Join(err, uerr))
	}
	l.reserved = 0
	return tiers.E(tiers.StorageFailed, "append", l.place, "%w", err)
}

// writeBehindBytes is the unit in which unsynced records go to the disk.
const writeBehindBytes = 1 << 20

// writeBehind starts to write the units that an append of [from, to) has completed. The disk then works
// while the next batches are copied. Otherwise a sync, a roll or a flush of the commit journal would write
// them all at once, and producers would wait for that.
func (l *Log) writeBehind(from, to int64) {
	first, end := from-from%writeBehindBytes, to-to%writeBehindBytes
	if first < end {
		pagecache.StartWrite(l.dirty.File, first, end-first)
	}
}

// reserve preallocates at least n bytes after size, unless that would use the space that eviction
// keeps free. Preallocation is only an optimization. It fails if the disk is rejecting appends.
func (l *Log) reserve(size, n int64) error {
	end, d := size+n, l.o.Disk
	ahead := min(max(end, minPreallocation), maxPreallocation, (d.freeSpace.spare.Load()-d.freeSpace.keep.Load())/2)
	if end <= l.reserved || ahead < minPreallocation {
		return d.take(n)
	}
	upTo := max(end, min(end+ahead, l.o.Config.SegmentBytes))
	if err := d.take(upTo - size); err != nil {
		return err
	}
	l.reserved = upTo
	if err := l.dirty.Preallocate(l.reserved); err != nil {
		l.o.Log.Debug("failed to preallocate segment space", "bytes", l.reserved, "err", err)
	}
	return nil
}

// unreserve releases the active segment's preallocated space by truncating the file to its size.
// It does so even if the log reserved nothing, because XFS preallocates for a growing file by itself.
func (l *Log) unreserve() {
	size, _ := l.active().extent()
	h, err := l.active().log.acquire()
	if err == nil {
		err = h.Truncate(size)
		h.release()
	}
	if err != nil {
		l.o.Log.Debug("failed to release preallocated segment space", "err", err)
	}
	l.reserved = 0
}

// applyBatches applies written batches to the indexes, the producer state and the log end.
func (l *Log) applyBatches(data []byte, hs []batch.Header, markers map[int]marker) {
	now := l.o.Now()
	s := l.active()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.size == 0 {
		s.first = now
	}
	s.modified = now
	if s.appended.Size == s.size {
		s.appended.Add(data)
	}
	pos := s.size
	for i, h := range hs {
		s.add(h, pos, l.o.Config.IndexInterval)
		pos += h.Size()
		if a, ok := l.prods.apply(h, markers[i], now); ok {
			s.aborted = append(s.aborted, a)
		}
	}
	l.end = hs[len(hs)-1].Next()
}

// setLineage writes the leader epoch checkpoint and then updates the lineage in memory.
func (l *Log) setLineage(lineage tiers.Lineage) error {
	known := l.withoutGuess(lineage)
	if l.checkpointExtends(known) {
		l.lineage = lineage
		return nil
	}
	l.o.Disk.epochWrites.Lock()
	defer l.o.Disk.epochWrites.Unlock()
	name := path.Join(l.dir, epochFile)
	if err := fsys.WriteFileAtomic(l.o.FS, name, encodeEpochs(known), filePerm); err != nil {
		return tiers.E(tiers.StorageFailed, "write", name, "%w", err)
	}
	l.lineage, l.recorded = lineage, nil
	return nil
}

// checkpointExtends reports whether the checkpoint has lineage, followed by the epochs of a lost tail.
func (l *Log) checkpointExtends(lineage tiers.Lineage) bool {
	recorded := l.recorded
	if len(lineage) > 0 {
		recorded = recorded.TruncateStart(lineage[0].Start)
	}
	return len(recorded) > len(lineage) && slices.Equal(recorded[:len(lineage)], lineage)
}

// Assign records that epoch e starts at s, durably (T6).
func (l *Log) Assign(e tiers.LeaderEpoch, s tiers.Offset) error {
	if err := l.usable("assign epoch"); err != nil {
		return err
	}
	lineage := l.lineage.Assign(e, s)
	if slices.Equal(lineage, l.lineage) && l.recorded == nil {
		return nil
	}
	l.recorded = nil
	return l.setLineage(lineage)
}

// Sync makes every record below LogEnd durable. A failed sync leaves the on-disk state unknown,
// so the log is Broken until it is reopened.
func (l *Log) Sync() error {
	if err := l.usable("sync"); err != nil {
		return err
	}
	if l.dirty == nil {
		return nil
	}
	if err := l.dirty.SyncData(); err != nil {
		return l.fail("sync", err)
	}
	l.markDurable()
	return nil
}

func (l *Log) markDurable() {
	l.flushed.Store(int64(l.end))
	l.releaseDirty()
}

// Roll closes the active segment and starts an empty one at LogEnd, with a
// producer snapshot at that offset. An empty active segment stays.
//
// The closed segment is durable, indexes included, before the new one exists, so
// only the last segment of a log can end with unsynced bytes.
func (l *Log) Roll() error {
	if err := l.usable("roll"); err != nil {
		return err
	}
	l.o.Disk.briefUses.Lock()
	defer l.o.Disk.briefUses.Unlock()
	err := l.roll()
	l.o.Disk.noteNoSpace(err)
	return err
}

func (l *Log) roll() error {
	old := l.active()
	if size, _ := old.extent(); size == 0 {
		return nil
	}
	l.unreserve()
	if err := l.Sync(); err != nil {
		return err
	}
	if err := l.writeSideFiles(old); err != nil {
		return err
	}
	l.ExpireProducers()
	if err := l.writeSnapshot(l.end, l.prods.snapshot()); err != nil {
		return err
	}
	next, err := l.create(l.end)
	if err != nil {
		return err
	}
	old.toFiles()
	l.setSegments(append(slices.Clip(l.segs), next))
	l.o.Disk.wantCheckpoint()
	return nil
}

// create durably creates an empty segment. On failure it must not exist, because the old segment
// will grow past its base offset.
func (l *Log) create(base tiers.Offset) (*segment, error) {
	s := newSegment(&l.o, l.dir, base)
	s.modified = l.o.Now()
	name := s.path(logSuffix)
	f, err := l.o.FS.OpenFile(name, openCreate, filePerm)
	if err == nil {
		err = f.Close()
	}
	if err == nil {
		err = l.o.FS.SyncDir(l.dir)
	}
	if err != nil {
		if uerr := errors.Join(removeIfThere(l.o.FS, name), l.o.FS.SyncDir(l.dir)); uerr != nil {
			return nil, l.fail("create segment", errors.Join(err, uerr))
		}
		return nil, tiers.E(tiers.StorageFailed, "create", name, "%w", err)
	}
	l.reserved = 0
	return s, nil
}

// Close syncs the log, writes the files that let Open skip recovery, and closes it. Snapshots
// remain readable. If the log is Broken or those files cannot be written, the next Open recovers
// it. Reopening a Broken log in the same process keeps acknowledged records and truncates the
// rest.
func (l *Log) Close() error {
	if l.closed {
		return nil
	}
	err := l.usable("close")
	if err == nil {
		err = l.prepareClose()
	}
	l.closed = true
	l.releaseDirty()
	l.o.Disk.detach(l, err == nil)
	l.current.Release()
	return err
}

// prepareClose syncs the log and writes the indexes and the producer snapshot that a clean start
// reads.
func (l *Log) prepareClose() error {
	if err := l.Sync(); err != nil {
		return err
	}
	if err := l.writeSideFiles(l.active()); err != nil {
		return err
	}
	l.ExpireProducers()
	return l.writeSnapshot(l.end, l.prods.snapshot())
}
