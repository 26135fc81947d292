package rebuild

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/google/uuid"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/scanner"
)

// repeat is a segment that must be uploaded again in its partition's new leader epoch (plan.Judgment.Repeat). The
// partition's leader then deletes the source as a duplicate.
type repeat struct {
	source tiers.RemoteSegment
	epoch  tiers.LeaderEpoch
}

func (r *run) repeatUploads(ctx context.Context) error {
	for _, p := range r.repeats {
		row, err := r.repeatUpload(ctx, p)
		if err != nil {
			return fmt.Errorf("copy %s, which records the partition's history: %w", remote.SegmentKey(p.source), err)
		}
		r.state.Segments = append(r.state.Segments, row)
	}
	return nil
}

// repeatUpload keeps the checksums of the source, so any damage in its records stays as detectable as it was.
func (r *run) repeatUpload(ctx context.Context, p repeat) (row tiers.RemoteSegment, _ error) {
	var m *remote.SegmentMeta
	decode := func(raw []byte) (err error) {
		m, err = remote.DecodeMeta(raw)
		return err
	}
	_, damage, err := remote.ReadSound(ctx, r.bucket, remote.MetaKey(p.source), remote.MaxMetaSize, decode)
	if err = cmp.Or(err, damage); err != nil {
		return row, err
	}
	row = p.source
	row.ID, row.CopierEpoch, row.State = tiers.SegmentID(uuid.New()), p.epoch, tiers.CopyFinished
	body := storedRecords{p.source.Size, func() io.ReaderAt { return scanner.Open(ctx, r.bucket, p.source) }}
	if _, err := r.bucket.Put(ctx, remote.SegmentKey(row), body, remote.PutOptions{}); err != nil {
		return row, err
	}
	m.Segment = row
	encoded, err := remote.EncodeMeta(m)
	if err != nil {
		return row, err
	}
	row.MetaSize = int64(len(encoded))
	return row, r.put(ctx, remote.MetaKey(row), encoded)
}

// storedRecords is a remote.Body that streams a records object. Each part of an upload has a reader of its own.
type storedRecords struct {
	size int64
	open func() io.ReaderAt
}

func (b storedRecords) Size() int64 { return b.size }

func (b storedRecords) Open(off, n int64) (io.ReadSeekCloser, error) {
	return remote.ReaderAtBody(b.open(), 0, b.size).Open(off, n)
}
