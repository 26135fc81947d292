package upload

// An interrupted upload is completed from what it has stored. An object appears whole or not at all, and the metadata
// object is written last.

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/scanner"
)

const opResume = "finish interrupted upload"

// ErrNotStored means that an interrupted upload has left no object.
var ErrNotStored = errors.New("the upload has stored nothing")

// Stored returns an unfinished row with the fields that its objects provide. MetaSize stays 0 if the metadata object
// is missing or corrupt. It returns ErrGone if that object describes records which are missing or have another size.
func Stored(ctx context.Context, bucket remote.Bucket, row tiers.RemoteSegment) (tiers.RemoteSegment, error) {
	var meta *remote.SegmentMeta
	_, damage, err := remote.ReadSound(ctx, bucket, remote.MetaKey(row), remote.MaxMetaSize, func(raw []byte) (err error) {
		meta, err = remote.DecodeMetaOf(raw, row)
		return err
	})
	if err != nil {
		return row, tiers.E(fault.ReadKind(err), opResume, remote.MetaKey(row), "%w", err)
	}
	records, err := bucket.Stat(ctx, remote.SegmentKey(row)) // second, because a paused uploader may go on meanwhile
	missing := errors.Is(err, remote.ErrNotFound)
	switch {
	case missing && errors.Is(damage, remote.ErrNotFound):
		return row, ErrNotStored
	case err != nil && !missing:
		return row, tiers.E(fault.ReadKind(err), opResume, remote.SegmentKey(row), "%w", err)
	case missing || damage == nil && meta.Segment.Size != records.Size:
		return row, ErrGone
	case damage == nil:
		return withContent(row, meta.Segment), nil
	}
	row.Size, row.MetaSize = records.Size, 0
	return row, nil
}

// withContent returns row with the fields of s that depend on the objects.
func withContent(row, s tiers.RemoteSegment) tiers.RemoteSegment {
	row.Size, row.MetaSize, row.CRC32C = s.Size, s.MetaSize, s.CRC32C
	row.MaxTimestamp, row.HasAborted = s.MaxTimestamp, s.HasAborted
	return row
}

// Describe writes the metadata object for a Row that Stored has returned. producers is the state before its records.
func (a *Segment) Describe(ctx context.Context, bucket remote.Bucket, producers *local.Producers) error {
	m, err := ScanStored(ctx, bucket, a.Row, producers)
	if err != nil {
		return err
	}
	a.Row = withContent(a.Row, m.Segment)
	m.Producers = producers.Snapshot()
	return a.putMeta(ctx, bucket, m)
}

// ScanStored is Scan for the result of Stored. It returns ErrGone if the records are corrupt or incomplete.
func ScanStored(
	ctx context.Context, bucket remote.Bucket, row tiers.RemoteSegment, producers *local.Producers,
) (*remote.SegmentMeta, error) {
	m, err := Scan(ctx, bucket, row, producers, func(batch.Header) {})
	switch {
	case tiers.KindOf(err) == tiers.CorruptMessage:
		return nil, fmt.Errorf("%w: %w", ErrGone, err)
	case err != nil:
		return nil, tiers.E(cmp.Or(tiers.KindOf(err), fault.ReadKind(err)), opResume, remote.SegmentKey(row), "%w", err)
	case m.Segment.End != row.End:
		return nil, ErrGone
	}
	return m, nil
}

// Salvage is local.Salvage for the records of an interrupted upload. It does nothing if their object is missing.
func Salvage(
	ctx context.Context, bucket remote.Bucket, row tiers.RemoteSegment,
	valid func(batch.Header, []byte) error, lost func(local.Range) error,
) error {
	object, err := bucket.Stat(ctx, remote.SegmentKey(row))
	if errors.Is(err, remote.ErrNotFound) {
		return nil
	}
	if err != nil {
		return tiers.E(fault.ReadKind(err), opResume, remote.SegmentKey(row), "%w", err)
	}
	row.Size = object.Size
	offsets := local.Range{From: row.Base, To: row.End}
	return local.Salvage(scanner.New(ctx, bucket, row, nil), row.Size, offsets, valid, lost)
}
