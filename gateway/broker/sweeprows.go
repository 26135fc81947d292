package broker

import (
	"context"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// What the rows of the control plane name, as a sweep needs it.

// idSet are segment ids.
type idSet map[tiers.SegmentID]bool

func idsOf(rows []tiers.RemoteSegment) idSet {
	ids := make(idSet, len(rows))
	for _, row := range rows {
		ids[row.ID] = true
	}
	return ids
}

// rowsOf are the segment ids that rows of a partition have, as of the first
// question after a history.
type rowsOf struct {
	*sweeper
	gens map[tiers.HistoryGen]idSet
}

func (w *sweeper) rowsOf() rowsOf { return rowsOf{w, map[tiers.HistoryGen]idSet{}} }

// name reports whether a row has the segment, in whatever state. Ids are unique
// for ever, so the id alone decides: a row may say less of its key than it could.
func (r rowsOf) name(ctx context.Context, n remote.SegmentName) (bool, error) {
	ids, ok := r.gens[n.Gen]
	if !ok {
		var err error
		if ids, err = r.read(ctx, n.Partition, n.Gen); err != nil {
			return false, tiers.E(tiers.Other, "sweep", n.Partition.String(), "read its rows: %w", err)
		}
		r.gens[n.Gen] = ids
	}
	return ids[n.ID], nil
}

// read returns what the rows of a history name. Those of a topic that is gone are
// the doomed ones.
func (r rowsOf) read(ctx context.Context, id tiers.PartitionID, gen tiers.HistoryGen) (idSet, error) {
	rows, err := r.gc.o.Store.Segments(ctx, id, gen)
	switch {
	case err == nil:
		return idsOf(rows), nil
	case tiers.KindOf(err) != tiers.UnknownTopicOrPartition:
		return nil, err
	}
	return r.graves.of(ctx, r.gc.o.Store, id.Topic)
}

// graves are what the doomed rows name, of all deleted topics together. A topic that
// is gone gets no more rows, so they are read once for all topics that were gone by
// then, and not for each partition that a deleted topic had.
type graves struct {
	ids   idSet                  // nil: not read yet
	alive map[tiers.TopicID]bool // topics that were there right before ids were read
}

// of returns what doomed rows name, as of a moment after the topic was deleted. Its
// folder was listed before the first call, so a topic that was not alive then was
// gone, and not still to come.
func (g *graves) of(ctx context.Context, store control.Store, topic tiers.TopicID) (idSet, error) {
	if g.ids != nil && !g.alive[topic] {
		return g.ids, nil
	}
	topics, err := store.Topics(ctx)
	if err != nil {
		return nil, err
	}
	const all = 1 << 30
	doomed, err := store.Doomed(ctx, all)
	if err != nil {
		return nil, err
	}
	g.ids, g.alive = idsOf(doomed), make(map[tiers.TopicID]bool, len(topics))
	for _, t := range topics {
		g.alive[t.ID] = true
	}
	return g.ids, nil
}
