package local

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math"
	"path"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// The format of the commit journal is in docs/internals/format/checkpoints.md.
const (
	journalSuffix  = ".journal"
	journalVersion = 1
	entryHeader    = 22
)

// journalEntry locates a copy of bytes of a segment.
type journalEntry struct {
	source   int64 // in the journal file
	position int64 // in the segment
	length   int
}

func (d *Disk) journalPath(number int64) string {
	return path.Join(d.dir, fileName(tiers.Offset(number), journalSuffix))
}

func entryChecksum(entry []byte) uint32 {
	return crc32.Checksum(entry[crc32.Size:], crc32.MakeTable(crc32.Castagnoli))
}

// encodeEntry builds the entry for the bytes [from, to) of a segment, reusing the memory of b.
func encodeEntry(b []byte, name string, segment io.ReaderAt, from, to int64) ([]byte, error) {
	size := entryHeader + len(name) + int(to-from)
	b = slices.Grow(b[:0], size)[:size]
	binary.BigEndian.PutUint32(b[4:], uint32(size))
	binary.BigEndian.PutUint32(b[8:], journalVersion)
	binary.BigEndian.PutUint32(b[12:], uint32(from))
	binary.BigEndian.PutUint16(b[16:], uint16(len(name)))
	binary.BigEndian.PutUint32(b[18:], entryChecksum(b[:18]))
	_, err := segment.ReadAt(b[entryHeader+copy(b[entryHeader:], name):], from)
	binary.BigEndian.PutUint32(b, entryChecksum(b))
	return b, err
}

// scanJournal returns the valid entries by segment, and whether it met a torn or corrupt one. It
// continues after such an entry only if the header is intact. Searching for the next entry instead
// could find one that a producer has embedded in a record.
func scanJournal(file io.Reader) (entries map[string][]journalEntry, corrupt bool, _ error) {
	entries = map[string][]journalEntry{}
	r := bufio.NewReaderSize(file, entryHeader+math.MaxUint16+maxJournalEntry)
	for at := int64(0); ; {
		b, err := r.Peek(entryHeader)
		if err != nil || binary.BigEndian.Uint32(b[18:]) != entryChecksum(b[:18]) {
			return entries, corrupt || len(bytes.Trim(b, "\x00")) > 0, exceptEOF(err)
		}
		size, dataAt := int(binary.BigEndian.Uint32(b[4:])), entryHeader+int(binary.BigEndian.Uint16(b[16:]))
		if version := binary.BigEndian.Uint32(b[8:]); version != journalVersion || size < dataAt || size-dataAt > maxJournalEntry {
			return nil, false, fmt.Errorf("a commit journal entry has an unsupported format (version %d, %d bytes): start the Strandline release that wrote it", version, size)
		}
		if b, err = r.Peek(size); err != nil {
			return entries, true, exceptEOF(err)
		}
		switch segment := string(b[entryHeader:dataAt]); {
		case binary.BigEndian.Uint32(b) != entryChecksum(b):
			corrupt = true
		case !fs.ValidPath(segment) || !strings.HasSuffix(segment, logSuffix):
			return nil, false, fmt.Errorf("a commit journal entry refers to %q, which is not a segment file in the data directory", segment)
		default:
			entries[segment] = append(entries[segment], journalEntry{at + int64(dataAt), int64(binary.BigEndian.Uint32(b[12:])), size - dataAt})
		}
		_, _ = r.Discard(size) // cannot fail after Peek
		at += int64(size)
	}
}

func exceptEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// recoverJournal replays and deletes the files that a crash left behind.
func (d *Disk) recoverJournal() error {
	list, err := d.fs.ReadDir(d.dir)
	if err != nil {
		return err
	}
	for _, e := range list {
		if _, suffix, _ := parseName(e.Name()); suffix != journalSuffix {
			continue
		}
		name := path.Join(d.dir, e.Name())
		// A clean shutdown leaves no journal, so one of the two files is from another time.
		if clean, err := d.readCheckpoint(cleanFile); err != nil {
			return err
		} else if len(clean) > 0 {
			return fmt.Errorf("commit journal %s exists although a clean shutdown removes it, and replaying it could overwrite newer records: move it away; if you restored a backup over this directory, restore it into an empty one instead", name)
		}
		if err := d.replayJournal(name); err != nil {
			return fmt.Errorf("replay commit journal %s: %w; keep the file, which may hold the only copy of acknowledged records", name, err)
		}
		if err := cmp.Or(d.fs.Remove(name), d.fs.SyncDir(d.dir)); err != nil {
			return err
		}
	}
	return nil
}

// replayJournal writes a file's entries to their segments and syncs them.
func (d *Disk) replayJournal(name string) error {
	file, err := d.fs.OpenFile(name, openRead, 0)
	if isNotExist(err) {
		return nil
	} else if err != nil {
		return err
	}
	defer closeAll([]fsys.File{file})
	entries, corrupt, err := scanJournal(file)
	if err != nil {
		return err
	}
	if corrupt {
		d.out.Warn("skipping torn or corrupt entries of the commit journal", "file", name)
	}
	return eachSegment(entries, func(segment string, entries []journalEntry) error {
		return d.replaySegment(file, path.Join(d.dir, segment), entries, corrupt)
	})
}

// replaySegment restores one segment, unless it was deleted. If gaps is set, skipped entries leave
// zeros for recovery to find. Otherwise a gap means that the segment has lost synced bytes.
func (d *Disk) replaySegment(journal io.ReaderAt, name string, entries []journalEntry, gaps bool) error {
	f, err := d.fs.OpenFile(name, openWrite, 0)
	if isNotExist(err) {
		return nil
	} else if err != nil {
		return err
	}
	defer closeAll([]fsys.File{f})
	info, err := f.Stat()
	if err != nil {
		return err
	}
	var b []byte
	size := info.Size()
	for _, e := range entries {
		if e.position > size {
			d.out.Error("acknowledged records are lost: neither the segment file nor the commit journal has them", "file", name, "position", size, "end_position", e.position)
			if !gaps {
				break
			}
		}
		b = slices.Grow(b[:0], e.length)[:e.length]
		if n, err := journal.ReadAt(b, e.source); n < len(b) {
			return err
		}
		if _, err := f.WriteAt(b, e.position); err != nil {
			return err
		}
		size = max(size, e.position+int64(e.length))
	}
	return f.SyncData()
}
