package recovery

// An offset is lost if some store shows that it was assigned, and neither the bucket nor the disk has it. The rows and
// the rebuild's report say what the bucket serves, so nothing here chooses between segments.

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/acceptedloss"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/promotion"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/wal"
)

// extent is what is known about the history of a partition that the nodes will serve.
type extent struct {
	topic   string
	id      tiers.PartitionID
	gen     tiers.HistoryGen
	classic bool

	known   seal.Range   // from the log start to the highest offset that is known to have been assigned
	served  []seal.Range // by the bucket
	walEnd  tiers.Offset // of an object-first partition
	walGaps []seal.Range // whose WAL objects are missing
	unread  []string     // for Plan.Unknown
}

// without returns the parts of the ranges that none of the others covers, in order.
func without(ranges, others []seal.Range) (left []seal.Range) {
	others = slices.SortedFunc(slices.Values(others), func(a, b seal.Range) int { return cmp.Compare(a.From, b.From) })
	for _, r := range ranges {
		for _, o := range others {
			if o.From >= o.End || o.From >= r.End {
				continue
			}
			if o.From > r.From {
				left = append(left, seal.Range{From: r.From, End: o.From})
			}
			r.From = max(r.From, o.End)
		}
		if r.From < r.End {
			left = append(left, r)
		}
	}
	return left
}

// extend appends a range, and joins it to the last one if they touch.
func extend(ranges []seal.Range, r seal.Range) []seal.Range {
	if n := len(ranges); n > 0 && ranges[n-1].From <= r.From && r.From <= ranges[n-1].End {
		ranges[n-1].End = max(ranges[n-1].End, r.End)
		return ranges
	}
	return append(ranges, r)
}

// rebuiltExtents describes the partitions of a rebuild.
func (s *Survey) rebuiltExtents(c Choice, rep *rebuild.Report) (extents []extent) {
	stored, surviving := partitionsOf(s.sourceOf(c).outline), partitionsOf(s.state)
	for _, p := range rep.Partitions {
		id := tiers.PartitionID{Topic: p.ID, Index: p.Index}
		e := extent{topic: p.Topic, id: id, gen: stored[id].Gen, classic: p.Seal == nil}
		e.known = seal.Range{From: p.LogStart, End: p.LogEnd}
		if p.Seal != nil {
			e.walEnd = p.Seal.WALEnd
		}
		if old, ok := surviving[id]; ok && c.KeepDatabase {
			e.gen = old.Gen
		}
		e.gen = max(e.gen, rep.RepeatedPurge(id))
		var gaps []seal.Range
		for _, g := range slices.Concat(p.Gaps, p.Unconfirmed) {
			gaps = append(gaps, seal.Range{From: g.Start, End: g.End})
		}
		e.served = without([]seal.Range{e.known}, gaps)
		for _, g := range gaps { // in place, the report ends a log before the missing segments at its end
			e.known.End = max(e.known.End, g.End)
		}
		if old, ok := surviving[id]; ok && old.Gen == e.gen {
			e.known.End = max(e.known.End, s.uploaded[id], s.inWAL[id].End)
			e.known.End = max(e.known.End, s.elected[acceptedloss.History{ID: id, Gen: e.gen}])
		}
		e.known.End = max(e.known.End, rep.LostTail(id, e.gen)) // an interrupted run has dropped its rows
		if gen := s.logs.Logs[id].History; gen > e.gen {        // the rebuild follows the disk's purge
			e = extent{topic: e.topic, id: id, gen: gen, classic: e.classic}
		}
		extents = append(extents, e)
	}
	return extents
}

