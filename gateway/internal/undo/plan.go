package undo

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/restoreplan"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// plan is what a restore copies.
type plan struct {
	*entry
	logs      []trash.Manifest // by partition
	causes    map[trash.Cause]bool
	positions [][]restoreplan.Commit // by partition
	partial   bool                   // the logs may end within a transaction
}

// historyAt returns the history that a partition had at a removal, given the partition's ranges: the next one
// that was ended, and otherwise the live one. It is 0 if that history has left nothing.
func historyAt(at int64, ranges []trash.Range, live tiers.HistoryGen) tiers.HistoryGen {
	if i := slices.IndexFunc(ranges, func(r trash.Range) bool { return r.At >= at }); i >= 0 {
		return ranges[i].Gen // keys sort by history
	}
	if n := len(ranges); live == 0 && n > 0 && ranges[n-1].Cause != trash.Purged {
		return ranges[n-1].Gen
	}
	return live
}

func (s *Service) plan(ctx context.Context, e *entry, dryRun bool) (*plan, error) {
	c := e.of
	p := &plan{
		entry: e, logs: make([]trash.Manifest, c.Partitions), causes: map[trash.Cause]bool{},
		positions: make([][]restoreplan.Commit, c.Partitions),
	}
	ranges := make([][]trash.Range, c.Partitions)
	for _, r := range c.ranges {
		ranges[r.Partition.Index] = append(ranges[r.Partition.Index], r)
	}
	calls, live := make([]captureCall, c.Partitions), make([]tiers.HistoryGen, c.Partitions)
	for i := range calls {
		if c.Live != nil {
			live[i] = c.Live.Partitions[i].Gen
		}
		calls[i] = captureCall{
			Partition: tiers.PartitionID{Topic: c.ID, Index: int32(i)}, Below: logEnd, Stable: true,
			Gen: historyAt(e.RemovedAt.UnixMilli(), ranges[i], live[i]),
		}
	}
	if c.Live != nil && !dryRun { // a dry run must not delay transactions
		p.partial = !s.cut(ctx, *c.Live, calls)
	}
	settle, ends := time.Now().Add(settleFor), make([]tiers.Offset, len(calls))
	err := each(ctx, len(p.logs), uploadsAtOnce, func(ctx context.Context, i int) (err error) {
		call := calls[i]
		call.Settle = settle
		var parts []trash.Manifest
		ends[i] = call.Below
		if c.Live != nil && call.Gen == live[i] {
			if parts, ranges[i], err = s.readLive(ctx, c, call); err != nil {
				return err
			}
			ends[i] = parts[0].To
		}
		ranges[i] = slices.DeleteFunc(ranges[i], func(r trash.Range) bool { return r.Gen != call.Gen })
		removed, err := s.readAll(ctx, ranges[i], true)
		if err != nil {
			return err
		}
		parts = append(removed, parts...)
		p.logs[i], p.positions[i] = join(parts), positionsOf(parts)
		p.logs[i].Partition, p.logs[i].Gen = call.Partition, call.Gen
		return s.dropMissing(ctx, &p.logs[i])
	})
	p.partial = p.partial || !reachesCut(calls, ends)
	for _, r := range slices.Concat(ranges...) {
		p.causes[r.Cause] = true
	}
	return p, err
}

// readLive describes the live records of a partition. It then lists the trash again, where retention may have
// just put some.
func (s *Service) readLive(ctx context.Context, c *content, call captureCall) ([]trash.Manifest, []trash.Range, error) {
	m, err := s.capture(ctx, *c.Live, call)
	if err == nil {
		m.Commits, err = s.o.Bin.Commits(ctx, call.Partition, call.Gen)
	}
	if err != nil {
		return nil, nil, err
	}
	ranges, err := s.o.Bin.RangesOf(ctx, call.Partition)
	return []trash.Manifest{m.Manifest}, slices.DeleteFunc(ranges, func(r trash.Range) bool {
		return !r.Cause.MovesStart() || c.Expired(r) || r.From >= m.From
	}), err
}

// readAll returns the manifests of ranges in the order of their effect. If lenient, a corrupt one is a gap.
func (s *Service) readAll(ctx context.Context, ranges []trash.Range, lenient bool) (all []trash.Manifest, _ error) {
	for _, r := range ranges {
		m, err := s.o.Bin.Read(ctx, r)
		if err != nil && (!lenient || tiers.KindOf(err) != tiers.CorruptMessage) {
			return nil, err
		}
		all = append(all, m)
	}
	slices.SortStableFunc(all, func(a, b trash.Manifest) int {
		// Retention continues during a deletion, so its manifest can be the newer one. The end of a history comes last.
		if a.Cause.MovesStart() && b.Cause.MovesStart() {
			return cmp.Or(cmp.Compare(a.To, b.To), cmp.Compare(a.At, b.At))
		}
		return cmp.Compare(endedAt(a), endedAt(b))
	})
	return all, nil
}

func endedAt(m trash.Manifest) int64 {
	if m.Cause.MovesStart() {
		return 0
	}
	return m.At
}

// join combines the manifests of one history, in the order of readAll. Where they overlap, the later one stands,
// because a rewrite or an election may have changed those records. The result has no commits.
func join(parts []trash.Manifest) (out trash.Manifest) {
	for i, m := range parts {
		if i == 0 || m.From < out.From {
			out.From = m.From
		}
		out.To, out.Leaderless, out.Cause = m.To, m.Leaderless, m.Cause
		if len(m.Pieces) > 0 || len(m.Epochs) > 0 {
			out.Epochs, out.EpochsEnd = joinEpochs(out.Epochs, m), m.EpochsEnd
		}
		for n := len(out.Pieces) - 1; n >= 0 && out.Pieces[n].End > m.From; n-- {
			out.Pieces[n].End = m.From
			if out.Pieces[n].From >= m.From {
				out.Pieces = out.Pieces[:n]
			}
		}
		for _, p := range m.Pieces {
			if n := len(out.Pieces) - 1; n >= 0 && out.Pieces[n].ID == p.ID && out.Pieces[n].End == p.From {
				out.Pieces[n].End = p.End
			} else {
				out.Pieces = append(out.Pieces, p)
			}
		}
	}
	return out
}

// joinEpochs continues a lineage with that of a later manifest. It is empty if that has none.
func joinEpochs(earlier tiers.Lineage, m trash.Manifest) tiers.Lineage {
	if len(m.Epochs) == 0 {
		return nil
	}
	later := m.Epochs.TruncateStart(m.From)
	joined := earlier.TruncateEnd(later[0].Start)
	for _, e := range later {
		joined = joined.Assign(e.Epoch, e.Start)
	}
	return joined
}

// dropMissing turns the pieces whose records are gone into gaps.
func (s *Service) dropMissing(ctx context.Context, m *trash.Manifest) error {
	if len(m.Pieces) == 0 {
		return nil
	}
	present := map[tiers.SegmentID]bool{}
	for o, err := range s.deps.Bucket.List(ctx, remote.ListOptions{Prefix: remote.PartitionPrefix(m.Partition)}) {
		if err != nil {
			return tiers.E(tiers.RemoteUnavailable, "list the objects of", m.Partition.String(), "%w", err)
		}
		if name, err := remote.ParseKey(o.Key); err == nil && !name.Meta {
			present[name.ID] = true
		}
	}
	m.Pieces = slices.DeleteFunc(m.Pieces, func(p trash.Piece) bool { return !present[p.ID] })
	return nil
}
