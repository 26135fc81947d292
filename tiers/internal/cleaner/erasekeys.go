package cleaner

// An erase request removes the records of given keys that were written before it (CMP-K15).

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/read"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/scanner"
	"github.com/strandline-io/strandline/tiers/selection"
)

// EraseBound separates the records that were written before an erase request from later ones. An end
// offset alone cannot do that, because offsets are reused after a purge or a loss.
type EraseBound struct {
	Gen   tiers.HistoryGen  `json:"gen"`
	Epoch tiers.LeaderEpoch `json:"epoch"` // that a record would have had at the time of the request
	End   tiers.Offset      `json:"end"`
}

// EndIn returns the end of the records of v that precede b.
func (b EraseBound) EndIn(v *view.View, gen tiers.HistoryGen) tiers.Offset {
	if gen != b.Gen {
		return 0
	}
	end := min(b.End, v.LogEnd)
	for _, e := range v.Lineage {
		if e.Epoch > b.Epoch {
			return min(end, e.Start)
		}
	}
	return end
}

// Follows reports whether a record, which may have been discarded since, precedes b.
func (b EraseBound) Follows(gen tiers.HistoryGen, epoch tiers.LeaderEpoch, o tiers.Offset) bool {
	return gen < b.Gen || gen == b.Gen && (epoch < b.Epoch || epoch == b.Epoch && o < b.End)
}

// Waiting returns the error of a step that is making normal progress. Users read it as a status.
func Waiting(name tiers.TopicPartition, format string, args ...any) error {
	text := fmt.Sprintf(format, args...)
	return tiers.Unlabeled(tiers.OffsetNotAvailable, fmt.Errorf("%s/%d: %s", name.Topic, name.Partition, text))
}

// EraseKeys removes the selected records, which lie below end, from the segments that serve the log.
// It rewrites each segment that has one right after reading it, so its memory does not depend on the
// size of the log. Result.PolicyDropped counts the matching records.
func (p *Pass) EraseKeys(ctx context.Context, e Erased, end tiers.Offset, budget Budget) error {
	x := newEraser(ctx, e)
	defer x.report()
	defer x.close()
	p.Rules.Erasing = true
	log, err := p.open(ctx, view.NoLimit, false)
	if err != nil {
		return err
	}
	if err := p.checkReach(ctx, log, end); err != nil {
		return err
	}
	if err := p.settleKeys(ctx, x, log, end, budget); err != nil {
		return err
	}
	p.Progress.Phase.Store("rewriting")
	for i, u := range Before(p.units, func(u Unit) bool { return u.Base >= end }) {
		one := *log
		one.Segments = log.Segments[i : i+1]
		if err := p.eraseUnit(ctx, &one, u, x, end); err != nil && p.Reader.Latest().LogStart < u.End {
			return err
		}
	}
	return nil
}

// RewriteEnd returns how far the log must be uploaded before the records below end can be rewritten. A
// rewrite covers all offsets of the segments that it replaces, so the result lies beyond the log end if
// an unclean election has discarded the tail of one.
func RewriteEnd(v *view.View, end tiers.Offset) tiers.Offset {
	if !v.Tiered {
		return end
	}
	for _, u := range remoteUnits(v, true) {
		if u.Base < end {
			end = max(end, u.End)
		}
	}
	return end
}

// checkReach fails unless the segments of log have every record below end, and the segment that holds
// the log start. Offsets whose loss was accepted need no segment.
func (p *Pass) checkReach(ctx context.Context, log *Log, end tiers.Offset) error {
	from, to := log.Start, p.Reader.Latest().LogEnd
	if len(log.Segments) > 0 {
		from, to = log.End(), end
	}
	return p.Reader.EachBatch(ctx, from, to, read.ReadUncommitted, func(b batch.Batch) error {
		if b.Count == 0 || end == 0 {
			return nil
		}
		return Waiting(log.Name,
			"the segment at offset %d cannot be rewritten yet, because its upload is unfinished, "+
				"it is damaged, or a segment with discarded records reaches beyond the log end", b.BaseOffset)
	})
}

