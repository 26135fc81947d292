package sqlite

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"

	"github.com/strandline-io/strandline/gateway/internal/advice"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// SQLite replays a WAL up to the first invalid frame and silently ignores the rest. That is
// correct for a torn transaction, but loses acknowledged commits if the WAL is missing or corrupt
// in the middle. Both are checked before SQLite opens the file. Format:
// https://sqlite.org/fileformat2.html#walformat

const (
	walSuffix    = "-wal"
	loggedSuffix = "-logged" // an empty marker file that exists while the WAL is required
	walHeader    = 32
	frameHeader  = 24
	pageSize     = 4096
	walMagic     = 0x377f0682 // words of the checksums are little endian; with the lowest bit set, big endian
	walMagicMask = 0xfffffffe
)

// checkWAL fails if the WAL has lost durable transactions. Each commit is synced before the next
// begins, so at most one can be torn: two commits after an invalid frame prove data loss.
//
// It truncates the invalid tail before SQLite appends, or the next check would mistake the stale
// frames for lost commits.
func (s *Store) checkWAL() error {
	d := s.disk
	if _, err := d.fs.Stat(d.path); errors.Is(err, fs.ErrNotExist) {
		return d.cutLog(0) // the WAL belongs to a deleted database file, so start a new one
	}
	raw, err := fsys.ReadFile(d.fs, d.path+walSuffix)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	missing := err != nil
	// The header was synced before the marker file was created, and it fits in one sector, so a
	// crash leaves either the old header or the new one.
	_, err = d.fs.Stat(d.path + loggedSuffix)
	needed := err == nil && !s.o.AcceptLoss
	if len(raw) < walHeader {
		if merged, err := d.merged(); err != nil {
			return err
		} else if needed && !merged {
			return s.lost("the write-ahead log is missing or empty")
		}
		if missing {
			return d.unmarkLog()
		}
		return d.cutLog(0)
	}
	w := walOf(raw)
	at := w.validEnd()
	if at == 0 && needed {
		return s.lost("the write-ahead log is corrupt at byte 0")
	}
	if behind := w.commits(at); behind > 1 && !s.o.AcceptLoss {
		return s.lost("the write-ahead log is corrupt at byte %d, and committed transactions follow that point (%d)", at, behind)
	}
	if mismatched, err := d.mismatched(w, at); err != nil {
		return err
	} else if mismatched && !s.o.AcceptLoss {
		return s.lost("the write-ahead log does not match the database file: one of them was restored from a copy")
	} else if mismatched {
		at = 0 // an older database file is consistent without the WAL
	}
	if at == len(raw) {
		return nil
	}
	return d.cutLog(int64(at))
}

func (s *Store) lost(format string, args ...any) error {
	missing := tiers.E(tiers.StorageFailed, "", s.disk.path+walSuffix,
		"committed transactions are missing from the control database: %s", fmt.Sprintf(format, args...))
	return advice.RecoverBy(missing,
		"restore the file; or "+rebuildAdvice+"; `strandline serve --take-over` continues with the remaining data")
}

// markLog creates the marker file, which declares that the WAL is required.
func (d *disk) markLog() error {
	f, err := d.fs.OpenFile(d.path+loggedSuffix, os.O_CREATE|os.O_WRONLY, 0o600)
	if err == nil {
		err = f.Close()
	}
	if err != nil {
		return err
	}
	return d.synced(d.fs.SyncDir(path.Dir(d.path)))
}

// cutLog truncates the WAL at a byte offset. Offset 0 removes it.
func (d *disk) cutLog(at int64) error {
	if at == 0 {
		if err := d.unmarkLog(); err != nil {
			return err
		}
		if err := d.fs.Remove(d.path + walSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return d.synced(d.fs.SyncDir(path.Dir(d.path)))
	}
	f, err := d.fs.OpenFile(d.path+walSuffix, os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(at), d.synced(f.Sync()), f.Close())
}

// unmarkLog removes the marker file, so that the WAL may be deleted.
func (d *disk) unmarkLog() error {
	if err := d.fs.Remove(d.path + loggedSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return d.synced(d.fs.SyncDir(path.Dir(d.path)))
}

// wal is a write-ahead log in memory.
type wal struct {
	raw   []byte
	order binary.ByteOrder
	salts string // identify this log's frames; frames with other salts remain from an earlier log
}

func walOf(raw []byte) wal {
	w := wal{raw: raw, order: binary.LittleEndian, salts: string(raw[16:24])}
	if raw[3]&1 == 1 {
		w.order = binary.BigEndian
	}
	return w
}

// frame returns the frame at a byte offset, or nil if no complete frame is there.
func (w wal) frame(at int) []byte {
	if at+frameHeader+pageSize > len(w.raw) {
		return nil
	}
	return w.raw[at : at+frameHeader+pageSize]
}

// validEnd returns the position of the first invalid frame, or 0 if the header is invalid.
func (w wal) validEnd() int {
	sum := w.sum([2]uint32{}, w.raw[:24])
	if binary.BigEndian.Uint32(w.raw)&walMagicMask != walMagic || !same(sum, w.raw[24:]) {
		return 0
	}
	at := walHeader
	for f := w.frame(at); f != nil && string(f[8:16]) == w.salts; f = w.frame(at) {
		sum = w.sum(w.sum(sum, f[:8]), f[frameHeader:])
		if !same(sum, f[16:]) {
			break
		}
		at += len(f)
	}
	return at
}

// commits counts this log's transactions that end at or after a byte offset.
func (w wal) commits(at int) (n int) {
	at = max(at, walHeader)
	for f := w.frame(at); f != nil; f = w.frame(at) {
		if string(f[8:16]) == w.salts && binary.BigEndian.Uint32(f[4:]) != 0 {
			n++
		}
		at += len(f)
	}
	return n
}

// sum extends SQLite's checksum over b, whose length is a multiple of 8.
func (w wal) sum(s [2]uint32, b []byte) [2]uint32 {
	for ; len(b) >= 8; b = b[8:] {
		s[0] += w.order.Uint32(b) + s[1]
		s[1] += w.order.Uint32(b[4:]) + s[0]
	}
	return s
}

func same(sum [2]uint32, stored []byte) bool {
	return binary.BigEndian.Uint32(stored) == sum[0] && binary.BigEndian.Uint32(stored[4:]) == sum[1]
}
