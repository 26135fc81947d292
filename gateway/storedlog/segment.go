package storedlog

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

// readBytes is the size of one request for records.
const readBytes = 16 * remote.ChunkSize

// Meta reads the metadata object of a segment.
func (l *Log) Meta(ctx context.Context, s tiers.RemoteSegment) (m *remote.SegmentMeta, _ error) {
	key := remote.MetaKey(s)
	_, damage, err := remote.ReadSound(ctx, l.Bucket, key, remote.MaxMetaSize, func(raw []byte) (err error) {
		m, err = remote.DecodeMeta(raw)
		return err
	})
	if damage != nil && !errors.Is(damage, remote.ErrNotFound) {
		damage = corrupt(key, damage)
	}
	return m, cmp.Or(err, damage)
}

func corrupt(key string, cause error) error {
	return fmt.Errorf("read %s: %w: %w", key, remote.ErrChecksum, cause)
}

// readPiece visits the batches of a segment up to the end of p, with the aborted transactions that the
// segment itself names. Those include the ones whose markers were never uploaded.
func (l *Log) readPiece(ctx context.Context, p remoteindex.Piece, visit func(batch.Batch, aborts) error) error {
	key := remote.SegmentKey(p.Segment)
	m, err := l.Meta(ctx, p.Segment)
	if err != nil {
		return err
	}
	txns, err := local.DecodeTxnIndex(m.TxnIndex)
	if err != nil {
		return corrupt(remote.MetaKey(p.Segment), err)
	}
	own := newAborts(append(txns, local.AbortedLater(m.Producers)...))
	var data []byte
	for pos := int64(0); pos < m.Segment.Size; pos += readBytes {
		if data, err = l.appendChunks(ctx, data, m, key, pos); err != nil {
			return err
		}
		rest := data
		for len(rest) >= batch.HeaderSize {
			h, err := batch.Parse(rest)
			switch {
			case err != nil:
				return corrupt(key, err)
			case h.BaseOffset >= p.End:
				return nil
			}
			if h.Size() > int64(len(rest)) {
				break
			}
			if err := visit(batch.Batch{Header: h, Bytes: rest[:h.Size():h.Size()]}, own); err != nil {
				return err
			}
			rest = rest[h.Size():]
		}
		data = append(data[:0], rest...)
	}
	if len(data) > 0 {
		return corrupt(key, io.ErrUnexpectedEOF)
	}
	return nil
}

// appendChunks appends the next verified bytes of a records object to data.
func (l *Log) appendChunks(
	ctx context.Context, data []byte, m *remote.SegmentMeta, key string, pos int64,
) ([]byte, error) {
	n := int(min(readBytes, m.Segment.Size-pos))
	data = slices.Grow(data, n)[:len(data)+n]
	dst, want := data[len(data)-n:], m.ChunkCRC[pos/remote.ChunkSize:]
	for range 2 { // the transfer may have been at fault
		if _, err := l.Bucket.ReadAt(ctx, key, dst, pos); err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
		var got []uint32
		for chunk := range slices.Chunk(dst, remote.ChunkSize) {
			got = append(got, remote.CRC32C(chunk))
		}
		if slices.Equal(got, want[:len(got)]) {
			return data, nil
		}
	}
	return nil, corrupt(key, fmt.Errorf("bytes %d to %d differ from the uploaded ones", pos, pos+int64(n)))
}

// WriteSegments writes, for each segment, the size of its metadata object in four bytes, that object, and the
// records object. A partition's leader repairs a lost segment from this stream.
func (l *Log) WriteSegments(ctx context.Context, w io.Writer, segments []tiers.RemoteSegment) error {
	for _, s := range segments {
		if _, err := w.Write(binary.BigEndian.AppendUint32(nil, uint32(s.MetaSize))); err != nil {
			return err
		}
		for _, key := range []string{remote.MetaKey(s), remote.SegmentKey(s)} {
			body, _, err := l.Bucket.Get(ctx, key, remote.Range{})
			if err != nil {
				return err
			}
			_, err = io.Copy(w, body)
			if err = errors.Join(err, body.Close()); err != nil {
				return err
			}
		}
	}
	return nil
}
