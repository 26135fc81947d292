package rebuild

// A node repairs only the segments that have a row, and a rebuild gives none to a segment that is damaged beyond
// regeneration. Each run of its intact batches therefore becomes a segment of its own, and only the offsets between
// them are a gap. The damaged objects stay until the sweep.

import (
	"cmp"
	"context"
	"encoding/binary"
	"math"
	"slices"

	"github.com/google/uuid"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/partition"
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
	if err := r.checkSourcesOfParts(ctx, found); err != nil {
		return err
	}
	damaged := slices.DeleteFunc(slices.Clone(found.segments), func(f *finding) bool {
		// Without a finished row, it may be the source of an erasure (CMP-K14).
		outdated := f.rowState != tiers.CopyFinished && t.Configs[control.Rewritten] != ""
		return f.valid || f.scanned || !f.hasLog || f.rowState == tiers.DeleteStarted || outdated || !f.inHistoryOf(t)
	})
	slices.SortFunc(damaged, byBase)
	for _, f := range damaged {
		if f.valid { // it is a part that an interrupted rebuild had left without metadata
			continue
		}
		if err := r.split(ctx, t, found, f); err != nil && !scanner.IsDamage(err) {
			return err
		}
	}
	return nil
}

// checkSourcesOfParts reads the segments that an earlier rebuild has split, and that look complete again. If only the
// metadata object was put back, such a segment must not take the place of its parts.
func (r *run) checkSourcesOfParts(ctx context.Context, found *topicFinds) error {
	parts := slices.DeleteFunc(slices.Clone(found.segments), func(f *finding) bool {
		return !f.valid || uuid.UUID(f.segment.ID).Version() != partVersion
	})
	for _, f := range found.segments {
		s := f.segment
		if !f.valid || f.row || !slices.ContainsFunc(parts, func(p *finding) bool {
			return s.Base <= p.segment.Base && p.segment.End <= s.End && p.segment.ID == partID(s.ID, p.segment.Base)
		}) {
			continue
		}
		m, err := partition.ScanRecords(ctx, r.records(), s, func(batch.Header) {})
		if err != nil && !scanner.IsDamage(err) {
			return err
		}
		if err != nil || m.Segment.CRC32C != s.CRC32C {
			f.valid, f.verified, f.corrupt, f.described = false, false, true, new(s)
			f.problem = "the checksum of the records object does not match its metadata"
		}
	}
	return nil
}

// split adds the parts of f that have offsets which no other segment has.
func (r *run) split(ctx context.Context, t *control.Topic, found *topicFinds, f *finding) error {
	left, err := r.readRemains(ctx, found, f)
	if err != nil || len(left.parts) == 0 {
		return err
	}
	// Without the epochs of the lost offsets, a part would let discarded records fill them.
	lineage := f.lineage
	if len(lineage) == 0 {
		lineage = (&regeneration{run: r, topic: t, others: found.finishedBeside(f)}).lineage(left.whole)
	}
	var keptEnd tiers.Offset
	for _, p := range left.parts {
		seg := f.segment
		// With the generation of a rewrite, a part would replace its source, whose row may show the end of the log.
		seg.ID, seg.Base, seg.Size, seg.Generation = partID(seg.ID, p.base), p.base, p.size, 0
		seg.State, seg.MetaSize = 0, 0
		r.parts[remote.SegmentKey(seg)] = p

		target := &finding{}
		stored := slices.IndexFunc(found.segments, func(o *finding) bool { return o.segment.ID == seg.ID })
		if stored >= 0 { // by an earlier rebuild
			target = found.segments[stored]
		}
		if !target.valid && !target.row {
			made := &finding{segment: seg, hasLog: true, bare: p.size}
			g := regeneration{run: r, topic: t, target: made, sourceLineage: lineage}
			g.others = slices.DeleteFunc(found.finishedBeside(made), func(o *finding) bool { return o == f })
			if err := g.regenerate(ctx); err != nil && !scanner.IsDamage(err) {
				return err
			}
			if !made.valid {
				continue
			}
			*target = *made
			if stored < 0 {
				found.segments = append(found.segments, target)
			}
		}
		if target.valid {
			keptEnd = target.segment.End
		}
	}
	if keptEnd > 0 && !left.knownEnd {
		// The gaps show what is lost, except for corrupt bytes at the end of the log, whose offsets are unknown.
		follows := func(o *finding) bool { return o.segment.End > keptEnd }
		complete := keptEnd == left.whole.End && left.intactEnd
		f.keptEnd, f.corrupt = keptEnd, !complete && !slices.ContainsFunc(found.finishedBeside(f), follows)
	}
	return nil
}

