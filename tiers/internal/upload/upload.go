// Package upload writes the two objects of a remote segment, and checks them afterwards. It does
// not write the segment's row.
package upload

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/crcjoin"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Segment describes the objects to write.
type Segment struct {
	Row       tiers.RemoteSegment
	Lineage   tiers.Lineage // of the whole log below Row.End
	Cluster   string
	Name      tiers.TopicPartition
	Dense     bool // the segment was consolidated, so it must have every offset
	Validated bool // see remote.SegmentMeta.Validated
}

// Put writes the records object and then the metadata object, and verifies both before it reports
// success (R2). It sets the fields of Row that depend on the content. It reads the records once if
// sumHeaders applies. Otherwise it first reads them to validate, index and sum them. A store that needs
// MD5 sums adds a read, and so does an upload of part of a segment, whose indexes are built first.
func (a *Segment) Put(ctx context.Context, bucket remote.Bucket, f *local.SegmentFiles) error {
	sums, err := a.sum(f)
	if err != nil {
		return err
	}
	f.FinishIndexes()
	if a.Dense && sums.offsets != a.Row.End-a.Row.Base { // the upload would allow pruning the missing records from the WAL
		return tiers.E(tiers.CorruptMessage, "read segment", a.Name.String(), "segment [%d,%d) is incomplete and has only %d records: stop the node and delete the partition's directory to rebuild it from the bucket", a.Row.Base, a.Row.End, sums.offsets)
	}
	a.Row.Size, a.Row.CRC32C = f.Segment.Size, sums.whole
	a.Row.MaxTimestamp, a.Row.HasAborted = f.Segment.MaxTimestamp, len(f.TxnIndex) > 0
	body := remote.WithChunkCRCs(remote.ReaderAtBody(f.Log, 0, f.Segment.Size), sums.whole, sums.chunks)
	if err := putVerified(ctx, bucket, remote.SegmentKey(a.Row), body, sums.whole); err != nil {
		if errors.Is(err, remote.ErrChecksum) { // name the damaged batch, if the disk is at fault
			_, damage := a.sum(f)
			return cmp.Or(damage, err)
		}
		return err
	}
	return a.uploadMeta(ctx, bucket, f, sums)
}

// sum validates and indexes the batches, and returns their checksums.
func (a *Segment) sum(f *local.SegmentFiles) (recordSums, error) {
	walk := batchWalk{next: a.Row.Base, end: a.Row.End, lineage: a.Lineage, each: f.Index}
	if chunks := f.TakeAppendedSums(); len(chunks) > 1 { // a single chunk takes only one read
		if sums, ok := sumHeaders(f.Log, crcjoin.Chunks{Size: f.Segment.Size, Sums: chunks}, walk); ok {
			return sums, nil
		}
	}
	sums, err := sumRecords(f.Log, f.Segment.Size, walk)
	if err != nil {
		err = tiers.E(tiers.CorruptMessage, "read segment", a.Name.String(), "segment at offset %d: %w", a.Row.Base, err)
	}
	return sums, err
}

// uploadMeta uploads the metadata object, then reads it back and verifies it.
func (a *Segment) uploadMeta(ctx context.Context, bucket remote.Bucket, f *local.SegmentFiles, sums recordSums) error {
	key := remote.MetaKey(a.Row)
	encoded, err := remote.EncodeMeta(&remote.SegmentMeta{
		Cluster: a.Cluster, TopicName: a.Name.Topic, Segment: a.Row, ChunkCRC: sums.chunks, ChunkTimes: sums.times,
		OffsetIndex: f.OffsetIndex, TimeIndex: f.TimeIndex, TxnIndex: f.TxnIndex, Producers: f.Producers, Lineage: a.Lineage,
		Validated: a.Validated,
	})
	if err != nil {
		return tiers.E(tiers.Other, "encode segment metadata", key, "%w", err)
	}
	a.Row.MetaSize = int64(len(encoded))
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
		return tiers.E(fault.WriteKind(err), "put object", key, "%w", err)
	}
	o, err := bucket.Stat(ctx, key)
	if err != nil {
		return tiers.E(fault.WriteKind(err), "verify uploaded object", key, "%w", err)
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
		return 0, tiers.E(fault.WriteKind(err), "verify uploaded object", key, "%w", err)
	}
	w := &crcWriter{}
	_, err = io.Copy(w, r)
	if err = errors.Join(err, r.Close()); err != nil {
		return 0, tiers.E(fault.WriteKind(err), "verify uploaded object", key, "%w", err)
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
		return nil, tiers.E(fault.WriteKind(err), "verify uploaded object", key, "%w", err)
	}
	return b, nil
}