func (p *Pass) eraseUnit(ctx context.Context, log *Log, u Unit, x *eraser, end tiers.Offset) error {
	r := log.newRound(NewKeyMap(0, 0, Survivor{}), log.Start)
	tally, found := x.tally, false // its removals count only after the rewrite
	below := func(from, _ tiers.Offset) bool { return from < end }
	err := r.markRecords(below, func(rec *batch.Record, _ keyHash) (drop bool, err error) {
		if rec.Offset < end {
			drop, err = x.selects(rec, log.Start, &tally)
		}
		found = found || drop
		return drop, err
	})
	// A read skips the duplicate and the discarded parts of remote segments.
	if len(u.rows) > 1 || len(u.pieces) == 1 && u.pieces[0].End < u.End {
		for _, row := range u.rows {
			if err == nil && !found {
				found, _, err = p.scanObject(ctx, row, x, false)
			}
		}
	}
	if err == nil && found && p.Result.Written == 0 {
		err = p.Host.MarkRewritten(ctx)
	}
	if err == nil && found {
		err = p.rewriteGroup(ctx, r, Group{0, 1}, []Unit{u})
	}
	if err == nil {
		x.tally, p.Result.PolicyDropped = tally, tally.Matched
	}
	return err
}

// scanObject reports whether the records object of seg holds a selected record, and returns the end
// of its batches. It needs no metadata object. An object that cannot be decoded may hold any record,
// and so may an undecodable value, unless the object is vetted: the request has chosen to keep that value.
func (p *Pass) scanObject(
	ctx context.Context, seg tiers.RemoteSegment, x *eraser, vetted bool,
) (found bool, end tiers.Offset, err error) {
	var failure error // that says nothing about the object
	decoder := batch.NewDecoder(p.Rules.MaxBatchBytes)
	search := func(b batch.Batch) error {
		return eachData(decoder, b, func(rec *batch.Record) error {
			if found || !x.bound.Follows(seg.Gen, b.LeaderEpoch, rec.Offset) {
				return nil
			}
			verdict, err := x.judge(rec)
			if err != nil && verdict != selection.Undecodable {
				failure = err
			}
			found = verdict == selection.Matches || verdict == selection.Undecodable && !vetted
			if !found && failure == nil {
				found, failure = x.survivorMatches(rec.Key)
			}
			return failure
		})
	}
	_, err = scanner.Open(ctx, p.Reader.Cache.Bucket(), seg).ValidBatches(func(b batch.Batch) error {
		end = b.Next()
		if failure = p.countRead(ctx, len(b.Bytes)); failure != nil || found {
			return failure
		}
		if err := search(b); err != nil {
			return fmt.Errorf("%w: %w", scanner.ErrDamaged, err) // unless it is a failure
		}
		return nil
	})
	if failure == nil && !errors.Is(err, scanner.ErrDamaged) {
		failure = err
	}
	return found || err != nil, end, failure
}

// ServesErased reports whether a segment that serves the log has a selected record below the log start. Replicas
// roll at different offsets, so a later leader can upload one after the rewrite.
func (p *Pass) ServesErased(ctx context.Context, e Erased) (bool, error) {
	v, x := p.Reader.Latest(), newEraser(ctx, e)
	defer x.close()
	loadKeys := sync.OnceValue(func() error { return x.loadKeys(ctx) })
	for id := range Served(v) {
		row, _ := v.Index.Get(id)
		if row.Gen != e.Gen || row.Base >= min(v.LogStart, e.End) || row.CopierEpoch <= e.Epoch {
			continue
		}
		if err := loadKeys(); err != nil {
			return false, err
		}
		found, _, err := p.scanObject(ctx, row, x, true)
		if err != nil {
			return false, tiers.E(tiers.RemoteUnavailable, "read", remote.SegmentKey(row), "%w", err)
		}
		if found {
			return true, nil
		}
	}
	return false, nil
}

