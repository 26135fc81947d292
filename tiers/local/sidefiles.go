package local

import (
	"errors"
	"io/fs"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// writeSideFiles writes and syncs a segment's in-memory indexes. The last time index entry gets the
// largest timestamp. The directory entries become durable with the next SyncDir.
func (l *Log) writeSideFiles(s *segment) error {
	s.mu.Lock()
	if !s.closed {
		s.addTime()
	}
	offsets, times, aborted := s.offsets, s.times, s.aborted
	s.mu.Unlock()
	if err := l.writeFile(s.path(indexSuffix), encodeOffsetIndex(offsets)); err != nil {
		return err
	}
	if err := l.writeFile(s.path(timeSuffix), encodeTimeIndex(times)); err != nil {
		return err
	}
	if len(aborted) == 0 {
		return l.removeFile(s.path(txnSuffix))
	}
	return l.writeFile(s.path(txnSuffix), encodeTxnIndex(aborted))
}

// toFiles switches readers to the index files, which must be complete.
func (s *segment) toFiles() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.indexBytes = max(int64(len(s.offsets))*offsetEntrySize, int64(len(s.times))*timeEntrySize)
	s.closed, s.offsets, s.times = true, nil, nil
}

// writeSnapshot writes a producer snapshot atomically, and syncs the directory. The file that it replaces
// may be the only copy of the state, because the segments below it may have been evicted.
func (l *Log) writeSnapshot(at tiers.Offset, b []byte) error {
	return l.replaceFile(l.snapshotPath(at), b)
}

// replaceFile writes a file that recovery cannot validate or rebuild. A failure leaves the old one.
func (f logDir) replaceFile(name string, b []byte) error {
	if err := fsys.WriteFileAtomic(f.fs, name, b, filePerm); err != nil {
		return tiers.E(tiers.StorageFailed, "write", name, "%w", err)
	}
	return nil
}

// writeFile writes and syncs a file in place. The write is not atomic, so recovery must validate
// the file.
func (f logDir) writeFile(name string, b []byte) error {
	file, err := f.fs.OpenFile(name, openCreate, filePerm)
	if err == nil {
		if _, err = file.Write(b); err == nil {
			err = file.Sync()
		}
		if cerr := file.Close(); err == nil {
			err = cerr
		}
	}
	if err != nil {
		return tiers.E(tiers.StorageFailed, "write", name, "%w", err)
	}
	return nil
}

func (l *Log) removeFile(name string) error {
	if err := removeIfThere(l.o.FS, name); err != nil {
		return tiers.E(tiers.StorageFailed, "remove", name, "%w", err)
	}
	return nil
}

func removeIfThere(fsy fsys.FS, name string) error {
	if err := fsy.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
