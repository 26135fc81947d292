package rebuild

// A segment that is damaged beyond regeneration loses its row, and a node repairs only what has one. Each run of its
// intact batches therefore becomes a segment of its own, and only the offsets between them are a gap. The damaged
// objects stay until the sweep.

import (
	"context"
	"encoding/binary"
	"math"
	"slices"

	"github.com/google/uuid"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/scanner"
)

// part is a run of intact batches in a damaged records object.
type part struct {
	source    string // the key of that object
	base      tiers.Offset
	pos, size int64
}

// withParts lets a pass read the parts under their own keys, whether or not it may store them.
type withParts struct {
	remote.Bucket
	parts map[string]part
}

func (b withParts) ReadAt(ctx context.Context, key string, dst []byte, off int64) (int, error) {
	if p, ok := b.parts[key]; ok {
		key, off = p.source, p.pos+off
	}
	return b.Bucket.ReadAt(ctx, key, dst, off)
}

func (r *run) records() remote.Bucket { return withParts{r.bucket, r.parts} }

// keepIntactBatches adds the parts of a topic's damaged segments to the findings.
func (r *run) keepIntactBatches(ctx context.Context, t *control.Topic, found *topicFinds) error {
	if r.reader != nil { // a Reading has only what the bucket stores
		return nil
	}
	damaged := slices.DeleteFunc(slices.Clone(found.segments), func(f *finding) bool {
		// Without a finished row, it may be the source of an erasure (CMP-K14).
		outdated := f.rowState != tiers.CopyFinished && t.Configs[control.Rewritten] != ""
		return f.valid || !f.hasLog || f.rowState == tiers.DeleteStarted || outdated || !f.inHistoryOf(t)
	})
	slices.SortFunc(damaged, byBase)
	for _, f := range damaged {
		if err := r.split(ctx, t, found, f); err != nil && !isDamage(err) {
			return err
		}
	}
	return nil
}

// split adds the parts of f that have offsets which no other segment has.
func (r *run) split(ctx context.Context, t *control.Topic, found *topicFinds, f *finding) error {
	parts, endIsIntact, err := r.intactParts(ctx, f)
	if err != nil {
		return err
	}
	for i, p := range parts {
		seg := f.segment
		seg.ID, seg.Base, seg.Size = partID(seg.ID, p.base), p.base, p.size
		seg.State, seg.MetaSize = 0, 0
		r.parts[remote.SegmentKey(seg)] = p

		target := &finding{segment: seg, hasLog: true, bare: p.size}
		if at := slices.IndexFunc(found.segments, func(o *finding) bool { return o.segment.ID == seg.ID }); at >= 0 {
			target = found.segments[at] // an earlier rebuild has stored it
		} else {
			g := regeneration{run: r, topic: t, target: target, damaged: f}
			g.others = slices.DeleteFunc(found.finishedBeside(target), func(o *finding) bool { return o == f })
			if err := g.regenerate(ctx); err != nil && !isDamage(err) {
				return err
			}
			if target.valid {
				found.segments = append(found.segments, target)
			}
		}
		if target.valid && f.rowState != tiers.CopyFinished && f.described == nil {
			// The gaps show what is lost up to here, but nothing shows how many offsets its last bytes had.
			f.keptEnd, f.corrupt = target.segment.End, i < len(parts)-1 || !endIsIntact
		}
	}
	return nil
}

// partID is the same in every rebuild, so that a repeated one finds what an interrupted one has stored.
func partID(whole tiers.SegmentID, base tiers.Offset) tiers.SegmentID {
	return tiers.SegmentID(uuid.NewSHA1(uuid.UUID(whole), binary.BigEndian.AppendUint64(nil, uint64(base))))
}

// intactParts reads the records object of f.
func (r *run) intactParts(ctx context.Context, f *finding) (parts []part, endIsIntact bool, _ error) {
	seg, key := f.segment, remote.SegmentKey(f.segment)
	switch {
	case f.described != nil:
		seg = *f.described
	case f.rowState != tiers.CopyFinished:
		seg.End, seg.Epochs = seg.Base+math.MaxInt32, nil
	}
	seg.Size = f.logSize
	var end int64 // of the last part
	err := local.SalvageAt(scanner.New(ctx, r.bucket, seg, nil), seg.Size, local.Range{From: seg.Base, To: seg.End},
		func(h batch.Header, pos int64) {
			if len(seg.Epochs) > 0 && h.LeaderEpoch != seg.Epochs.EpochFor(h.BaseOffset) { // no checksum covers it
				return
			}
			if pos == 0 { // compaction may have removed the first offsets
				parts = append(parts, part{source: key, base: seg.Base})
			} else if pos != end {
				parts = append(parts, part{source: key, base: h.BaseOffset, pos: pos})
			}
			parts[len(parts)-1].size += h.Size()
			end = pos + h.Size()
		})
	return parts, end == seg.Size, err
}

// storePart copies the records of a part to their own key.
func (r *run) storePart(ctx context.Context, seg tiers.RemoteSegment) error {
	key := remote.SegmentKey(seg)
	body := scanner.Body(ctx, r.records(), remote.Object{Key: key, Size: seg.Size})
	_, err := r.bucket.Put(ctx, key, remote.WithCRC(body, seg.CRC32C), remote.PutOptions{})
	return err
}