// storedExtents describes the partitions of a database that stays, by those of its objects that exist.
func (s *Survey) storedExtents(ctx context.Context, c Choice, commits *wal.Recovery) ([]extent, error) {
	inSource, err := s.sourceOf(c).segments(ctx)
	if err != nil {
		return nil, err
	}
	extents := map[tiers.PartitionID]*extent{}
	for _, t := range s.state.Topics {
		for _, p := range t.Partitions {
			id := tiers.PartitionID{Topic: t.ID, Index: p.Index}
			if t.Deleted() {
				continue
			}
			e := &extent{topic: t.Name, id: id, gen: p.Gen, classic: !p.Seal.Sealed(), served: slices.Clone(p.Seal.Lost)}
			e.known = seal.Range{From: p.LogStart, End: s.uploaded[id]}
			extents[id] = e
			if e.classic {
				continue
			}
			published, _ := commits.Bounds(id, p.Gen)
			stored, ok := s.inWAL[id]
			indexed := stored.Range
			if !ok { // the first start after a rebuild loads the index from the bucket
				indexed = published
			}
			e.walEnd = max(p.Seal.Offset, indexed.End)
			e.known.End = max(e.known.End, e.walEnd)
			if c.Action == TakeBucket || s.marked { // otherwise the newest commits are only unpublished
				indexed = seal.Range{From: max(indexed.From, published.From), End: min(indexed.End, published.End)}
			}
			if commits.Err() == nil { // otherwise the offsets of the objects are unknown
				e.walGaps = without([]seal.Range{published}, commits.Readable(id, p.Gen))
			}
			e.served = append(e.served, without([]seal.Range{indexed}, e.walGaps)...)
		}
	}
	promoted, err := promotion.Of(s.state)
	if err != nil {
		return nil, err
	}
	for _, tail := range promoted.Tails { // they were uploaded to a bucket that is lost
		if e := extents[tail.Partition()]; e != nil && e.gen == tail.Gen {
			e.known.End = max(e.known.End, tail.End)
		}
	}
	s.absent = 0
	var interrupted []tiers.RemoteSegment
	err = control.ScanState(ctx, s.store, func(_ control.State, rows iter.Seq2[tiers.RemoteSegment, error]) error {
		for row, err := range rows {
			switch e := extents[row.Partition]; {
			case err != nil:
				return err
			case e == nil || row.Gen != e.gen:
			case plan.IsInterrupted(row):
				interrupted = append(interrupted, row)
			case row.State != tiers.CopyFinished:
			case inSource.has(row.ID):
				e.served = extend(e.served, seal.Range{From: row.Base, End: row.End})
				if inSource[row.ID].size < row.Size && row.End > e.known.From {
					loss := Loss{Topic: e.topic, Partition: e.id.Index, Start: row.Base, End: row.End}
					e.unread = append(e.unread, fmt.Sprintf("some of %s, unless a disk has them, because their "+
						"segment is truncated", loss))
				}
			default:
				s.absent++
			}
		}
		return nil
	})
	for _, row := range interrupted {
		extents[row.Partition].addInterrupted(ctx, s.sourceOf(c), row)
	}
	var all []extent
	for e := range maps.Values(extents) {
		all = append(all, *e)
		unneeded := append([]seal.Range{{End: e.known.From}}, e.served...)
		s.absentWAL = s.absentWAL || len(without(e.walGaps, unneeded)) > 0
	}
	return all, err
}

// addInterrupted counts an unfinished upload as its leader will, if its disk lacks the records.
func (e *extent) addInterrupted(ctx context.Context, b remote.Bucket, row tiers.RemoteSegment) {
	offsets := seal.Range{From: row.Base, End: row.End}
	stored, intact, err := partition.CheckInterrupted(ctx, b, row)
	if err != nil {
		loss := Loss{Topic: e.topic, Partition: e.id.Index, Start: row.Base, End: row.End}
		e.unread = append(e.unread, fmt.Sprintf("%s, unless a disk has them, because their interrupted upload cannot be "+
			"read: %v", loss, err))
		return
	}
	if stored {
		e.known.End = max(e.known.End, offsets.End)
	}
	if intact {
		e.served = append(e.served, offsets)
	}
}

// storedSegments has the segments whose records are in a bucket.
type storedSegments map[tiers.SegmentID]storedSegment

type storedSegment struct {
	size    int64 // of the records
	hasMeta bool
}

func (s storedSegments) has(id tiers.SegmentID) bool {
	_, ok := s[id]
	return ok
}

// whole reports whether the listing shows no damage to a segment.
func (s storedSegments) whole(row tiers.RemoteSegment) bool {
	return s[row.ID] == storedSegment{row.Size, true}
}

// add takes the objects in the order of a listing, in which the records precede their metadata.
func (s storedSegments) add(name remote.SegmentName, o remote.Object) {
	if !name.Meta {
		s[name.ID] = storedSegment{size: o.Size}
	} else if s.has(name.ID) {
		s[name.ID] = storedSegment{s[name.ID].size, true}
	}
}

func (b surveyed) segments(ctx context.Context) (storedSegments, error) {
	found := storedSegments{}
	return found, b.eachSegment(ctx, found.add)
}

// mayBeOlderCopy reports whether a single node's whole directory can be from a snapshot, because the source has gone on
// from its database. The original may then still run, and may have more classic records.
func (s *Survey) mayBeOlderCopy(c Choice) bool {
	return !s.Shared && s.Database == DatabaseUsable && s.Source(c).Age == compare.Newer
}

