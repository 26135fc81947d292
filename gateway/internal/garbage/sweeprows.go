package garbage

import (
	"context"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// The sweep's view of the segment rows.

// idSet is a set of segment IDs.
type idSet map[tiers.SegmentID]bool

func idsOf(rows []tiers.RemoteSegment) idSet {
	ids := make(idSet, len(rows))
	for _, row := range rows {
		ids[row.ID] = true
	}
	return ids
}

// rowsOf caches the segment IDs of each history of a partition.
type rowsOf struct {
	*sweeper
	gens    map[tiers.HistoryGen]idSet
	trashed map[tiers.HistoryGen]trash.Kept
}

func (w *sweeper) rowsOf() rowsOf {
	return rowsOf{w, map[tiers.HistoryGen]idSet{}, map[tiers.HistoryGen]trash.Kept{}}
}

// name reports whether the segment has a row in any state, or is trash. Segment IDs are never reused.
func (r rowsOf) name(ctx context.Context, n remote.SegmentName) (bool, error) {
	ids, ok := r.gens[n.Gen]
	if !ok {
		var err error
		if ids, err = r.read(ctx, n.Partition, n.Gen); err != nil {
			return false, tiers.E(tiers.Other, "sweep orphaned objects in", n.Partition.String(), "read the partition's remote segments from the control database: %w", err)
		}
		r.gens[n.Gen] = ids
	}
	if ids[n.ID] {
		return true, nil
	}
	if r.trashed[n.Gen] == nil { // after the rows, because a manifest precedes the deletion of a row
		var err error
		if r.trashed[n.Gen], err = r.gc.o.Trash.Kept(ctx, n.Partition); err != nil {
			return false, err
		}
	}
	return r.trashed[n.Gen](n.Segment()), nil
}

// read returns the segment IDs of a history. For a deleted topic, these are pending deletion.
func (r rowsOf) read(ctx context.Context, id tiers.PartitionID, gen tiers.HistoryGen) (idSet, error) {
	rows, err := r.gc.o.Store.Segments(ctx, id, gen)
	switch {
	case err == nil:
		return idsOf(rows), nil
	case tiers.KindOf(err) != tiers.UnknownTopicOrPartition:
		return nil, err
	}
	return r.pendingRows.of(ctx, r.gc.o.Store, id.Topic)
}

// pendingRows caches the segments that are pending deletion. A deleted topic gets no new rows, so one
// read serves all topics that were deleted before it.
type pendingRows struct {
	ids   idSet                  // nil: not read yet
	alive map[tiers.TopicID]bool // topics that existed just before ids was read
}

// of returns the segments pending deletion, as of a moment after the topic was deleted. The topic's
// prefix was listed before the first call, so an unknown topic cannot be a new one.
func (g *pendingRows) of(ctx context.Context, store control.Store, topic tiers.TopicID) (idSet, error) {
	if g.ids != nil && !g.alive[topic] {
		return g.ids, nil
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
	g.ids, g.alive = idsOf(pending), make(map[tiers.TopicID]bool, len(topics))
	for _, t := range topics {
		g.alive[t.ID] = true
	}
	return g.ids, nil
}
