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
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// findUnlisted describes a segment that only a rebuild makes readable, or returns "".
func (s *Survey) findUnlisted(ctx context.Context, b *surveyed) (found string, _ error) {
	gaps, err := s.gapsOfRows(ctx)
	if err != nil {
		return "", err
	}
	partitions := partitionsOf(s.state)
	inGap, bare := map[tiers.SegmentID]remote.SegmentName{}, map[tiers.SegmentID]bool{}
	err = b.eachSegment(ctx, func(name remote.SegmentName, _ string) {
		has := func(r seal.Range) bool { return r.From <= name.Base && name.Base < r.End }
		if !name.Meta { // the records sort before their metadata object
			bare[name.ID] = true
			return
		}
		if bare[name.ID] && name.Gen == partitions[name.Partition].Gen && slices.ContainsFunc(gaps[name.Partition], has) {
			inGap[name.ID] = name
		}
		delete(bare, name.ID)
	})
	if err != nil || len(inGap)+len(bare) == 0 {
		return "", err
	}
	err = s.eachRow(ctx, func(row tiers.RemoteSegment) {
		delete(inGap, row.ID) // its upload or its deletion is under way
		p := partitions[row.Partition]
		needed := row.State == tiers.CopyFinished && row.Gen == p.Gen && row.End > p.LogStart
		if needed && bare[row.ID] && !s.marked { // a take-over has yet to replace such objects
			found = "it has the row of " + remote.SegmentKey(row) + ", whose metadata object is lost"
		}
	})
	if len(inGap) > 0 {
		found = "it lacks " + human.Count(len(inGap), "segment") + " of the bucket"
	}
	return found, err
}

// gapsOfRows returns the offsets that no finished row has, between a log's start and its last upload.
//
// An object beyond that is usually the harmless leftover of a replaced leader. It counts only for a topic with an
// unfinished erase request, which must neither keep nor delete it.
func (s *Survey) gapsOfRows(ctx context.Context) (map[tiers.PartitionID][]seal.Range, error) {
	partitions, served := partitionsOf(s.state), map[tiers.PartitionID][]seal.Range{}
	err := s.eachRow(ctx, func(row tiers.RemoteSegment) {
		if row.State == tiers.CopyFinished && row.Gen == partitions[row.Partition].Gen {
			served[row.Partition] = extend(served[row.Partition], seal.Range{From: row.Base, End: row.End})
		}
	})
	gaps, erasing := map[tiers.PartitionID][]seal.Range{}, rebuild.ErasingTopics(s.state)
	for _, t := range s.state.Topics {
		for _, p := range t.Partitions {
			id := tiers.PartitionID{Topic: t.ID, Index: p.Index}
			log := seal.Range{From: p.LogStart, End: s.uploaded[id]}
			if erasing[t.ID] {
				log.End = math.MaxInt64
			}
			if !t.Deleted() {
				gaps[id] = without([]seal.Range{log}, slices.Concat(served[id], p.Seal.Lost))
			}
		}
	}
	return gaps, err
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
