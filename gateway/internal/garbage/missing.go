package garbage

// The sweep's listings also show which rows have lost their objects. A listing races with uploads and
// deletions, so it only yields suspects. The partition's leader checks those, and repairs them while a
// disk still has the records. An intact bucket costs no further requests.

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/needed"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Missing describes the segments and ranges of the WAL whose objects a sweep found missing or damaged.
type Missing struct {
	Count, Repaired int64
	Partitions      []string // the counts of the first few partitions
}

// String summarizes the findings, with the remedy. It is empty if there are none.
func (m Missing) String() string {
	if m.Count == 0 {
		return ""
	}
	text := fmt.Sprintf("found %s missing from the bucket and repaired %d, including %s; check for a lifecycle rule "+
		"or another process that deletes objects", human.Count(m.Count, "segment"), m.Repaired, m.Partitions[0])
	if m.Repaired < m.Count {
		text += ", and run `strandline verify`"
	}
	return text
}

// livePartition is a partition that existed when the sweep began.
type livePartition struct {
	name  tiers.TopicPartition
	id    tiers.PartitionID
	gen   tiers.HistoryGen
	start tiers.Offset

	compared bool // its rows were compared with a listing, or that listing failed
	suspects partition.Suspects
}

// readLive finds the partitions whose objects must exist.
func (w *sweeper) readLive(ctx context.Context) error {
	if w.gc.o.Check == nil {
		return nil
	}
	topics, err := w.gc.o.Store.Topics(ctx)
	w.live = map[string]*livePartition{}
	for _, t := range topics {
		for _, p := range t.Partitions {
			id := tiers.PartitionID{Topic: t.ID, Index: p.Index}
			name := tiers.TopicPartition{Topic: t.Name, Partition: p.Index}
			w.live[remote.PartitionPrefix(id)] = &livePartition{name: name, id: id, gen: p.Gen, start: p.LogStart}
		}
	}
	return err
}

// skipLive excludes the partitions under a prefix that could not be listed.
func (w *sweeper) skipLive(prefix string) {
	for key, p := range w.live {
		p.compared = p.compared || strings.HasPrefix(key, prefix)
	}
}

// expectation holds the objects of a partition that its listing has yet to show.
type expectation struct {
	of     *livePartition // nil if the partition was deleted
	rows   []tiers.RemoteSegment
	unseen needed.Unseen
}

// expect reads the finished uploads of the partition with a prefix. It precedes the listing.
func (w *sweeper) expect(ctx context.Context, prefix string) (expectation, error) {
	p := w.live[prefix]
	if p == nil {
		return expectation{}, nil
	}
	p.compared = true
	rows, err := w.gc.o.Store.Segments(ctx, p.id, p.gen)
	if err != nil && tiers.KindOf(err) != tiers.UnknownTopicOrPartition {
		return expectation{}, tiers.E(tiers.Other, "read the remote segments of", p.name.String(), "%w", err)
	}
	return expectation{p, rows, needed.Scope{Rows: rows}.Expect()}, nil
}

// conclude notes the segments that a complete listing has not shown.
func (e expectation) conclude() {
	if len(e.unseen) == 0 {
		return
	}
	for _, row := range e.rows {
		_, records := e.unseen[remote.SegmentKey(row)]
		if _, meta := e.unseen[remote.MetaKey(row)]; records || meta {
			e.of.suspects.Segments = append(e.of.suspects.Segments, row.ID)
		}
	}
}

// checkSuspects follows the listings, and hands what they lacked to the leaders.
func (w *sweeper) checkSuspects(ctx context.Context) error {
	for _, prefix := range slices.Sorted(maps.Keys(w.live)) {
		p := w.live[prefix]
		if !p.compared { // no object of the partition was listed
			e, err := w.expect(ctx, prefix)
			if err != nil {
				return err
			}
			e.conclude()
		}
		if len(p.suspects.Segments) == 0 && !p.suspects.WAL {
			continue
		}
		if err := w.stopReason(ctx); err != nil {
			return err
		}
		p.suspects.DryRun = w.rep.DryRun
		got, err := w.gc.o.Check(ctx, p.name, p.id, p.suspects)
		if err != nil {
			w.fail(tiers.E(tiers.Other, "repair the missing objects of", p.name.String(),
				"%w; run `strandline verify %s`", err, p.name.Topic))
		}
		m := &w.rep.Missing
		m.Count, m.Repaired = m.Count+int64(got.Damaged), m.Repaired+int64(len(got.Repairs))
		if got.Damaged > 0 && len(m.Partitions) < maxNamed {
			counts := fmt.Sprintf("%s (%d missing, %d repaired)", p.name, got.Damaged, len(got.Repairs))
			m.Partitions = append(m.Partitions, counts)
		}
	}
	return nil
}

// findLost looks for the policies and the trash, which no disk can repair.
func (w *sweeper) findLost(ctx context.Context) (err error) {
	w.rep.Lost, err = needed.Lost(ctx, w.gc.o.Trash, "")
	for _, l := range w.rep.Lost[:min(len(w.rep.Lost), maxNamed)] {
		w.gc.o.Log.Error("the sweep found objects missing from the bucket",
			"topic", l.Of.Topic, "kind", l.Reason, "objects", len(l.Keys), "first_key", l.Keys[0])
	}
	return err
}
