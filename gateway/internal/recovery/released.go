package recovery

import (
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/acceptedloss"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/wal"
)

// hasReleased reports whether an older bucket may have records in objects that the database has released since: in
// its WAL, in the sources of a rewritten segment, or in a segment that a later leader has uploaded again. The disks
// cannot replace a rewritten segment either, unless they have exactly the same rewrite.
func (s *Survey) hasReleased(ctx context.Context, b *surveyed) (found bool, _ error) {
	commits, err := wal.Recover(ctx, b)
	if err != nil {
		return false, unreachable(b.url, err)
	}
	partitions, released := partitionsOf(s.state), map[tiers.PartitionID]seal.Range{}
	for id, p := range partitions {
		published, _ := commits.Bounds(id, p.Gen)
		r := seal.Range{From: max(published.From, p.LogStart), End: min(published.End, s.inWAL[id].From)}
		if r.From < r.End {
			released[id] = r
		}
	}
	present, err := b.segments(ctx)
	if err != nil {
		return false, err
	}
	inWAL, err := s.findReleased(ctx, b, present)
	if err != nil || inWAL != "" {
		return inWAL != "", err
	}
	missing := map[tiers.PartitionID][]seal.Range{}
	err = control.ScanState(ctx, s.store, func(_ control.State, rows iter.Seq2[tiers.RemoteSegment, error]) error {
		for row, err := range rows {
			if err != nil {
				return err
			}
			r := released[row.Partition]
			live := row.State == tiers.CopyFinished && row.Gen == partitions[row.Partition].Gen
			replaces := row.Generation > 0 || row.Base < r.End && r.From < row.End
			if live && present.has(row.ID) {
				delete(present, row.ID)
			} else if live {
				found = found || replaces
				missing[row.Partition] = extend(missing[row.Partition], seal.Range{From: row.Base, End: row.End})
			}
		}
		return nil
	})
	if err != nil || found || len(missing) == 0 || len(present) == 0 {
		return found, err
	}
	err = b.eachSegment(ctx, func(name remote.SegmentName, _ remote.Object) {
		begins := func(r seal.Range) bool { return r.From <= name.Base && name.Base < r.End }
		unlisted := name.Meta && present.has(name.ID) && name.Gen == partitions[name.Partition].Gen
		found = found || unlisted && slices.ContainsFunc(missing[name.Partition], begins)
	})
	return found, err
}

// findReleased describes records that released WAL objects have and no whole segment does, or returns "". A node would
// delete those objects, and only a rebuild reads them.
func (s *Survey) findReleased(ctx context.Context, b *surveyed, stored storedSegments) (string, error) {
	lacking, err := s.lackingBelowWAL(ctx, stored)
	if err != nil || len(lacking) == 0 {
		return "", err
	}
	released, err := wal.FindReleased(ctx, b)
	if err != nil {
		return "", unreachable(b.url, err)
	}
	partitions := partitionsOf(s.state)
	for _, l := range lacking {
		p := partitions[l.id]
		runs, err := released.Runs(ctx, l.id, p.Gen, p.Seal, l.Range)
		if err != nil {
			return "", unreachable(b.url, err)
		}
		if len(runs) > 0 {
			return fmt.Sprintf("it has released the WAL objects with offsets %v of %s/%d, whose segment is lost or damaged",
				runs[0].Range, l.topic, l.id.Index), nil
		}
	}
	return "", nil
}

type lackingRange struct {
	seal.Range
	topic string
	id    tiers.PartitionID
}

// lackingBelowWAL returns the offsets that the WAL has released, and that neither a segment nor a single node's disk
// has. It leaves out those that a rebuild would not restore from released objects.
func (s *Survey) lackingBelowWAL(ctx context.Context, stored storedSegments) (all []lackingRange, _ error) {
	if len(s.inWAL) == 0 {
		return nil, nil
	}
	accepted, err := acceptedloss.Decode(lossDocument(s.state))
	if err != nil {
		return nil, nil //nolint:nilerr // the plan names that document, and any offset may have been given up
	}
	partitions, served := partitionsOf(s.state), map[tiers.PartitionID][]seal.Range{}
	err = s.eachRow(ctx, func(row tiers.RemoteSegment) {
		if row.State == tiers.CopyFinished && row.Gen == partitions[row.Partition].Gen && stored.whole(row) {
			served[row.Partition] = extend(served[row.Partition], seal.Range{From: row.Base, End: row.End})
		}
	})
	for _, t := range s.state.Topics {
		for _, p := range t.Partitions {
			if t.Deleted() || isRewritten(t.Configs) || !p.Seal.Sealed() {
				continue
			}
			id := tiers.PartitionID{Topic: t.ID, Index: p.Index}
			pruned := seal.Range{From: max(p.LogStart, p.Seal.Offset), End: s.inWAL[id].From}
			settled := slices.Concat(served[id], p.Seal.Lost)
			for _, l := range accepted.Losses {
				if l.Of(id, p.Gen) {
					settled = append(settled, seal.Range{From: l.From, End: l.End})
				}
			}
			for _, r := range without([]seal.Range{pruned}, settled) {
				if s.Shared || !s.onDisk(id, r) {
					all = append(all, lackingRange{r, t.Name, id})
				}
			}
		}
	}
	return all, err
}
