package recovery

// A database can agree with the bucket and still not serve all of its records: a rebuild drops the rows of missing
// objects, which an operator may restore later, and a row is of no use without the segment's metadata object.

import (
	"context"
	"iter"
	"math"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/promotion"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/scanner"
)

// shortfall is what the rows of a partition lack, and the segments that may supply it.
type shortfall struct {
	gen   tiers.HistoryGen
	start tiers.Offset
	gaps  []seal.Range
	tail  promotion.Tail // the last upload, if an earlier recovery has missed it

	// The segments that have no row, as far as a listing describes them. Of the complete ones that begin below the log
	// start, only the last can reach into the log, and the trash may have many.
	first    *tiers.RemoteSegment
	unlisted []tiers.RemoteSegment

	rewritten bool // a rebuild uses no part of a damaged one (CMP-K14)
}

// listedRow is what findUnlisted keeps of every row.
type listedRow struct {
	live, hasAborted bool
	metaSize         int32
}

// findUnlisted describes a segment that only a rebuild makes readable, or returns "". Unless the bucket is current,
// a take-over replaces its incomplete segments. It needs a disk or a backup for those with aborted transactions.
func (s *Survey) findUnlisted(ctx context.Context, b *surveyed, current bool) (string, error) {
	partitions, served := partitionsOf(s.state), map[tiers.PartitionID][]seal.Range{}
	rows := map[tiers.SegmentID]listedRow{}
	replaceable, err := s.replaceableRows(ctx, b)
	if err != nil {
		return "", err
	}
	err = s.eachRow(ctx, func(row tiers.RemoteSegment) {
		p := partitions[row.Partition]
		live := row.State == tiers.CopyFinished && row.Gen == p.Gen && row.End > p.LogStart
		rows[row.ID] = listedRow{live, row.HasAborted, int32(row.MetaSize)}
		if live && row.Size != tiers.StandInSize && !replaceable(row) {
			served[row.Partition] = extend(served[row.Partition], seal.Range{From: row.Base, End: row.End})
		}
	})
	if err != nil {
		return "", err
	}
	lacking, err := s.shortfalls(served)
	if err != nil {
		return "", err
	}
	bare, stored := map[tiers.SegmentID]tiers.RemoteSegment{}, storedSegments{}
	var resized []tiers.RemoteSegment // their metadata objects seem to differ from their rows
	err = b.eachSegment(ctx, func(name remote.SegmentName, o remote.Object) {
		if partitions[name.Partition].Seal.Sealed() {
			stored.add(name, o)
		}
		if !name.Meta { // the records sort before their metadata object
			seg := name.Segment()
			seg.Size = o.Size
			bare[name.ID] = seg
			return
		}
		row, listed := rows[name.ID] // also while its upload or its deletion is under way
		seg, complete := bare[name.ID]
		switch l := lacking[name.Partition]; {
		case complete && row.live && row.metaSize > 0 && int64(row.metaSize) != o.Size:
			resized = append(resized, seg)
		case listed || !complete || l == nil || l.gen != name.Gen:
		case name.Base < l.start:
			l.first = new(seg)
		default:
			l.unlisted = append(l.unlisted, seg)
		}
		delete(bare, name.ID)
	})
	if err != nil {
		return "", err
	}
	for id, seg := range bare {
		_, listed := rows[id]
		if l := lacking[seg.Partition]; !listed && l != nil && l.gen == seg.Gen {
			l.unlisted = append(l.unlisted, seg)
		}
	}
	switch n, err := s.countUnlisted(ctx, b, lacking); {
	case err != nil:
		return "", err
	case n > 0:
		return "it lacks " + human.Count(n, "segment") + " of the bucket", nil
	}
	replacing := !current || s.marked && s.lostDisks() == "" // a take-over has yet to replace such objects
	needsRebuild := func(row listedRow) bool {
		return row.live && (!replacing || row.hasAborted && s.site.BackupURL == "")
	}
	for id, seg := range bare {
		if needsRebuild(rows[id]) {
			return "it has the row of " + remote.SegmentKey(seg) + ", whose metadata object is lost", nil
		}
	}
	for _, seg := range resized { // such as the original of a regenerated one
		if !needsRebuild(rows[seg.ID]) {
			continue
		}
		switch o, err := b.Stat(ctx, remote.MetaKey(seg)); { // no checksum covers a listing
		case err != nil && !scanner.IsDamage(err):
			return "", unreachable(b.url, err)
		case o.Size != int64(rows[seg.ID].metaSize):
			return "it has the row of " + remote.SegmentKey(seg) + ", whose metadata object was replaced", nil
		}
	}
	if current && !s.marked {
		return s.findReleased(ctx, b, stored)
	}
	return "", nil
}