// partVersion is the UUID version of a partID. Other segments have random IDs.
const partVersion = 5

// partID is the same in every rebuild, so that a repeated one finds what an earlier one has stored.
func partID(whole tiers.SegmentID, base tiers.Offset) tiers.SegmentID {
	return tiers.SegmentID(uuid.NewSHA1(uuid.UUID(whole), binary.BigEndian.AppendUint64(nil, uint64(base))))
}

// remains is what is left of a damaged segment.
type remains struct {
	parts []part
	// whole is the segment according to its row or metadata if knownEnd is set, and otherwise to its intact batches.
	whole     tiers.RemoteSegment
	knownEnd  bool
	intactEnd bool // the last part ends with the object
}

// readRemains reads the records object of f.
func (r *run) readRemains(ctx context.Context, found *topicFinds, f *finding) (left remains, _ error) {
	seg, key := f.segment, remote.SegmentKey(f.segment)
	if f.described != nil {
		seg = *f.described
	}
	left.knownEnd = f.described != nil || f.rowState == tiers.CopyFinished
	offsets := local.Range{From: seg.Base, To: seg.End}
	if !left.knownEnd {
		offsets.To, seg.Epochs = seg.Base+math.MaxInt32, nil
	}
	if offsets.To <= r.topic(seg.Partition.Topic).Partitions[seg.Partition.Index].LogStart { // as in the trash
		return left, nil
	}
	seg.Size = f.logSize
	var end int64 // of the last part
	var unchecked error
	last := lastBatch{end: seg.Base}
	err := local.SalvageAt(scanner.New(ctx, r.bucket, seg, nil), seg.Size, offsets, func(h batch.Header, pos int64) {
		last.add(h)
		if !left.knownEnd && pos == end && pos+h.Size() == seg.Size {
			var ok bool
			if ok, unchecked = r.isInPlace(ctx, found, f, last); !ok {
				return
			}
		}
		switch epoch := h.LeaderEpoch; { // no checksum covers it
		case left.knownEnd && epoch != seg.Epochs.EpochFor(h.BaseOffset):
			return
		case left.knownEnd:
		case epoch < max(0, seg.Epochs.Last()) || epoch > seg.CopierEpoch:
			return
		default:
			seg.Epochs, seg.End = seg.Epochs.Assign(epoch, h.BaseOffset), h.Next()
		}
		if pos == 0 { // compaction may have removed the first offsets
			left.parts = append(left.parts, part{source: key, base: seg.Base})
		} else if pos != end {
			left.parts = append(left.parts, part{source: key, base: h.BaseOffset, pos: pos})
		}
		left.parts[len(left.parts)-1].size += h.Size()
		end = pos + h.Size()
	})
	left.whole, left.intactEnd = seg, end == seg.Size
	return left, cmp.Or(err, unchecked)
}

// storePart copies the records of a part to their own key.
func (r *run) storePart(ctx context.Context, seg tiers.RemoteSegment) error {
	key := remote.SegmentKey(seg)
	body := scanner.Body(ctx, r.records(), remote.Object{Key: key, Size: seg.Size})
	_, err := r.bucket.Put(ctx, key, remote.WithCRC(body, seg.CRC32C), remote.PutOptions{})
	return err
}
