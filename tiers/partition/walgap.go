package partition

// A WAL has a gap where a rebuild has accepted the loss of its objects or commits. The rebuild cannot see the disks,
// and one of them may still have those records. If each replica filled the gap by itself, the records would come and
// go with the leader. So the leader takes what any running replica has, and records the loss of the rest (T11). The
// followers copy its result. A replica that was stopped meanwhile sets its copy aside, which may be the last one.

import (
	"context"
	"errors"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/read"
	"github.com/strandline-io/strandline/tiers/internal/repair"
	"github.com/strandline-io/strandline/tiers/local"
)

// errGapUndecided means that a follower has reached a gap before its leader.
var errGapUndecided = errors.New("the leader has yet to fill the gap in the write-ahead log")

// replicated reports whether other disks can have records of the partition.
func (d Deps) replicated(id Identity) bool { return len(id.Replicas) > 1 && d.ReadReplica != nil }

// resolveGap returns the batches to consolidate in place of those that were read from the WAL.
func (o *Owner) resolveGap(ctx context.Context, records []byte, maxBytes int) ([]byte, error) {
	before, gap := read.CutGap(records)
	if len(before) > 0 || gap.From == gap.To {
		return before, nil
	}
	o.wal.EndTurn() // a slow replica must not hold up other partitions
	if !o.id.Leads() {
		return o.copyFilledGap(ctx, gap, maxBytes)
	}
	v, copies := o.latest(), o.walCopies()
	if v.Err != nil {
		return nil, v.Err
	}
	// A replica may have uploaded its copy before it stopped.
	copies.Replicas = append(copies.Replicas, repair.Bucket(v, o.deps.Cache))
	for {
		records, _, err := copies.Read(ctx, gap, maxBytes)
		if len(records) > 0 {
			return records, nil
		}
		if err != nil {
			return nil, unreadCopy(err)
		}
		lost, err := copies.Lacking(ctx, gap)
		if err != nil {
			return nil, unreadCopy(err)
		}
		if len(lost) > 0 && lost[0].From == gap.From { // otherwise a replica with the records has just returned
			return batch.Gap(lost[0].From, lost[0].To, o.id.Seal.Epoch), o.recordGap(ctx, lost[0])
		}
	}
}

// recordGap records the loss of a range, unless an operator's command has done so.
func (o *Owner) recordGap(ctx context.Context, r local.Range) error {
	if o.deps.Losses == nil {
		return nil
	}
	known, err := o.deps.Losses.AcceptedLosses(ctx, o.id)
	covers := func(l AcceptedLoss) bool {
		return l.Epoch == o.id.Seal.Epoch && l.Offsets.From <= r.From && r.To <= l.Offsets.To
	}
	if err != nil || slices.ContainsFunc(known, covers) {
		return err
	}
	return o.deps.storeLosses(ctx, o.id, []AcceptedLoss{{Offsets: r, Epoch: o.id.Seal.Epoch, SetAside: true}})
}

// copyFilledGap returns what the leader's disk has at the start of a gap.
func (o *Owner) copyFilledGap(ctx context.Context, gap local.Range, maxBytes int) ([]byte, error) {
	if o.deps.Unelected {
		return nil, errGapUndecided
	}
	page, err := o.deps.ReadReplica(ctx, o.id.Leader, o.id, gap)
	if err != nil {
		return nil, errors.Join(errGapUndecided, err)
	}
	first, err := batch.Parse(page.Records)
	if err != nil || page.Unproven() || first.BaseOffset > gap.From || first.Next() <= gap.From {
		return nil, errGapUndecided
	}
	if first.Count == 0 {
		return batch.Gap(gap.From, min(first.Next(), gap.To), o.id.Seal.Epoch), nil
	}
	leader := func(context.Context, local.Range) (DiskPage, error) { return page, nil }
	copies := repair.ReplicaCopies{Replicas: []repair.Source{leader}, Epoch: o.id.Seal.Epoch}
	if records, _, _ := copies.Read(ctx, gap, maxBytes); len(records) > 0 { // this source cannot fail
		return records, nil
	}
	return nil, tiers.E(tiers.Other, "", "", "the leader's batch at offset %d does not fit the gap in the "+
		"write-ahead log", gap.From)
}
