package local

// A swap replaces consecutive closed segments by one cleaned segment:
//
//  1. The new indexes are renamed to BASE.index.swap, BASE.timeindex.swap and BASE.txnindex.swap.
//  2. The new records are renamed to BASE.END.swap. This commits the swap.
//  3. The old files are removed and the new files get their final names, the records last.
//
// Open repeats step 3 of a committed swap and removes the files of an uncommitted one.

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/tiers"
)

const swapSuffix = ".swap"

func indexSuffixes() []string { return []string{indexSuffix, timeSuffix, txnSuffix} }

func (f logDir) swapPath(base, end tiers.Offset) string {
	return path.Join(f.dir, fileName(base, "."+fileName(end, swapSuffix)))
}

// Swap replaces the segments in the range of c, which must be finished. Existing snapshots keep
// reading the old segments. If the range does not match segment boundaries, the error is of kind
// Conflict and nothing changes. Any I/O error takes the log offline.
func (l *Log) Swap(c *Cleaned) error {
	const op = "swap segments"
	if err := l.usable(op); err != nil {
		return err
	}
	base := c.seg.base
	first, next := l.current.floor(base), l.current.floor(c.end)
	if l.segs[first].base != base || l.segs[next].base != c.end {
		return tiers.E(tiers.Conflict, op, l.place, "cannot install the rewritten segment because offsets [%d,%d) no longer match a sequence of closed segments", base, c.end)
	}
	return l.install(op, c, first, next)
}

// Prepend is Swap for a segment that ends where the first one begins.
func (l *Log) Prepend(c *Cleaned) error {
	const op = "restore segment"
	if err := l.usable(op); err != nil {
		return err
	}
	if c.end != l.segs[0].base {
		return tiers.E(tiers.Conflict, op, l.place, "the local log no longer starts at offset %d", c.end)
	}
	return l.install(op, c, 0, 0)
}

// SwapFirst is Swap for a segment that has only the end of the first one, so that the local log begins later.
func (l *Log) SwapFirst(c *Cleaned) error {
	const op = "shorten the first segment"
	if err := l.usable(op); err != nil {
		return err
	}
	old := l.segs[0]
	if len(l.segs) < 2 || c.seg.base <= old.base || c.end != l.segs[1].base {
		return tiers.E(tiers.Conflict, op, l.place, "offsets [%d,%d) are not the end of that segment", c.seg.base, c.end)
	}
	producers, err := l.producersAt(l.segs[:1], c.seg.base)
	if err == nil {
		err = l.writeSnapshot(c.seg.base, producers.snapshot())
	}
	if err != nil {
		return tiers.E(tiers.StorageFailed, op, l.place, "%w", err)
	}
	if err := l.install(op, c, 0, 1); err != nil {
		return err
	}
	if err := errors.Join(l.removeFile(old.path(txnSuffix)), l.removeFile(old.path(snapshotSuffix))); err != nil {
		return l.fail(op, err)
	}
	return nil
}

// install puts c in the place of l.segs[first:next].
func (l *Log) install(op string, c *Cleaned, first, next int) error {
	base := c.seg.base
	if err := l.leaveJournal(); err != nil {
		return l.fail(op, err)
	}
	if err := l.recordSkip(c.seg.next, c.end); err != nil {
		return l.fail(op, err)
	}
	if err := l.commitSwap(c); err != nil {
		return l.fail(op, err)
	}
	l.removals++
	for _, old := range l.segs[first:next] {
		size, _ := old.extent()
		old.log.markDropped(size)
		for _, f := range []*file{old.log, old.index, old.time} {
			f.markObsolete()
			if err := f.rename(fmt.Sprintf("%s.%d%s", f.path(), l.removals, deletedSuffix)); err != nil && !isNotExist(err) {
				return l.fail(op, err)
			}
		}
	}
	if err := l.finishSwap(base, c.end); err != nil {
		return l.fail(op, err)
	}
	s := newSegment(&l.o, l.dir, base)
	s.closed, s.size, s.next, s.indexBytes = true, c.seg.size, c.end, c.seg.indexBytes
	s.newest, s.newestAt, s.aborted = c.seg.newest, c.seg.newestAt, c.seg.aborted
	s.modified = l.segs[max(next-1, 0)].modified
	s.swappedCRC = c.seg.swappedCRC
	l.setSegments(slices.Concat(l.segs[:first], []*segment{s}, l.segs[next:]))
	if err := l.recordSwaps(); err != nil {
		return l.fail(op, err)
	}
	return nil
}

// recordSwaps stores the checksums of the swapped segments. It runs after a swap, so a crash can
// hide that a segment was rewritten, but never makes the old one look rewritten.
func (l *Log) recordSwaps() error {
	l.integrity.Swapped = map[tiers.Offset]uint32{}
	for _, s := range l.segs {
		if s.swappedCRC != 0 {
			l.integrity.Swapped[s.base] = s.swappedCRC
		}
	}
	return l.writeState(integrityFile, l.integrity)
}

func (f logDir) commitSwap(c *Cleaned) error {
	for _, suffix := range indexSuffixes() {
		if err := f.fs.Rename(c.temp(suffix), path.Join(f.dir, fileName(c.seg.base, suffix+swapSuffix))); err != nil {
			return err
		}
	}
	return f.renameInOrder(c.temp(logSuffix), f.swapPath(c.seg.base, c.end))
}

// renameInOrder makes a rename durable after all earlier directory changes and before later ones.
func (f logDir) renameInOrder(from, to string) error {
	if err := f.fs.SyncDir(f.dir); err != nil {
		return err
	}
	if err := f.fs.Rename(from, to); err != nil {
		return err
	}
	return f.fs.SyncDir(f.dir)
}

func (f logDir) finishSwap(base, end tiers.Offset) error {
	entries, err := f.fs.ReadDir(f.dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if o, suffix, ok := parseName(e.Name()); ok && base < o && o < end && !strings.HasSuffix(suffix, deletedSuffix) {
			if err := removeIfThere(f.fs, path.Join(f.dir, e.Name())); err != nil {
				return err
			}
		}
	}
	for _, suffix := range indexSuffixes() {
		name := path.Join(f.dir, fileName(base, suffix))
		if err := f.fs.Rename(name+swapSuffix, name); err != nil && !isNotExist(err) {
			return err
		}
	}
	return f.renameInOrder(f.swapPath(base, end), path.Join(f.dir, fileName(base, logSuffix)))
}

// recoverSwap completes or discards an interrupted swap. Digits sort before letters, so it finds a
// committed swap before that swap's indexes.
func (f logDir) recoverSwap() error {
	entries, err := f.fs.ReadDir(f.dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		base, suffix, ok := parseName(e.Name())
		if !ok || !strings.HasSuffix(suffix, swapSuffix) {
			continue
		}
		if end, _, committed := parseName(suffix[1:]); !committed {
			err = removeIfThere(f.fs, path.Join(f.dir, e.Name()))
		} else if err = f.fs.SyncDir(f.dir); err == nil { // a killed process may not have synced the commit
			err = f.resumeSwap(base, end, entries)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
