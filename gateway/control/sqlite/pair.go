package sqlite

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
)

// SQLite applies its WAL to the database file without checking that they belong together. If
// either is an older copy, transactions are silently lost or the file is corrupted. Each
// transaction therefore increments a counter in the first page, which puts it in the WAL too. A
// matching WAL continues from the file's counter or overlaps it. A checkpoint writes that page
// last, so the file has every transaction that it counts.

// countAt is the offset of the counter in the first page. SQLite calls it user_version:
// https://sqlite.org/fileformat2.html#user_version_number
const countAt = 60

// headLen is the length of SQLite's header. writerAt is the position of the library version,
// which is informational.
const (
	headLen  = 100
	writerAt = 96
)

// sign overwrites SQLite's library version with our marker. If the marker is missing, another
// SQLite, such as the shell, wrote the first page and checkpointed the whole WAL.
func sign(first []byte) []byte {
	first = slices.Clone(first)
	binary.BigEndian.PutUint32(first[writerAt:], applicationID)
	return first
}

// merged reports whether another SQLite wrote the file last.
func (d *disk) merged() (bool, error) {
	head, err := d.head()
	return len(head) == headLen && binary.BigEndian.Uint32(head[writerAt:]) != applicationID, err
}

// own signs a file that another SQLite wrote last. From then on, its WAL is required.
func (d *disk) own() error {
	if merged, err := d.merged(); !merged || err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}
	f, err := d.fs.OpenFile(d.path, os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(binary.BigEndian.AppendUint32(nil, applicationID), writerAt)
	return errors.Join(err, d.synced(f.SyncData()), f.Close())
}

// head returns the file's header, which is shorter if the file is incomplete.
func (d *disk) head() ([]byte, error) {
	f, err := d.fs.OpenFile(d.path, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	head := make([]byte, headLen)
	n, err := f.ReadAt(head, 0)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return head[:n], errors.Join(err, f.Close())
}

// count increments the counter in the open transaction. The caller increments d.commits after the
// commit.
func (d *db) count() error {
	return d.conn.Exec(fmt.Sprintf("PRAGMA user_version = %d", d.commits+1))
}

// begin gives a new file an arbitrary initial counter, so that another database's WAL does not
// match. It runs before the WAL exists.
func (d *db) begin() error {
	pages, err := d.number("PRAGMA page_count")
	if err != nil || pages > 0 {
		return err
	}
	id, err := control.RandomID(nil)
	if err != nil {
		return err
	}
	return d.conn.Exec(fmt.Sprintf("PRAGMA user_version = %d", int32(binary.BigEndian.Uint32(id[:])))) //nolint:gosec // any number
}

// readCount loads the transaction counter.
func (d *db) readCount() error {
	n, err := d.number("PRAGMA user_version")
	d.commits = int32(n) //nolint:gosec // it has 32 bits, and begins again after the last
	return err
}

// mismatched reports whether the file and the WAL, whose frames are valid below end, do not belong
// together.
func (d *disk) mismatched(w wal, end int) (bool, error) {
	first, last, ok := w.counts(end)
	if !ok {
		return false, nil
	}
	head, err := d.head()
	if err != nil || len(head) < headLen {
		return true, err // SQLite ignores and removes the WAL of an empty file
	}
	in := int32(binary.BigEndian.Uint32(head[countAt:])) //nolint:gosec // likewise
	return first-in > 1 || last-in < 0, nil
}

// counts returns the first and last counter values among the WAL transactions committed below
// end.
func (w wal) counts(end int) (first, last int32, ok bool) {
	var now int32
	counted := false
	for at := walHeader; at < end; at += frameHeader + pageSize {
		f := w.frame(at)
		if binary.BigEndian.Uint32(f) == 1 {
			now, counted = int32(binary.BigEndian.Uint32(f[frameHeader+countAt:])), true //nolint:gosec // likewise
		}
		if binary.BigEndian.Uint32(f[4:]) == 0 || !counted {
			continue // the transaction continues in a later frame, or has no counter
		}
		if !ok {
			first, ok = now, true
		}
		last = now
	}
	return first, last, ok
}
