package importer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// segmentFile is a .log file. Its indexes are not used, because they are unreliable after a crash.
type segmentFile struct {
	path       string
	base, next tiers.Offset
	size       int64 // of the complete batches
}

// fileError distinguishes a failed read from an error of the visitor.
type fileError struct{ error }

// window reads a file in pieces of at least ahead bytes.
type window struct {
	file   io.ReaderAt
	size   int64
	buffer []byte
	from   int64 // position of the buffer
}

// at returns n bytes, or fewer at the end of the file. They are valid until the next call.
func (w *window) at(position, n, ahead int64) ([]byte, error) {
	n = min(n, w.size-position)
	if position < w.from || position+n > w.from+int64(len(w.buffer)) {
		length := int(min(max(n, ahead), w.size-position))
		w.buffer, w.from = slices.Grow(w.buffer[:0], length)[:length], position
		if _, err := w.file.ReadAt(w.buffer, position); err != nil {
			return nil, fileError{err}
		}
	}
	return w.buffer[position-w.from:][:n], nil
}

// batchAt returns the batch at a position, with its bytes if it is wanted, and its size in the file.
func (w *window) batchAt(position int64, wanted func(batch.Header) bool) (b batch.Batch, size int64, _ error) {
	head, err := w.at(position, batch.HeaderSize, 8<<10)
	if err != nil {
		return b, 0, err
	}
	size = legacySize(head)
	legacy := size > 0 // its offsets are known only once it is decoded
	if !legacy {
		b.Header, err = parseHeader(head)
		size = b.Size()
	}
	if err == nil && size > min(w.size-position, client.MaxImportBytes) {
		err = errIncomplete
	}
	if err == nil && (legacy || wanted(b.Header)) {
		var whole []byte
		if whole, err = w.at(position, size, 256<<10); err != nil {
			return b, 0, err
		}
		b, _, err = firstBatch(whole)
	}
	if err != nil {
		return b, 0, invalidBatch{err}
	}
	if !wanted(b.Header) {
		b.Bytes = nil
	}
	return b, size, nil
}

// walk calls f for each batch in the first size bytes of a file. Only batches that wanted selects have
// their bytes, with a verified checksum. It returns the position after the last batch that f accepted.
func walk(
	path string, size int64, wanted func(batch.Header) bool, f func(batch.Batch) error,
) (position int64, _ error) {
	file, err := os.Open(path)
	if err != nil {
		return 0, fileError{err}
	}
	defer func() { _ = file.Close() }() // it was only read
	for w := (window{file: file, size: size}); position < size; {
		b, length, err := w.batchAt(position, wanted)
		if err != nil {
			return position, err
		}
		if err := f(b); err != nil {
			return position, err
		}
		position += length
	}
	return position, nil
}

// explain adds the place to an error that walk found in the file.
func (s segmentFile) explain(err error, position int64, offset tiers.Offset) error {
	if _, ok := errors.AsType[invalidBatch](err); ok {
		return permanent("%s, byte %d, offset %d: %w", s.path, position, offset, err)
	}
	if _, ok := errors.AsType[fileError](err); ok {
		return permanent("read %s: %w", s.path, err)
	}
	return err
}

type span struct{ from, to tiers.Offset } // half open

// partitionLog is a partition's directory.
type partitionLog struct {
	segments   []segmentFile
	start, end tiers.Offset
	epoch      tiers.LeaderEpoch      // the newest
	aborted    map[int64][]span       // by producer, in order; includes the open transactions
	open       map[int64]tiers.Offset // first offsets of the transactions without a marker
	hole       span                   // the first offsets that are in no batch
	tornBytes  int64                  // follow the last complete batch
	saved      []string               // files that a node has dropped from the log; see tiers.IsSaved
}

