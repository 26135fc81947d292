package rebuild

import (
	"cmp"
	"context"
	"fmt"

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
	if len(r.repeats) == 0 {
		return nil
	}
	uploads := finishedUploads(r.state)
	for _, p := range r.repeats {
		key := remote.SegmentKey(p.source)
		body := scanner.Body(ctx, r.bucket, remote.Object{Key: key, Size: p.source.Size})
		crc, err := remote.BodyCRC32C(body)
		if err != nil { // without the copy, a replica would serve discarded records in its place
			return fmt.Errorf("read %s, which must be copied to keep the partition's history: %w; if the object is archived, "+
				"restore it and repeat this command", key, err)
		}
		if err := r.repeatUpload(ctx, p, uploads[p.source.Partition], remote.WithCRC(body, crc)); err != nil {
			return fmt.Errorf("copy %s, which records the partition's history: %w", key, err)
		}
	}
	return nil
}

// repeatUpload keeps the checksums of the source, so any damage in its records stays as detectable as it was.
func (r *run) repeatUpload(ctx context.Context, p repeat, rows []tiers.RemoteSegment, body remote.Body) error {
	var m *remote.SegmentMeta
	decode := func(raw []byte) (err error) {
		m, err = remote.DecodeMeta(raw)
		return err
	}
	_, damage, err := remote.ReadSound(ctx, r.bucket, remote.MetaKey(p.source), remote.MaxMetaSize, decode)
	if err = cmp.Or(err, damage); err != nil {
		return err
	}
	log, err := r.openTxns(p.source, rows)
	if err != nil {
		return err
	}
	m.Producers = log.Recorded(p.source, m.Producers) // the later epoch would hide that a commit is discarded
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