// replaceableRows selects the lost segments in whose place others may have been copied from the backup.
func (s *Survey) replaceableRows(ctx context.Context, b *surveyed) (func(tiers.RemoteSegment) bool, error) {
	if s.site.BackupURL == "" {
		return func(tiers.RemoteSegment) bool { return false }, nil
	}
	rewritten, compacted := map[tiers.TopicID]bool{}, map[tiers.TopicID]bool{}
	for _, t := range s.state.Topics {
		rewritten[t.ID], compacted[t.ID] = isRewritten(t.Configs), compacts(t.Configs, s.site.Defaults)
	}
	present, err := b.segments(ctx)
	return func(row tiers.RemoteSegment) bool {
		changed := rewritten[row.Partition.Topic] || compacted[row.Partition.Topic] && !isAsUploaded(row)
		return !present.has(row.ID) && !changed && row.Size != batch.HeaderSize
	}, err
}

// shortfalls returns the partitions whose rows lack offsets that are known to have been uploaded.
//
// An object beyond those is usually the harmless leftover of a replaced leader. It counts only for a topic with an
// unfinished erase request, which must neither keep nor delete it.
func (s *Survey) shortfalls(served map[tiers.PartitionID][]seal.Range) (map[tiers.PartitionID]*shortfall, error) {
	promoted, err := promotion.Of(s.state)
	tails := map[tiers.PartitionID]promotion.Tail{}
	for _, tail := range promoted.Tails {
		tails[tail.Partition()] = tail
	}
	lacking, erasing := map[tiers.PartitionID]*shortfall{}, rebuild.ErasingTopics(s.state)
	for _, t := range s.state.Topics {
		for _, p := range t.Partitions {
			id := tiers.PartitionID{Topic: t.ID, Index: p.Index}
			l, log := &shortfall{gen: p.Gen, start: p.LogStart}, seal.Range{From: p.LogStart, End: s.uploaded[id]}
			l.rewritten = isRewritten(t.Configs)
			if tail := tails[id]; tail.Gen == p.Gen && tail.End > max(log.From, log.End) {
				l.tail = tail
			}
			if erasing[t.ID] {
				log.End = math.MaxInt64
			} else if p.Seal.Sealed() && !p.Seal.Switching() { // the WAL releases only what was uploaded
				log.End = max(log.End, s.inWAL[id].From)
			}
			l.gaps = without([]seal.Range{log}, slices.Concat(served[id], p.Seal.Lost))
			if !t.Deleted() && (len(l.gaps) > 0 || l.tail.End > 0) {
				lacking[id] = l
			}
		}
	}
	return lacking, err
}

// countUnlisted counts the segments without a row that have records which the rows lack.
func (s *Survey) countUnlisted(
	ctx context.Context, b *surveyed, lacking map[tiers.PartitionID]*shortfall,
) (n int, _ error) {
	rows := map[tiers.PartitionID][]tiers.RemoteSegment{}
	for id, l := range lacking {
		if l.first != nil {
			l.unlisted = append(l.unlisted, *l.first)
		}
		if len(l.unlisted) > 0 {
			rows[id] = nil
		}
	}
	if len(rows) == 0 {
		return 0, nil
	}
	err := s.eachRow(ctx, func(row tiers.RemoteSegment) {
		known, wanted := rows[row.Partition]
		if wanted && row.State == tiers.CopyFinished && row.Gen == lacking[row.Partition].gen {
			rows[row.Partition] = append(known, row)
		}
	})
	if err != nil {
		return 0, err
	}
	for id, finished := range rows {
		var newest *remote.SegmentMeta
		if last, ok := (plan.Uploads{Rows: slices.Values(finished)}).Tail(); ok {
			if newest, err = b.readMeta(ctx, remote.MetaKey(last)); err != nil {
				return 0, err
			}
		}
		for _, seg := range lacking[id].unlisted {
			supplies, err := lacking[id].suppliedByObjects(ctx, b, seg, newest)
			if err != nil {
				return 0, err
			}
			if supplies {
				n++
			}
		}
	}
	return n, nil
}