// scanLog reads the batch headers of a directory. The last segment may end with garbage at or above
// the offset durable, as it does after a crash.
func scanLog(ctx context.Context, dir string, durable tiers.Offset) (*partitionLog, error) {
	segments, saved, err := listSegments(dir)
	if err != nil {
		return nil, err
	}
	l := &partitionLog{
		segments: segments, saved: saved,
		epoch: tiers.NoEpoch, aborted: map[int64][]span{}, open: map[int64]tiers.Offset{},
	}
	if len(segments) > 0 {
		l.start, l.end = segments[0].base, segments[0].base
	}
	for i := range l.segments {
		s := &l.segments[i]
		if err := l.advance(s.base); err != nil {
			return nil, s.explain(err, 0, s.base)
		}
		position, err := walk(s.path, s.size, batch.Header.Control, func(b batch.Batch) error {
			return errors.Join(ctx.Err(), l.scanBatch(b, s.base))
		})
		if _, invalid := errors.AsType[invalidBatch](err); invalid && i == len(segments)-1 && l.end >= durable {
			l.tornBytes, s.size = s.size-position, position
		} else if err != nil {
			return nil, s.explain(err, position, l.end)
		}
		s.next = l.end
	}
	for producer, from := range l.open {
		l.aborted[producer] = append(l.aborted[producer], span{from, l.end})
	}
	return l, nil
}

func listSegments(dir string) (out []segmentFile, saved []string, _ error) {
	entries, err := os.ReadDir(dir) // sorted by name, and therefore by offset
	if err != nil {
		return nil, nil, err
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if strings.HasSuffix(path, ".log.swap") {
			return nil, nil, fmt.Errorf("%s: the broker stopped during a compaction: start it and stop it cleanly", path)
		}
		if tiers.IsSaved(path) {
			saved = append(saved, path)
		}
		digits, isLog := strings.CutSuffix(e.Name(), ".log")
		base, err := strconv.ParseUint(digits, 10, 62)
		if !isLog || len(digits) != 20 || err != nil {
			continue
		}
		info, err := os.Stat(path)
		if err != nil {
			return nil, nil, err
		}
		out = append(out, segmentFile{path: path, base: tiers.Offset(base), size: info.Size()})
	}
	return out, saved, nil
}

// advance moves the end to the base of a segment or batch.
func (l *partitionLog) advance(to tiers.Offset) error {
	if to < l.end {
		return invalidBatch{fmt.Errorf("offset %d is out of order: the preceding records end at %d", to, l.end)}
	}
	if to > l.end && l.hole == (span{}) {
		l.hole = span{l.end, to}
	}
	l.end = to
	return nil
}

func (l *partitionLog) scanBatch(b batch.Batch, segment tiers.Offset) error {
	if b.LastOffsetDelta < 0 || b.BaseOffset-segment > math.MaxInt32-tiers.Offset(b.LastOffsetDelta) {
		return invalidBatch{fmt.Errorf("the batch's offsets, from %d on, do not fit the segment", b.BaseOffset)}
	}
	marker, err := markerOf(b)
	if err != nil {
		return invalidBatch{err}
	}
	if err := l.advance(b.BaseOffset); err != nil {
		return err
	}
	l.end, l.epoch = b.Next(), max(l.epoch, b.LeaderEpoch)
	switch from, open := l.open[b.ProducerID]; {
	case marker != noMarker:
		if open && marker == abortMarker {
			l.aborted[b.ProducerID] = append(l.aborted[b.ProducerID], span{from, b.BaseOffset})
		}
		delete(l.open, b.ProducerID)
	case !open && b.Transactional() && !b.Control() && b.Count > 0:
		l.open[b.ProducerID] = b.BaseOffset
	}
	return nil
}

func (l *partitionLog) committed(h batch.Header) bool {
	if h.Control() || !h.Transactional() {
		return !h.Control()
	}
	spans := l.aborted[h.ProducerID]
	i := sort.Search(len(spans), func(i int) bool { return spans[i].to > h.BaseOffset })
	return i == len(spans) || spans[i].from > h.BaseOffset
}

func (l *partitionLog) read(ctx context.Context, from, to tiers.Offset, f visitor) error {
	wanted := func(h batch.Header) bool { return h.Next() > from && h.BaseOffset < to }
	for _, s := range l.segments {
		if s.next <= from || s.base >= to {
			continue
		}
		next := s.base
		position, err := walk(s.path, s.size, wanted, func(b batch.Batch) error {
			if next = b.Next(); b.Bytes == nil || ctx.Err() != nil {
				return ctx.Err()
			}
			return f(b, l.committed(b.Header))
		})
		if err != nil {
			return s.explain(err, position, next)
		}
	}
	return nil
}
