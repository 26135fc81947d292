package trash

// Rewriting a segment of the trash without its erased records (TRASH-9).

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/google/uuid"

	"github.com/strandline-io/strandline/gateway/storedlog"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/deleter"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/scanner"
)

// rewriteBytes is the size at which a rewrite begins another segment, so that it needs little memory and no disk.
const rewriteBytes = 16 << 20

// Positions is a set of an object's records, which are numbered from 0 without those of control batches. A request
// holds one for each affected segment, so it stores only the distances between them, mostly in a byte or two.
type Positions struct {
	gaps []byte
	next int64 // follows the last one
}

// Add adds a position above the earlier ones.
func (p *Positions) Add(at int64) {
	p.gaps = binary.AppendUvarint(p.gaps, uint64(at-p.next))
	p.next = at + 1
}

// Empty reports whether the set has no position.
func (p *Positions) Empty() bool { return len(p.gaps) == 0 }

// walk returns a function that reports, for one position after another, whether the set has it.
func (p *Positions) walk() func() bool {
	rest, passed := p.gaps, uint64(0)
	return func() bool {
		gap, n := binary.Uvarint(rest)
		if n == 0 || passed < gap {
			passed++
			return false
		}
		rest, passed = rest[n:], 0
		return true
	}
}

// rewrite stores the records of e that stay, in segments that cover its offsets up to e.keepBelow. It returns none
// if the records are damaged, because no restore could have read those either.
func (b *Bin) rewrite(ctx context.Context, e Erasure, segmentBytes int) ([]tiers.RemoteSegment, error) {
	meta, err := b.metaToRewrite(ctx, e.RemoteSegment)
	if meta == nil {
		return nil, unavailable(err)
	}
	w := &segmentWriter{
		bin: b, original: meta, base: e.Base, from: e.keepFrom, end: e.keepBelow, limit: segmentBytes,
		drops: e.Drop.walk(), decoder: batch.NewDecoder(math.MaxInt32),
	}
	var failure error
	unread := scanner.New(ctx, b.o.Bucket, e.RemoteSegment, meta).Batches(func(next batch.Batch) error {
		failure = w.add(ctx, next)
		return failure
	})
	switch {
	case unread == nil:
		if failure = w.flush(ctx, w.end); failure == nil {
			return w.stored, nil
		}
	case failure == nil && !errors.Is(unread, scanner.ErrDamaged) && !errors.Is(unread, remote.ErrNotFound):
		failure = unavailable(unread)
	}
	for _, s := range w.stored {
		failure = errors.Join(failure, b.deleteSegment(ctx, Topic{}, deleter.FailedRewrite, s))
	}
	return nil, failure
}

// metaToRewrite returns the metadata of a segment, and derives it from the records if it is lost. It returns nil if
// those are damaged or transactional, because new metadata would lack the aborts of transactions that began earlier.
func (b *Bin) metaToRewrite(ctx context.Context, s tiers.RemoteSegment) (*remote.SegmentMeta, error) {
	meta, err := (&storedlog.Log{Bucket: b.o.Bucket}).Meta(ctx, s)
	if !scanner.IsDamage(err) {
		return meta, err
	}
	var transactional bool
	meta, err = partition.ScanRecords(ctx, b.o.Bucket, s, func(h batch.Header) {
		transactional = transactional || h.Transactional()
	})
	switch {
	case scanner.IsDamage(err), err == nil && transactional:
		return nil, nil
	case err != nil:
		return nil, err
	}
	meta.Lineage = meta.Segment.Epochs
	return meta, nil
}

// segmentWriter is one attempt to rewrite a segment.
type segmentWriter struct {
	bin      *Bin
	original *remote.SegmentMeta
	from     tiers.Offset
	end      tiers.Offset
	limit    int
	drops    func() bool
	decoder  *batch.Decoder
	rewriter batch.Rewriter

	base    tiers.Offset // of pending
	pending []byte
	stored  []tiers.RemoteSegment // including one whose upload has failed
}

