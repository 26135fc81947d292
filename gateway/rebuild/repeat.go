package rebuild

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/google/uuid"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/scanner"
)

// repeat is a segment that must be uploaded again in a later leader epoch (plan.Judgment.Repeat). The partition's
// leader then deletes the source as a duplicate.
type repeat struct {
	source tiers.RemoteSegment
	epoch  tiers.LeaderEpoch
}

func (r *run) repeatUploads(ctx context.Context) error {
	for _, p := range r.repeats {
		body := storedRecords{p.source.Size, func() io.ReaderAt { return scanner.Open(ctx, r.bucket, p.source) }}
		crc, err := remote.BodyCRC32C(body)
		outage := ctx.Err() != nil || errors.Is(err, remote.ErrUnavailable) || errors.Is(err, remote.ErrThrottled)
		if err != nil && !outage { // an archived object must not keep the other partitions down
			r.reportUnrepeated(p.source, err)
			continue
		}
		if err == nil {
			err = r.repeatUpload(ctx, p, remote.WithCRC(body, crc))
		}
		if err != nil {
			return fmt.Errorf("copy %s, which records the partition's history: %w", remote.SegmentKey(p.source), err)
		}
	}
	return nil
}

func (r *run) reportUnrepeated(s tiers.RemoteSegment, cause error) {
	what := fmt.Sprintf("cannot be read, so discarded records can take its place; restore it and rebuild again "+
		"before you start the nodes: %v", cause)
	for i, p := range r.report.Partitions {
		if p.ID == s.Partition.Topic && p.Index == s.Partition.Index {
			p.Problems = append(p.Problems, Problem{s.ID, s.Base, s.End, what, true})
			r.report.Partitions[i] = p
		}
	}
}

// repeatUpload keeps the checksums of the source, so any damage in its records stays as detectable as it was.
func (r *run) repeatUpload(ctx context.Context, p repeat, body remote.Body) error {
	var m *remote.SegmentMeta
	decode := func(raw []byte) (err error) {
		m, err = remote.DecodeMeta(raw)
		return err
	}
	_, damage, err := remote.ReadSound(ctx, r.bucket, remote.MetaKey(p.source), remote.MaxMetaSize, decode)
	if err = cmp.Or(err, damage); err != nil {
		return err
	}
	row := p.source
	row.ID, row.CopierEpoch, row.State = tiers.SegmentID(uuid.New()), p.epoch, tiers.CopyFinished
	if _, err := r.bucket.Put(ctx, remote.SegmentKey(row), body, remote.PutOptions{}); err != nil {
		return err
	}
	m.Segment = row
	encoded, err := remote.EncodeMeta(m)
	if err != nil {
		return err
	}
	row.MetaSize = int64(len(encoded))
	r.state.Segments = append(r.state.Segments, row)
	return r.put(ctx, remote.MetaKey(row), encoded)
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