// countLosses adds the losses to a plan, and completes its finding about the disk.
func (s *Survey) countLosses(p *Plan, c Choice, extents []extent) (err error) {
	slices.SortFunc(extents, func(a, b extent) int {
		return cmp.Or(strings.Compare(a.topic, b.topic), cmp.Compare(a.id.Index, b.id.Index))
	})
	var checkpoints local.Checkpoints
	if !s.Shared {
		if checkpoints, err = local.ReadCheckpoints(s.site.FS, s.site.Dir); err != nil {
			return tiers.E(tiers.StorageFailed, opRecover, s.site.Dir, "%w", err)
		}
	}
	var classic bool
	s.behind, s.beyondWAL, s.rewinds, s.untrimmed = 0, nil, nil, nil // a rebuild is counted twice
	committed := map[tiers.PartitionID][]control.OffsetCommit{}
	for _, commit := range s.state.Offsets {
		if p.Rebuild == nil { // a rebuild chooses the offsets itself
			committed[commit.Partition] = append(committed[commit.Partition], commit)
		}
	}
	for _, e := range extents {
		classic, p.Unknown = classic || e.classic, append(p.Unknown, e.unread...)
		missing := without([]seal.Range{e.known}, e.served)
		if !s.Shared {
			missing = s.consultDisk(e, checkpoints, committed[e.id])
		}
		for _, r := range missing {
			loss := Loss{Topic: e.topic, Partition: e.id.Index, Start: r.From, End: r.End}
			if s.Shared {
				p.Unconfirmed = append(p.Unconfirmed, loss)
				p.Unknown = append(p.Unknown, fmt.Sprintf("%s, unless a node's disk has them", loss))
			} else {
				p.Lost = append(p.Lost, loss)
			}
		}
	}
	for _, topic := range slices.Compact(s.beyondWAL) {
		p.Unknown = append(p.Unknown, "any records of topic "+topic+" that followed those on the disk, because their "+
			"commits are lost; their offsets are assigned again")
	}
	p.Notes = append(append(p.Notes, s.untrimmed...), s.rewinds...)
	current := s.Logs && s.behind == 0 && !s.mayBeOlderCopy(c) && !s.tailMarked
	if err := s.disk.err(); err != nil || s.Shared || current {
		return err
	}
	if s.Logs && s.behind > 0 {
		p.Found[0].State = "older"
		p.Found[0].Detail = "it lacks records of " + human.Count(s.behind, "partition")
	}
	s.tailLost = classic
	if classic {
		p.Unknown = append(p.Unknown, "the newest records of classic topics, if they had not been uploaded")
	}
	return nil
}

// consultDisk returns the offsets of a partition that neither the bucket nor a single node's log has.
func (s *Survey) consultDisk(e extent, checkpoints local.Checkpoints, committed []control.OffsetCommit) []seal.Range {
	end, found := s.localEnd(e.id, e.gen)
	if log, exists := s.logs.Logs[e.id]; !exists || log.History == e.gen {
		s.noteRevertedTrim(e, checkpoints.LogStart[e.id])
		e.known.From = max(e.known.From, checkpoints.LogStart[e.id])
		e.known.End = max(e.known.End, end)
		if !found || !checkpoints.Journaled {
			e.known.End = max(e.known.End, checkpoints.Durable[e.id])
		}
	}
	// The log of an object-first partition always follows the bucket.
	if end < e.known.End && e.known.From < e.known.End && (e.classic || !found) {
		s.behind++
	}
	if !e.classic && end > max(e.walEnd, e.known.From) {
		s.beyondWAL = append(s.beyondWAL, e.topic)
	}
	for _, c := range committed {
		if logEnd := max(e.known.From, e.known.End); e.classic && c.Gen == e.gen && c.Offset > logEnd {
			s.rewinds = append(s.rewinds, fmt.Sprintf(rewindNote, c.Group, c.Offset, e.topic, e.id.Index, logEnd))
		}
	}
	missing := without([]seal.Range{e.known}, e.served)
	if len(missing) == 0 {
		return nil
	}
	var held []seal.Range
	for _, h := range local.Held(s.disk, broker.PartitionDir(s.site.Dir, e.id), e.gen, missing[0].From) {
		held = append(held, seal.Range{From: h.From, End: h.To})
	}
	return without(missing, held)
}

// noteRevertedTrim names the records below a disk's log start that the nodes will serve. Its checkpoint has no
// checksum, so a log ignores it where it would hide records.
func (s *Survey) noteRevertedTrim(e extent, start tiers.Offset) {
	if start <= e.known.From {
		return
	}
	trimmed := []seal.Range{{From: e.known.From, End: start}}
	held := local.Held(s.disk, broker.PartitionDir(s.site.Dir, e.id), e.gen, e.known.From)
	if len(held) > 0 && held[0].From < start || !slices.Equal(without(trimmed, e.served), trimmed) {
		s.untrimmed = append(s.untrimmed, fmt.Sprintf("the records of %[1]s/%[2]d below offset %[3]d return, although "+
			"the disk shows that they were trimmed or have expired; to remove them, run `strandline topic trim "+
			"%[1]s/%[2]d --to %[3]d --yes` before you start the consumers", e.topic, e.id.Index, start))
	}
}

// localEnd returns the end of a history's last segment file, if it has one.
func (s *Survey) localEnd(id tiers.PartitionID, gen tiers.HistoryGen) (_ tiers.Offset, found bool) {
	for _, h := range local.Held(s.disk, broker.PartitionDir(s.site.Dir, id), gen, math.MaxInt64) {
		return h.To, true
	}
	return 0, false
}
