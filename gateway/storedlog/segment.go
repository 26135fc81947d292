package storedlog

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/opentxn"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/scanner"
)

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
// segment itself names. Those include the ones whose markers were never uploaded. A segment without metadata
// is read as far as its batches are valid.
func (l *Log) readPiece(ctx context.Context, p remoteindex.Piece, visit func(batch.Batch, aborts) error) error {
	m, err := l.metaIfIntact(ctx, p.Segment)
	if err != nil {
		return err
	}
	seg, own := p.Segment, aborts{}
	var undecided opentxn.UndecidedError
	if m != nil {
		seg.Size = m.Segment.Size
		own, err = l.namedAborts(ctx, p, m, math.MaxInt64)
		if first, ok := errors.AsType[opentxn.UndecidedError](err); ok { // the earlier batches can be read
			undecided = first
			own, err = l.namedAborts(ctx, p, m, first.From)
		}
	} else if l.Index == nil && len(l.History.Lineage) == 0 { // see gapAfter
		own, err = l.abortedAtEnd(ctx)
	}
	if err != nil {
		return err
	}
	next := seg.Base
	err = scanner.New(ctx, l.Bucket, seg, m).Batches(func(b batch.Batch) error {
		if b.BaseOffset >= p.End {
			return errPieceEnds
		}
		if undecided.Err != nil && b.BaseOffset >= max(undecided.From, p.From) && b.Transactional() && !b.Control() {
			return undecided
		}
		next = b.Next()
		return visit(b, own)
	})
	switch {
	case errors.Is(err, errPieceEnds):
		return nil
	case err == nil && m == nil && next < p.End: // no checksum has covered the base offsets
		return corrupt(remote.SegmentKey(seg), fmt.Errorf("its batches end at offset %d", next))
	}
	return err
}

// namedAborts returns the aborts that the metadata of a piece shows for the transactions that begin below end.
func (l *Log) namedAborts(
	ctx context.Context, p remoteindex.Piece, m *remote.SegmentMeta, end tiers.Offset,
) (aborts, error) {
	txns, err := local.DecodeTxnIndex(m.TxnIndex)
	if err != nil {
		return nil, corrupt(remote.MetaKey(p.Segment), err)
	}
	named := opentxn.Named{
		Segment: m.Segment, From: p.From, Served: l.servedEnd(m.Segment, p.End), Index: txns, Snapshot: m.Producers,
	}
	log, err := l.withMarkers(ctx)
	if err != nil {
		return nil, err
	}
	txns, err = log.Aborts(ctx, named, end)
	return newAborts(txns), err
}

var errPieceEnds = errors.New("the piece ends before its segment")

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