// Leftover is a segment in the bucket that does not serve the log, and holds an erased record.
type Leftover struct {
	Row    tiers.RemoteSegment // only the key and the extent, unless HasRow is set
	HasRow bool
}

// FindLeftovers lists the objects of a partition. It reads those that do not serve the log of v,
// because they are replaced, expired, discarded or orphaned. scanned has the segments that earlier
// calls have read, with their end offsets if they hold a selected record, and 0 otherwise. It also
// marks the segments that have served the log since the rewrite. Their undecodable values are those
// that the request has kept, and every later compaction would otherwise make it wait again.
func (p *Pass) FindLeftovers(
	ctx context.Context, id tiers.PartitionID, e Erased, scanned map[tiers.SegmentID]tiers.Offset,
) (found []Leftover, _ error) {
	const wasServed = -1
	v, x := p.Reader.Latest(), newEraser(ctx, e)
	defer x.close()
	loadKeys := sync.OnceValue(func() error { return x.loadKeys(ctx) }) // most calls read no object
	served := Served(v)
	for id := range served {
		scanned[id] = wasServed
	}
	for o, err := range p.Reader.Cache.Bucket().List(ctx, remote.ListOptions{Prefix: remote.PartitionPrefix(id)}) {
		if err != nil {
			return nil, tiers.E(tiers.RemoteUnavailable, "list the objects of", p.Reader.Place, "%w", err)
		}
		name, err := remote.ParseKey(o.Key)
		later := name.Gen > e.Gen || name.Gen == e.Gen && name.Base >= e.End && name.Epoch >= e.Epoch
		if err != nil || name.Meta || later || served[name.ID] {
			continue
		}
		seg := name.Segment()
		end, known := scanned[name.ID]
		seg.Size = o.Size
		if !known || end == wasServed {
			if err := loadKeys(); err != nil {
				return nil, err
			}
			holds, last, err := p.scanObject(ctx, seg, x, known)
			if err != nil && !errors.Is(err, remote.ErrNotFound) {
				return nil, tiers.E(tiers.RemoteUnavailable, "read", o.Key, "%w", err)
			}
			end = 0
			if holds && err == nil {
				end = max(last, seg.Base+1)
			}
			scanned[name.ID] = end
		}
		if seg.End = end; end == 0 {
			continue
		}
		row, hasRow := v.Index.Get(name.ID)
		if hasRow {
			seg = row
		}
		found = append(found, Leftover{seg, hasRow})
	}
	return found, nil
}

// Served returns the remote segments from which readers get any record.
func Served(v *view.View) map[tiers.SegmentID]bool {
	served := map[tiers.SegmentID]bool{}
	for from, truth := v.LogStart, v.Whole(); ; {
		for piece := range v.Index.Pieces(from, v.LogEnd, truth) {
			served[piece.Segment.ID], from = true, piece.End
		}
		next, ok := v.Index.Next(from, truth)
		if !ok || next.From <= from {
			return served
		}
		from = next.From
	}
}

// Deletable returns the leftovers that no reader or rebuild needs, given a View with a complete index.
// The error names a leftover that must stay.
func Deletable(v *view.View, gen tiers.HistoryGen, found []Leftover) (rows []tiers.RemoteSegment, err error) {
	served := Served(v)
	for _, l := range found {
		switch {
		case served[l.Row.ID]: // it was uploaded or restored meanwhile, and the next listing skips it
		case !l.HasRow && l.Row.Gen == gen && l.Row.End > max(v.RemoteEnd, v.LogStart):
			err = tiers.E(tiers.InvalidConfig, "erase from", v.Place,
				"object %s has erased records, and offsets that no other segment has; "+
					"stop all nodes and run `strandline recover`, or delete the object", remote.SegmentKey(l.Row))
		default:
			rows = append(rows, l.Row)
		}
	}
	return rows, err
}