// suppliedByObjects is suppliedBy for a segment that may be truncated or lack its metadata.
func (l *shortfall) suppliedByObjects(
	ctx context.Context, b *surveyed, seg tiers.RemoteSegment, newest *remote.SegmentMeta,
) (bool, error) {
	m, err := b.readMeta(ctx, remote.MetaKey(seg))
	if err != nil || m != nil && m.Segment.Size == seg.Size {
		return err == nil && l.suppliedBy(m, newest), err
	}
	supplies, err := l.suppliedByRecords(ctx, b, seg, newest)
	return supplies, unreachable(b.url, err)
}

// suppliedByRecords is suppliedBy for the intact batches of a damaged segment.
func (l *shortfall) suppliedByRecords(
	ctx context.Context, b remote.Bucket, seg tiers.RemoteSegment, newest *remote.SegmentMeta,
) (supplies bool, _ error) {
	// Beyond the uploads, it is the leftover of an interrupted one.
	lost := shortfall{tail: l.tail}
	lost.gaps = slices.DeleteFunc(slices.Clone(l.gaps), func(g seal.Range) bool { return g.End == math.MaxInt64 })
	if seg.Base >= l.tail.End && !slices.ContainsFunc(lost.gaps, func(g seal.Range) bool { return seg.Base < g.End }) {
		return false, nil
	}
	var intact int64
	var last batch.Header
	offsets := local.Range{From: seg.Base, To: seg.Base + math.MaxInt32}
	err := local.SalvageAt(scanner.New(ctx, b, seg, nil), seg.Size, offsets, func(h batch.Header, _ int64) {
		epochs := tiers.Lineage{{Epoch: h.LeaderEpoch, Start: h.BaseOffset}}
		one := tiers.RemoteSegment{Base: h.BaseOffset, End: h.Next(), Epochs: epochs}
		supplies = supplies || lost.suppliedBy(&remote.SegmentMeta{Segment: one, Lineage: epochs}, newest)
		intact, last = intact+h.Size(), h
	})
	if scanner.IsDamage(err) {
		return false, nil
	}
	endsInGap := slices.ContainsFunc(lost.gaps, func(g seal.Range) bool {
		return g.From < last.Next() && last.Next() <= g.End
	})
	whole := intact == seg.Size && last.LeaderEpoch <= seg.CopierEpoch && (endsInGap || last.Next() == l.tail.End)
	return supplies && (whole || !l.rewritten), err
}

// suppliedBy reports whether a segment has lacking records that the newest listed one, which may be nil, has not
// discarded. No rebuild would serve the others, so each recovery would ask for another.
func (l *shortfall) suppliedBy(m, newest *remote.SegmentMeta) bool {
	if m.Segment.End == l.tail.End && m.Segment.Epochs.Last() == l.tail.Epoch {
		return true
	}
	discarded := func(o tiers.Offset) bool {
		return newest != nil && plan.Discards(newest.Lineage, newest.Segment.End, m.Lineage, o)
	}
	return slices.ContainsFunc(l.gaps, func(g seal.Range) bool {
		first := max(g.From, m.Segment.Base)
		return first < min(g.End, m.Segment.End) && !discarded(first)
	})
}

// eachRow visits the database's segments without holding them in memory.
func (s *Survey) eachRow(ctx context.Context, visit func(tiers.RemoteSegment)) error {
	return control.ScanState(ctx, s.store, func(_ control.State, rows iter.Seq2[tiers.RemoteSegment, error]) error {
		for row, err := range rows {
			if err != nil {
				return err
			}
			visit(row)
		}
		return nil
	})
}
