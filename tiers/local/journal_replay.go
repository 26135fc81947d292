package local

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// The format of the commit journal is in docs/format/checkpoints.md.
const (
	journalSuffix  = ".journal"
	journalVersion = 1
	entryHeader    = 18
)

// journalEntry is a copy of bytes of a segment.
type journalEntry struct {
	segment  string // path in the data directory
	position int64
	data     []byte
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
	_, err := segment.ReadAt(b[entryHeader+copy(b[entryHeader:], name):], from)
	binary.BigEndian.PutUint32(b, entryChecksum(b))
	return b, err
}

// decodeJournal returns the entries up to the first incomplete one, which was not acknowledged.
func decodeJournal(b []byte) (entries []journalEntry, _ error) {
	for len(b) >= entryHeader {
		size := int64(binary.BigEndian.Uint32(b[4:]))
		if size < entryHeader || size > int64(len(b)) || binary.BigEndian.Uint32(b) != entryChecksum(b[:size]) {
			break
		}
		if version := binary.BigEndian.Uint32(b[8:]); version != journalVersion {
			return nil, fmt.Errorf("format version %d is unknown: start the release that wrote it", version)
		}
		dataAt := min(size, entryHeader+int64(binary.BigEndian.Uint16(b[16:])))
		e := journalEntry{string(b[entryHeader:dataAt]), int64(binary.BigEndian.Uint32(b[12:])), b[dataAt:size]}
		if !fs.ValidPath(e.segment) || !strings.HasSuffix(e.segment, logSuffix) {
			return nil, fmt.Errorf("%q is not a segment of the data directory", e.segment)
		}
		entries, b = append(entries, e), b[size:]
	}
	return entries, nil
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
		if err := d.replayJournal(name); err != nil {
			return fmt.Errorf("replay commit journal %s: %w", name, err)
		}
		if err := cmp.Or(d.fs.Remove(name), d.fs.SyncDir(d.dir)); err != nil {
			return err
		}
	}
	return nil
}

// replayJournal writes a file's entries to their segments and syncs them. It skips deleted segments,
// and leaves one that has lost earlier bytes to recovery, which reports it.
func (d *Disk) replayJournal(name string) error {
	content, err := fsys.ReadFile(d.fs, name)
	if err != nil && !isNotExist(err) {
		return err
	}
	entries, err := decodeJournal(content)
	if err != nil {
		return err
	}
	segments := map[string]fsys.File{}
	defer func() { closeAll(slices.Collect(maps.Values(segments))) }()
	for _, e := range entries {
		f := segments[e.segment]
		if f == nil {
			if f, err = d.fs.OpenFile(path.Join(d.dir, e.segment), openWrite, 0); isNotExist(err) {
				continue
			} else if err != nil {
				return err
			}
			segments[e.segment] = f
		}
		info, err := f.Stat()
		if err == nil && e.position <= info.Size() {
			_, err = f.WriteAt(e.data, e.position)
		}
		if err != nil {
			return err
		}
	}
	return syncAll(slices.Collect(maps.Values(segments)))
}
