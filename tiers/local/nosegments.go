package local

import (
	"path"
	"strings"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// HasNoSegments reports whether no segment of the history is on disk.
func HasNoSegments(f fsys.FS, dir string, gen tiers.HistoryGen) (bool, error) {
	entries, err := f.ReadDir(genDir(dir, gen))
	if isNotExist(err) {
		return true, nil
	}
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), logSuffix) {
			return false, nil
		}
	}
	return true, err
}

// IntactEnd returns the end of a history whose segment files have all offsets from the given one on. It is NoOffset
// if there is no segment, one is missing, or one cannot be read. It reads only batch headers, and changes nothing.
// Until the log is opened, a crash can make it appear shorter than it is.
func IntactEnd(f fsys.FS, dir string, gen tiers.HistoryGen, from tiers.Offset) tiers.Offset {
	dir = genDir(dir, gen)
	bases, err := basesFrom(f, dir, from)
	if err != nil || len(bases) == 0 || bases[0] > from {
		return tiers.NoOffset
	}
	end := bases[0]
	for _, base := range bases {
		if base != end { // even compaction keeps the last batch of a segment
			return tiers.NoOffset
		}
		if end, err = endOfFile(f, path.Join(dir, fileName(base, logSuffix)), base); err != nil {
			return tiers.NoOffset
		}
	}
	return end
}

// Held returns the offsets that the segment files of a history have, from the file that holds the given offset on.
// Like IntactEnd it changes nothing, and it leaves out what it cannot read. An empty file gives an empty range.
func Held(f fsys.FS, dir string, gen tiers.HistoryGen, from tiers.Offset) (held []Range) {
	dir = genDir(dir, gen)
	bases, _ := basesFrom(f, dir, from)
	for _, base := range bases {
		end, err := endOfFile(f, path.Join(dir, fileName(base, logSuffix)), base)
		switch n := len(held); {
		case err != nil:
		case n > 0 && held[n-1].To >= base:
			held[n-1].To = max(held[n-1].To, end)
		default:
			held = append(held, Range{From: base, To: end})
		}
	}
	return held
}

// basesFrom returns the base offsets of the segment files in dir, beginning with the last one at or below from.
func basesFrom(f fsys.FS, dir string, from tiers.Offset) (bases []tiers.Offset, _ error) {
	entries, err := f.ReadDir(dir)
	for _, e := range entries { // names sort by offset
		if base, suffix, ok := parseName(e.Name()); ok && suffix == logSuffix {
			if base <= from {
				bases = bases[:0]
			}
			bases = append(bases, base)
		}
	}
	return bases, err
}

// endOfFile returns the offset after the complete batches at the start of a segment file.
func endOfFile(f fsys.FS, name string, base tiers.Offset) (tiers.Offset, error) {
	return eachHeader(f, name, base, func(batch.Header, []byte) {})
}

// eachHeader is endOfFile, and passes the header of each of those batches to visit. The next one overwrites its bytes.
func eachHeader(f fsys.FS, name string, base tiers.Offset, visit func(batch.Header, []byte)) (tiers.Offset, error) {
	file, err := f.OpenFile(name, openRead, 0)
	if err != nil {
		return 0, err
	}
	defer func() { _ = file.Close() }() // it was only read
	info, err := file.Stat()
	if err != nil {
		return 0, err
	}
	end, header := base, make([]byte, batch.HeaderSize)
	for at := int64(0); at+batch.HeaderSize <= info.Size(); {
		if n, err := file.ReadAt(header, at); n < len(header) {
			return 0, err
		}
		h, torn := batch.Parse(header)
		if torn != nil || h.BaseOffset < end || at+h.Size() > info.Size() {
			break
		}
		visit(h, header)
		at, end = at+h.Size(), h.Next()
	}
	return end, nil
}