func (w *segmentWriter) add(ctx context.Context, b batch.Batch) error {
	if b.BaseOffset >= w.end {
		return nil
	}
	if len(w.pending) >= w.limit && b.BaseOffset > w.base {
		if err := w.flush(ctx, b.BaseOffset); err != nil {
			return err
		}
	}
	encoded, err := w.filter(b)
	// Earlier batches could fill a segment that no manifest names, and that would therefore outlast the trash.
	if b.Next() > w.from {
		w.pending = append(w.pending, encoded...)
	}
	return err
}

// filter returns a batch without its erased records, and without those from w.end on.
func (w *segmentWriter) filter(b batch.Batch) ([]byte, error) {
	var kept []batch.Record
	err := w.decoder.Records(b.Bytes, func(r batch.Record) bool {
		if (b.Control() || !w.drops()) && r.Offset < w.end {
			r.Headers = slices.Clone(r.Headers)
			kept = append(kept, r)
		}
		return true
	})
	if err != nil || len(kept) == int(b.Count) && b.Next() <= w.end {
		return b.Bytes, err
	}
	h := b.Header
	h.LastOffsetDelta = int32(min(b.Next(), w.end) - 1 - b.BaseOffset)
	return w.rewriter.Rewrite(h, kept)
}

// flush stores the pending batches as a segment that ends at end.
func (w *segmentWriter) flush(ctx context.Context, end tiers.Offset) error {
	// The transaction index and the producer snapshot stay, because they show which records were aborted. A restore
	// reads from the first byte, and needs no other index.
	m := *w.original
	m.OffsetIndex, m.TimeIndex, m.ChunkTimes, m.ChunkCRC = nil, nil, nil, nil
	m.Lineage = m.Lineage.TruncateEnd(end)
	s := &m.Segment
	if len(w.pending) == 0 { // compaction had left nothing, and an object cannot be empty
		w.pending = batch.Gap(end-1, end, s.Epochs.EpochFor(end-1))
	}
	s.ID = tiers.SegmentID(uuid.New())
	s.Base, s.End, s.Epochs = w.base, end, s.Epochs.Slice(w.base, end)
	s.Size, s.CRC32C = int64(len(w.pending)), remote.CRC32C(w.pending)
	for chunk := range slices.Chunk(w.pending, remote.ChunkSize) {
		m.ChunkCRC = append(m.ChunkCRC, remote.CRC32C(chunk))
	}
	encoded, err := remote.EncodeMeta(&m)
	if err != nil {
		return err
	}
	w.stored = append(w.stored, *s)
	if err := w.bin.putVerified(ctx, remote.SegmentKey(*s), w.pending, remote.Cond{}); err != nil {
		return err
	}
	w.base, w.pending = end, nil
	return w.bin.putVerified(ctx, remote.MetaKey(*s), encoded, remote.Cond{})
}

// putVerified reads an object back after writing it, because the only other copy is about to be deleted.
func (b *Bin) putVerified(ctx context.Context, key string, content []byte, cond remote.Cond) error {
	if _, err := b.o.Bucket.Put(ctx, key, remote.BytesBody(content), remote.PutOptions{If: cond}); err != nil {
		return unavailable(err)
	}
	_, damage, err := remote.ReadSound(ctx, b.o.Bucket, key, int64(len(content)), func(stored []byte) error {
		if !bytes.Equal(stored, content) {
			return fmt.Errorf("%s differs from its upload: %w", key, remote.ErrChecksum)
		}
		return nil
	})
	return unavailable(cmp.Or(err, damage))
}

// replace makes the manifest name the rewrites of a segment in its place. A piece that reaches beyond them is from a
// removal that failed, and keeps the original for those live offsets.
func (m *Manifest) replace(original tiers.SegmentID, rewrites []tiers.RemoteSegment) {
	var pieces []Piece
	for _, p := range m.Pieces {
		for _, s := range rewrites {
			if end := min(p.End, s.End); p.ID == original && p.From < end {
				pieces = append(pieces, pieceOf(s, p.From, end))
				p.From = end
			}
		}
		if p.From < p.End {
			pieces = append(pieces, p)
		}
	}
	m.Pieces = pieces
}
