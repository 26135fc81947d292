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
)

const opResume = "finish interrupted upload"

// Stored returns an unfinished row with the fields that its objects provide. MetaSize stays 0 if the metadata object
// is missing or corrupt. It returns ErrGone if the records are missing, or differ from that object's description.
func Stored(ctx context.Context, bucket remote.Bucket, row tiers.RemoteSegment) (tiers.RemoteSegment, error) {
	key := remote.SegmentKey(row)
	records, err := bucket.Stat(ctx, key)
	switch {
	case errors.Is(err, remote.ErrNotFound):
		return row, ErrGone
	case err != nil:
		return row, tiers.E(fault.ReadKind(err), opResume, key, "%w", err)
	}
	var meta *remote.SegmentMeta
	_, damage, err := remote.ReadSound(ctx, bucket, remote.MetaKey(row), remote.MaxMetaSize, func(raw []byte) (err error) {
		meta, err = remote.DecodeMetaOf(raw, row)
		return err
	})
	switch {
	case err != nil:
		return row, tiers.E(fault.ReadKind(err), opResume, remote.MetaKey(row), "%w", err)
	case damage != nil:
		row.Size, row.MetaSize = records.Size, 0
		return row, nil //nolint:nilerr // Describe replaces the object
	case meta.Segment.Size != records.Size:
		return row, ErrGone
	}
	return withContent(row, meta.Segment), nil
}

// withContent returns row with the fields of s that depend on the objects.
func withContent(row, s tiers.RemoteSegment) tiers.RemoteSegment {
	row.Size, row.MetaSize, row.CRC32C = s.Size, s.MetaSize, s.CRC32C
	row.MaxTimestamp, row.HasAborted = s.MaxTimestamp, s.HasAborted
	return row
}

// Describe writes the metadata object for the stored records of Row, whose Size must be set. producers is the state
// before them. It returns ErrGone if the records are corrupt or incomplete.
func (a *Segment) Describe(ctx context.Context, bucket remote.Bucket, producers *local.Producers) error {
	m, err := Scan(ctx, bucket, a.Row, producers, func(batch.Header) {})
	switch {
	case tiers.KindOf(err) == tiers.CorruptMessage:
		return fmt.Errorf("%w: %w", ErrGone, err)
	case err != nil:
		return tiers.E(cmp.Or(tiers.KindOf(err), fault.ReadKind(err)), opResume, remote.SegmentKey(a.Row), "%w", err)
	case m.Segment.End != a.Row.End:
		return ErrGone
	}
	a.Row = withContent(a.Row, m.Segment)
	m.Producers = producers.Snapshot()
	return a.putMeta(ctx, bucket, m)
}
