// Package upload writes the two objects of a remote segment, and checks them afterwards. It does
// not write the segment's row.
package upload

import (
	"bytes"
	"cmp"
	"context"
	"errors"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/crcjoin"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/scanner"
)

// Segment describes the objects to write.
type Segment struct {
	Row       tiers.RemoteSegment
	Lineage   tiers.Lineage // of the whole log below Row.End
	Cluster   string
	Name      tiers.TopicPartition
	Dense     bool // the WAL still has records of the segment, so it must have every offset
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
	return a.putMeta(ctx, bucket, &remote.SegmentMeta{
		ChunkCRC: sums.chunks, ChunkTimes: sums.times,
		OffsetIndex: f.OffsetIndex, TimeIndex: f.TimeIndex, TxnIndex: f.TxnIndex, Producers: f.Producers,
	})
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

// putMeta adds the segment's identity to m and uploads it, then reads it back and verifies it.
func (a *Segment) putMeta(ctx context.Context, bucket remote.Bucket, m *remote.SegmentMeta) error {
	key := remote.MetaKey(a.Row)
	m.Cluster, m.TopicName, m.Segment, m.Lineage, m.Validated = a.Cluster, a.Name.Topic, a.Row, a.Lineage, a.Validated
	encoded, err := remote.EncodeMeta(m)
	if err != nil {
		return tiers.E(tiers.Other, "encode segment metadata", key, "%w", err)
	}
	a.Row.MetaSize = int64(len(encoded))
	crc := remote.CRC32C(encoded)
	if err = putVerified(ctx, bucket, key, remote.WithCRC(remote.BytesBody(encoded), crc), crc); err != nil {
		return err
	}
	check := func(stored []byte) error {
		if _, err := remote.DecodeMeta(stored); err != nil {
			return err
		}
		if !bytes.Equal(stored, encoded) {
			return tiers.E(tiers.CorruptMessage, "", "", "%w: the stored bytes differ from the uploaded bytes",
				remote.ErrChecksum)
		}
		return nil
	}
	stored := make([]byte, len(encoded))
	if n, err := bucket.ReadAt(ctx, key, stored, 0); n < len(stored) {
		return tiers.E(fault.WriteKind(err), "verify uploaded object", key, "%w", err)
	}
	if check(stored) == nil {
		return nil
	}
	// A failed upload can end a restore or a repair, so one download is not enough to reject it.
	_, damage, err := remote.ReadSound(ctx, bucket, key, a.Row.MetaSize, check)
	if err = cmp.Or(err, damage); err != nil {
		return tiers.E(cmp.Or(tiers.KindOf(damage), fault.WriteKind(err)), "verify uploaded object", key, "%w", err)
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
	if !o.HasCRC {
		return verifyStored(ctx, bucket, key, crc, tiers.CorruptMessage)
	}
	if stored := o.CRC32C; stored != crc {
		return tiers.E(tiers.CorruptMessage, "verify uploaded object", key, "%w: the upload had CRC-32C %08x, but the stored object has %08x", remote.ErrChecksum, crc, stored)
	}
	return nil
}

// verifyStored downloads an object. If it is damaged, the error is remote.ErrChecksum, of the given kind.
func verifyStored(ctx context.Context, bucket remote.Bucket, key string, crc uint32, damaged tiers.Kind) error {
	switch err := scanner.Verify(ctx, bucket, key, crc); {
	case errors.Is(err, scanner.ErrDamaged):
		return tiers.E(damaged, "verify", key, "%w", remote.ErrChecksum)
	case err != nil:
		return tiers.E(fault.WriteKind(err), "verify uploaded object", key, "%w", err)
	}
	return nil
}
