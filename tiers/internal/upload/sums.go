package upload

import (
	"io"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/crcjoin"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

// recordSums are the checksums of a records object.
type recordSums struct {
	whole   uint32
	offsets tiers.Offset // number of offsets that the batches span
	chunks  []uint32
	times   []remote.ChunkTime
}

// sumRecords reads a segment once to compute its checksums and to verify that it holds whole
// batches, in offset order, with valid CRCs. Local corruption must not reach the bucket.
func sumRecords(r io.ReaderAt, size int64, walk batchWalk) (recordSums, error) {
	sums := recordSums{chunks: make([]uint32, 0, remote.ChunkCount(size)), times: remote.NewChunkTimes(size)}
	walk.times = sums.times
	buf := make([]byte, min(size, remote.ChunkSize))
	for off := int64(0); off < size; off += int64(len(buf)) {
		buf = buf[:min(size-off, int64(len(buf)))]
		if n, err := r.ReadAt(buf, off); n < len(buf) {
			return recordSums{}, err
		}
		crc := remote.CRC32C(buf)
		sums.chunks, sums.whole = append(sums.chunks, crc), crcjoin.Join(sums.whole, crc, int64(len(buf)))
		if err := walk.feed(buf); err != nil {
			return recordSums{}, err
		}
	}
	sums.offsets = walk.offsets
	return sums, walk.finish()
}

// crcFrom is the position in a batch at which CRC coverage begins.
const crcFrom = 21

// batchWalk validates a stream of batches that arrives in arbitrary chunks.
type batchWalk struct {
	next, end tiers.Offset  // the allowed offset range of the remaining batches
	lineage   tiers.Lineage // the epoch of each offset; nothing is known below its start

	each func(batch.Header) // called for each valid batch; may be nil

	head    []byte // header bytes of the current batch
	header  batch.Header
	left    int64 // remaining bytes of the current batch, once its header is complete
	crc     uint32
	walked  int64        // bytes of complete batches
	offsets tiers.Offset // spanned by complete batches
	pending bool         // a header was read and its batch is not complete
	times   []remote.ChunkTime
}

func (w *batchWalk) feed(p []byte) error {
	for len(p) > 0 {
		if !w.pending {
			n := min(len(p), batch.HeaderSize-len(w.head))
			w.head, p = append(w.head, p[:n]...), p[n:]
			if len(w.head) < batch.HeaderSize {
				return nil
			}
			if err := w.begin(); err != nil {
				return err
			}
		}
		n := min(int64(len(p)), w.left)
		w.crc = remote.UpdateCRC32C(w.crc, p[:n])
		w.left, p = w.left-n, p[n:]
		if w.left == 0 {
			if err := w.complete(); err != nil {
				return err
			}
		}
	}
	return nil
}

func (w *batchWalk) begin() error {
	h, err := batch.Parse(w.head)
	switch {
	case err != nil:
		return tiers.E(tiers.CorruptMessage, "check batch", "", "at byte %d: %w", w.walked, err)
	case h.Magic != 2 || h.LastOffsetDelta < 0 || h.Count < 0 || int64(h.Count) > int64(h.LastOffsetDelta)+1:
		return tiers.E(tiers.CorruptMessage, "check batch", "",
			"the batch at byte %d has an invalid header: magic %d, last offset delta %d, record count %d",
			w.walked, h.Magic, h.LastOffsetDelta, h.Count)
	case h.BaseOffset < w.next || h.BaseOffset >= w.end || h.Next() > w.end:
		return tiers.E(tiers.CorruptMessage, "check batch", "", "the batch at byte %d has offsets [%d,%d), outside the expected range [%d,%d)", w.walked, h.BaseOffset, h.Next(), w.next, w.end)
	}
	if e := w.lineage.EpochFor(h.BaseOffset); e != tiers.NoEpoch && e != h.LeaderEpoch {
		return tiers.E(tiers.CorruptMessage, "check batch", "", "the batch at byte %d (offset %d) has leader epoch %d, but the leader epoch checkpoint has %d", w.walked, h.BaseOffset, h.LeaderEpoch, e)
	}
	w.header, w.pending, w.left = h, true, h.Size()-batch.HeaderSize
	remote.AddBatch(w.times, w.walked, h.MaxTimestamp)
	w.crc = remote.UpdateCRC32C(0, w.head[crcFrom:])
	return nil
}

func (w *batchWalk) complete() error {
	if w.crc != w.header.CRC {
		return tiers.E(tiers.CorruptMessage, "check batch", "", "the batch at byte %d (offset %d) has CRC-32C %08x, but its header has %08x", w.walked, w.header.BaseOffset, w.crc, w.header.CRC)
	}
	if w.each != nil {
		w.each(w.header)
	}
	w.next, w.walked = w.header.Next(), w.walked+w.header.Size()
	w.offsets += w.header.Next() - w.header.BaseOffset
	w.head, w.pending = w.head[:0], false
	return nil
}

func (w *batchWalk) finish() error {
	if w.pending || len(w.head) > 0 {
		return tiers.E(tiers.CorruptMessage, "check batch", "", "the batch at byte %d is truncated", w.walked)
	}
	return nil
}

// Sum returns the checksum of a local segment after validating its batches against lineage.
func Sum(f *local.SegmentFiles, lineage tiers.Lineage) (uint32, error) {
	sums, err := sumRecords(f.Log, f.Segment.Size, batchWalk{next: f.Segment.Base, end: f.Segment.Next, lineage: lineage})
	return sums.whole, err
}
