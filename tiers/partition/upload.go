package partition

// Upload writes the records object and then the metadata object, and verifies both before
// reporting success (R2).

import (
	"bytes"
	"context"
	"errors"
	"io"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

func (j uploadJob) run(ctx context.Context, t tools) outcome {
	a := j.attempt
	if a.repair != nil {
		err := a.uploadFiles(ctx, t.cache.Bucket(), a.repair.files)
		return uploadDone{attempt: a, err: err}
	}
	err := a.upload(ctx, t.cache.Bucket())
	r := uploadDone{attempt: a, err: err}
	if kind := tiers.KindOf(err); (kind == tiers.CorruptMessage || kind == tiers.StorageFailed) && a.files.share() {
		defer a.files.drop()
		r.damage, _, _ = localRecords(a.files, a.seg.Base, a.lineage).inspect(ctx) // an error is part of the damage
	}
	return r
}

// upload stores both objects and sets the sizes and checksum of a.seg.
func (a *attempt) upload(ctx context.Context, bucket remote.Bucket) error {
	if !a.files.share() {
		return tiers.E(tiers.Closed, "upload", a.name.String(), "the partition was closed")
	}
	defer a.files.drop()
	f, err := a.files.FilesOf(local.Range{From: a.seg.Base, To: a.seg.End})
	if err != nil {
		return tiers.E(tiers.StorageFailed, "open segment", a.name.String(), "segment at offset %d: %w", a.seg.Base, err)
	}
	return a.uploadFiles(ctx, bucket, f)
}

func (a *attempt) uploadFiles(ctx context.Context, bucket remote.Bucket, f *local.SegmentFiles) error {
	sums, err := sumRecords(f.Log, f.Segment.Size, batchWalk{next: a.seg.Base, end: a.seg.End, lineage: a.lineage})
	if err != nil {
		return tiers.E(tiers.CorruptMessage, "read segment", a.name.String(), "segment at offset %d: %w", a.seg.Base, err)
	}
	if a.dense && sums.offsets != a.seg.End-a.seg.Base { // the upload would allow pruning the missing records from the WAL
		return tiers.E(tiers.CorruptMessage, "read segment", a.name.String(), "segment [%d,%d) is incomplete and has only %d records: stop the node and delete the partition's directory to rebuild it from the bucket", a.seg.Base, a.seg.End, sums.offsets)
	}
	a.complete(f, sums)
	body := remote.WithCRC(remote.ReaderAtBody(f.Log, 0, f.Segment.Size), sums.whole)
	if err := putVerified(ctx, bucket, remote.SegmentKey(a.seg), body, sums.whole); err != nil {
		return err
	}
	return a.uploadMeta(ctx, bucket, f, sums)
}

// complete sets the fields of a.seg that depend on the segment's content.
func (a *attempt) complete(f *local.SegmentFiles, sums recordSums) {
	a.seg.Size, a.seg.CRC32C = f.Segment.Size, sums.whole
	a.seg.MaxTimestamp, a.seg.HasAborted = f.Segment.MaxTimestamp, len(f.TxnIndex) > 0
}

// uploadMeta uploads the metadata object, then reads it back and verifies it.
func (a *attempt) uploadMeta(ctx context.Context, bucket remote.Bucket, f *local.SegmentFiles, sums recordSums) error {
	key := remote.MetaKey(a.seg)
	encoded, err := remote.EncodeMeta(&remote.SegmentMeta{
		Cluster: a.cluster, TopicName: a.name.Topic, Segment: a.seg, ChunkCRC: sums.chunks, ChunkTimes: sums.times,
		OffsetIndex: f.OffsetIndex, TimeIndex: f.TimeIndex, TxnIndex: f.TxnIndex, Producers: f.Producers, Lineage: a.lineage,
		Validated: a.validated,
	})
	if err != nil {
		return tiers.E(tiers.Other, "encode segment metadata", key, "%w", err)
	}
	a.seg.MetaSize = int64(len(encoded))
	crc := remote.CRC32C(encoded)
	if err = putVerified(ctx, bucket, key, remote.WithCRC(remote.BytesBody(encoded), crc), crc); err != nil {
		return err
	}
	stored, err := readObject(ctx, bucket, key, int64(len(encoded)))
	if err != nil {
		return err
	}
	if _, err := remote.DecodeMeta(stored); err != nil {
		return tiers.E(tiers.Other, "verify uploaded object", key, "%w", err)
	}
	if !bytes.Equal(stored, encoded) {
		return tiers.E(tiers.CorruptMessage, "verify uploaded object", key, "%w: the stored bytes differ from the uploaded bytes", remote.ErrChecksum)
	}
	return nil
}

// putVerified uploads body and then checks the stored object. The Put response is not enough,
// since a different attempt may have been stored.
func putVerified(ctx context.Context, bucket remote.Bucket, key string, body remote.Body, crc uint32) error {
	_, err := bucket.Put(ctx, key, body, remote.PutOptions{})
	if err != nil && !errors.Is(err, remote.ErrUnknownOutcome) {
		return tiers.E(copyKind(err), "put object", key, "%w", err)
	}
	o, err := bucket.Stat(ctx, key)
	if err != nil {
		return tiers.E(copyKind(err), "verify uploaded object", key, "%w", err)
	}
	if o.Size != body.Size() {
		return tiers.E(tiers.CorruptMessage, "verify uploaded object", key, "%w: %d bytes were uploaded, but the stored object has %d", remote.ErrChecksum, body.Size(), o.Size)
	}
	stored := o.CRC32C
	if !o.HasCRC {
		if stored, err = objectCRC(ctx, bucket, key); err != nil {
			return err
		}
	}
	if stored != crc {
		return tiers.E(tiers.CorruptMessage, "verify uploaded object", key, "%w: the upload had CRC-32C %08x, but the stored object has %08x", remote.ErrChecksum, crc, stored)
	}
	return nil
}

// objectCRC downloads an object and computes its checksum.
func objectCRC(ctx context.Context, bucket remote.Bucket, key string) (uint32, error) {
	r, _, err := bucket.Get(ctx, key, remote.Range{})
	if err != nil {
		return 0, tiers.E(copyKind(err), "verify uploaded object", key, "%w", err)
	}
	w := &crcWriter{}
	_, err = io.Copy(w, r)
	if err = errors.Join(err, r.Close()); err != nil {
		return 0, tiers.E(copyKind(err), "verify uploaded object", key, "%w", err)
	}
	return w.crc, nil
}

type crcWriter struct{ crc uint32 }

func (w *crcWriter) Write(p []byte) (int, error) {
	w.crc = remote.UpdateCRC32C(w.crc, p)
	return len(p), nil
}

// readObject reads an object of a known size.
func readObject(ctx context.Context, bucket remote.Bucket, key string, size int64) ([]byte, error) {
	b := make([]byte, size)
	n, err := bucket.ReadAt(ctx, key, b, 0)
	if n < len(b) {
		return nil, tiers.E(copyKind(err), "verify uploaded object", key, "%w", err)
	}
	return b, nil
}

// copyKind maps a bucket or registry error to the kind reported for an upload.
func copyKind(err error) tiers.Kind {
	if k := tiers.KindOf(err); k != tiers.Other {
		return k
	}
	return tiers.RemoteUnavailable
}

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
		sums.chunks = append(sums.chunks, remote.CRC32C(buf))
		sums.whole = remote.UpdateCRC32C(sums.whole, buf)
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
	case h.BaseOffset < w.next || h.Next() > w.end:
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
