package local

// The recovery point can be stale or missing, so it cannot prove that invalid bytes above it are an
// interrupted write. This file looks for evidence in the segments.

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"path"
	"slices"
	"strconv"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// sectorSize is the smallest unit that a power failure leaves unwritten.
const sectorSize = 512

// nextBatch returns the batch at pos if it continues the log. The CRC does not cover the leader
// epoch, so a wrong value must not be blamed on the batches that follow it.
func (r *rescan) nextBatch(w *walker, pos int64) (batch.Header, []byte, error) {
	h, b, err := w.following(pos, r.next)
	if err != nil {
		return h, nil, err
	}
	if h.LeaderEpoch >= 0 && h.LeaderEpoch < r.ends.Last() {
		if saved, err := decodeEpochs(r.onDisk); err == nil && r.next < r.o.OnlyCopyBelow && saved.EpochFor(h.BaseOffset) == h.LeaderEpoch {
			r.ends = saved.TruncateEnd(h.Next())
		} else if r.next >= r.point {
			return h, nil, damage{pos, "the batch has an older leader epoch than the previous batch"}
		}
	}
	return h, b, nil
}

// mayTruncate reports whether the log is to end at the invalid bytes at pos of segment i.
func (r *rescan) mayTruncate(i int, w *walker, pos int64) (bool, error) {
	switch {
	case r.next < r.point:
		return false, nil
	case r.next >= r.o.OnlyCopyBelow:
		return true, nil
	case i+1 < len(r.found): // a segment is synced before the next one is created
		return false, nil
	}
	h, at, found, err := w.resync(pos, w.end, r.next+1, w.upto)
	if err != nil {
		return false, err
	}
	if !found {
		end, err := r.writtenEnd(w, pos)
		r.point = max(r.point, end) // the next segment starts after the corrupt batches
		return end == r.next, err
	}
	for o := range r.snapshots {
		if o > h.BaseOffset { // the log is synced before a producer snapshot is written
			return false, nil
		}
	}
	torn, err := r.hasUnwrittenSector(w, pos, at)
	if err == nil && !torn {
		torn, err = embeds(w, pos, at)
	}
	return torn, err
}

// writtenEnd returns the end offset of the corrupt batches at pos that were written completely. The
// record count confirms the offsets, since the CRC cannot.
func (r *rescan) writtenEnd(w *walker, pos int64) (tiers.Offset, error) {
	for end := r.next; ; {
		h, err := w.header(pos, end)
		if errors.As(err, new(damage)) {
			return end, nil
		}
		if err != nil || h.BaseOffset != end || h.Count != h.LastOffsetDelta+1 {
			return end, err
		}
		if torn, err := r.hasUnwrittenSector(w, pos, pos+h.Size()); torn || err != nil {
			return end, err
		}
		pos, end = pos+h.Size(), h.Next()
	}
}

// saveTail copies the bytes that recovery is about to truncate, because corruption can look like an
// interrupted write. A full disk must not prevent the recovery, so a failure is only logged.
func (r *rescan) saveTail(w *walker, pos int64) {
	if r.next >= r.o.OnlyCopyBelow {
		return
	}
	name := r.savedName(r.next)
	if err := r.copyFile(name, io.NewSectionReader(w.r, pos, w.end-pos)); err != nil {
		r.o.Log.Error("failed to save a copy of the invalid end of the log before truncating it", "file", name, "err", err)
	} else {
		r.o.Log.Warn("saved a copy of the invalid end of the log before truncating it; after a crash, the usual cause is an interrupted write", "file", name)
	}
}

// savedName returns an unused path for truncated bytes that start at offset o.
func (f logDir) savedName(o tiers.Offset) string {
	for n, suffix := 2, ""; ; n, suffix = n+1, "."+strconv.Itoa(n) {
		name := path.Join(f.dir, fileName(o, ".truncated"+suffix+straySuffix))
		if _, err := f.fs.Stat(name); err != nil {
			return name
		}
	}
}

// hasUnwrittenSector reports whether a sector that overlaps [pos, end) has only zeros from pos on.
func (r *rescan) hasUnwrittenSector(w *walker, pos, end int64) (bool, error) {
	baseOffset := binary.BigEndian.AppendUint64(nil, uint64(r.next)) // starts with zeros
	for pos < end {
		b, err := w.view(pos, min(sectorSize-pos%sectorSize, w.end-pos))
		if err != nil || slices.Max(b) == 0 && !bytes.HasPrefix(baseOffset, b) {
			return true, err
		}
		pos += int64(len(b))
	}
	return false, nil
}

// embeds reports whether the valid batch at inner is only record data of a partial batch at pos.
func embeds(w *walker, pos, inner int64) (bool, error) {
	b, err := w.view(pos, batch.HeaderSize)
	if err != nil {
		return false, err
	}
	if h, invalid := batch.Parse(b); invalid == nil && h.Magic == 2 && pos+h.Size() > w.end && inner-pos >= batch.HeaderSize {
		if b, err = w.view(pos, inner-pos); err != nil {
			return false, err
		}
		// If only the length field is corrupt, the CRC matches the bytes up to inner.
		const lengthAt, lengthEnd = 8, 12
		b = slices.Clone(b)
		binary.BigEndian.PutUint32(b[lengthAt:], uint32(len(b)-lengthEnd))
		return !batch.VerifyCRC(b), nil
	}
	return false, nil
}

func (f logDir) copyFile(name string, from io.Reader) error {
	file, err := f.fs.OpenFile(name, openCreate, filePerm)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, from)
	if err = errors.Join(err, file.Sync(), file.Close(), f.fs.SyncDir(f.dir)); err != nil {
		return errors.Join(err, removeIfThere(f.fs, name))
	}
	return nil
}
