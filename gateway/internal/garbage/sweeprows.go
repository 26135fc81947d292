package garbage

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/needed"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// The sweep's view of the segment rows.

// rowsOf caches what each history of a partition protects.
type rowsOf struct {
	*sweeper
	protects map[tiers.HistoryGen]func(tiers.RemoteSegment) bool
}

func (w *sweeper) rowsOf() rowsOf {
	return rowsOf{w, map[tiers.HistoryGen]func(tiers.RemoteSegment) bool{}}
}

// name reports whether the segment must not be deleted.
func (r rowsOf) name(ctx context.Context, n remote.SegmentName) (bool, error) {
	if r.protects[n.Gen] == nil {
		rows, err := r.read(ctx, n.Partition, n.Gen)
		if err != nil {
			return false, tiers.E(tiers.Other, "sweep orphaned objects in", n.Partition.String(),
				"read the partition's remote segments from the control database: %w", err)
		}
		// The trash is read after the rows, because a manifest precedes the deletion of a row.
		uses, err := r.gc.o.Trash.Uses(ctx, n.Partition)
		if err != nil {
			return false, err
		}
		protects, lostBelow := needed.Scope{Rows: rows, Trash: uses}.Protects(), r.lostBelow(n, rows)
		r.protects[n.Gen] = func(s tiers.RemoteSegment) bool { return s.Base < lostBelow || protects(s) }
	}
	return r.protects[n.Gen](n.Segment()), nil
}

// lostBelow returns the end of the last offsets that the rows of n's history lack, or 0. An operator may have put back
// their objects, and only a recovery can tell.
func (r rowsOf) lostBelow(n remote.SegmentName, rows []tiers.RemoteSegment) (end tiers.Offset) {
	if slices.ContainsFunc(rows, func(row tiers.RemoteSegment) bool { return row.Size == tiers.StandInSize }) {
		return math.MaxInt64
	}
	p := r.live[remote.PartitionPrefix(n.Partition)]
	if p == nil || p.gen != n.Gen {
		return 0
	}
	covered, byBase := p.start, func(a, b tiers.RemoteSegment) int { return cmp.Compare(a.Base, b.Base) }
	for _, row := range slices.SortedFunc(slices.Values(rows), byBase) {
		if row.State != tiers.CopyFinished {
			continue
		}
		if row.Base > covered {
			end = row.Base
		}
		covered = max(covered, row.End)
	}
	return end
}

// read returns the rows of a history. For a deleted topic, these are pending deletion.
func (r rowsOf) read(ctx context.Context, id tiers.PartitionID, gen tiers.HistoryGen) ([]tiers.RemoteSegment, error) {
	rows, err := r.gc.o.Store.Segments(ctx, id, gen)
	if tiers.KindOf(err) != tiers.UnknownTopicOrPartition {
		return rows, err
	}
	return r.pendingRows.of(ctx, r.gc.o.Store, id)
}

// pendingRows caches the segments that are pending deletion. A deleted topic gets no new rows, so one
// read serves all topics that were deleted before it.
type pendingRows struct {
	rows  map[tiers.PartitionID][]tiers.RemoteSegment // nil: not read yet
	alive map[tiers.TopicID]bool                      // topics that existed just before rows was read
}

// of returns the segments pending deletion, as of a moment after the topic was deleted. The topic's
// prefix was listed before the first call, so an unknown topic cannot be a new one.
func (g *pendingRows) of(
	ctx context.Context, store control.Store, id tiers.PartitionID,
) ([]tiers.RemoteSegment, error) {
	if g.rows != nil && !g.alive[id.Topic] {
		return g.rows[id], nil
	}
	topics, err := store.Topics(ctx)
	if err != nil {
		return nil, err
	}
	const all = 1 << 30
	pending, err := store.Doomed(ctx, all)
	if err != nil {
		return nil, err
	}
	g.rows = map[tiers.PartitionID][]tiers.RemoteSegment{}
	for _, row := range pending {
		g.rows[row.Partition] = append(g.rows[row.Partition], row)
	}
	g.alive = make(map[tiers.TopicID]bool, len(topics))
	for _, t := range topics {
		g.alive[t.ID] = true
	}
	return g.rows[id], nil
}
