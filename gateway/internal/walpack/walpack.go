// Package walpack packs the records that a backup has only in its WAL into segments, which are what repairs and
// recoveries store.
package walpack

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"iter"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/storedlog"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

// packedBytes is the size at which a packed segment ends. It is held in memory.
const packedBytes = 32 << 20

// Log is the history of one partition in a backup.
type Log struct{ *storedlog.Log }

// Verify reads the WAL that the topics of one backup share, so that InWAL leaves out its corrupt batches. One of those
// would otherwise spoil the segment that it is packed into, and all later ones.
func Verify(ctx context.Context, topics map[string]*storedlog.Topic) error {
	for _, t := range topics {
		for _, l := range t.Logs {
			if l.WAL != nil {
				return l.WAL.Verify(ctx, l.Bucket)
			}
		}
	}
	return nil
}

// InWAL returns the parts of [from, to) that follow the segments and can be read from the WAL, in order.
func (l Log) InWAL(from, to tiers.Offset) (ranges []seal.Range) {
	if l.WAL == nil {
		return nil
	}
	_, uploaded := l.lastSegment()
	for _, r := range l.WAL.Readable(l.ID, l.Gen) {
		r.From, r.End = max(r.From, from, uploaded), min(r.End, to, l.Truth.Bound)
		if r.From < r.End {
			ranges = append(ranges, r)
		}
	}
	return ranges
}

// lastSegment returns the last segment, if there is one, and the offset that follows the uploaded records.
func (l Log) lastSegment() (last tiers.RemoteSegment, end tiers.Offset) {
	end = l.Truth.Start
	for p := range l.Pieces(0, l.Truth.Bound) {
		last, end = p.Segment, p.End
	}
	return last, end
}

// WALSegments yields the records of a range that InWAL has returned, as segments.
func (l Log) WALSegments(ctx context.Context, want seal.Range) iter.Seq2[Packed, error] {
	return func(yield func(Packed, error) bool) {
		producers, err := l.producersAt(ctx, want.From)
		for err == nil && want.From < want.End {
			var p Packed
			if p, err = l.pack(ctx, want, producers); err == nil && !yield(p, nil) {
				return
			}
			want.From = p.End
		}
		if err != nil {
			yield(Packed{}, err)
		}
	}
}

// Packed is a segment that exists only in memory.
type Packed struct {
	seal.Range
	Meta *remote.SegmentMeta // without an ID, and with only the segment's own epochs

	encoded, records []byte
}

// Reader returns the segment in the format of storedlog.Log.WriteSegments.
func (p Packed) Reader() io.Reader {
	size := binary.BigEndian.AppendUint32(nil, uint32(len(p.encoded)))
	return io.MultiReader(bytes.NewReader(size), bytes.NewReader(p.encoded), bytes.NewReader(p.records))
}

// producersAt returns the producer state at an offset of the WAL, by which aborted transactions are known.
func (l Log) producersAt(ctx context.Context, at tiers.Offset) (*local.Producers, error) {
	var snapshot []byte
	if last, end := l.lastSegment(); last.Size > 0 && last.End == end {
		m, err := l.Meta(ctx, last)
		if err != nil {
			return nil, err
		}
		snapshot = m.Producers
	}
	producers, err := local.LoadProducers(l.ID.String(), snapshot, time.Time{})
	for _, before := range l.InWAL(0, at) {
		for err == nil && before.From < before.End {
			var p Packed
			p, err = l.pack(ctx, before, producers)
			before.From = p.End
		}
	}
	return producers, err
}

// ReadWAL returns the batches of one segment, from the start of a range that InWAL has returned.
func (l Log) ReadWAL(ctx context.Context, want seal.Range) (records []byte, _ error) {
	for want.From < want.End && len(records) < packedBytes {
		more, next, err := l.WAL.ReadLog(ctx, l.Bucket, l.ID, want)
		if err != nil {
			return nil, err
		}
		records, want.From = append(records, more...), next
	}
	return records, nil
}

// pack returns the first segment of a range, and advances producers to its end.
func (l Log) pack(ctx context.Context, want seal.Range, producers *local.Producers) (p Packed, err error) {
	if p.records, err = l.ReadWAL(ctx, want); err != nil {
		return p, err
	}
	first, err := batch.Parse(p.records)
	if err != nil {
		return p, err
	}
	size := int64(len(p.records))
	f, err := producers.IndexRecords(bytes.NewReader(p.records), size, first.BaseOffset, func(batch.Header) {})
	if err != nil {
		return p, err
	}
	p.Range = seal.Range{From: first.BaseOffset, End: f.Segment.Next}
	producers.Decide(l.WAL.Outcomes(l.ID, l.Gen, p.End))
	m := &remote.SegmentMeta{TxnIndex: f.TxnIndex, Producers: producers.Snapshot(), Segment: tiers.RemoteSegment{
		Partition: l.ID, Gen: l.Gen, Base: p.From, End: p.End, MaxTimestamp: f.Segment.MaxTimestamp, Size: size,
		CRC32C: remote.CRC32C(p.records), Epochs: tiers.Lineage{{Epoch: first.LeaderEpoch, Start: p.From}},
		CopierEpoch: max(first.LeaderEpoch, l.RegisteredEpoch()), State: tiers.CopyFinished,
	}}
	m.Lineage, m.OffsetIndex, m.TimeIndex, p.Meta = m.Segment.Epochs, f.OffsetIndex, f.TimeIndex, m
	for chunk := range slices.Chunk(p.records, remote.ChunkSize) {
		m.ChunkCRC = append(m.ChunkCRC, remote.CRC32C(chunk))
	}
	p.encoded, err = remote.EncodeMeta(m)
	return p, err
}

// RegisteredEpoch returns the epoch of the last leader that the WAL knows, or NoEpoch.
func (l Log) RegisteredEpoch() tiers.LeaderEpoch {
	if l.WAL == nil {
		return tiers.NoEpoch
	}
	for _, p := range l.WAL.Partitions() {
		if p.ID == l.ID {
			return p.LeaderEpoch
		}
	}
	return tiers.NoEpoch
}
