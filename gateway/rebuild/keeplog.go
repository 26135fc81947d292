package rebuild

// The records of a partition whose database is kept. They come from the backup's segments, the WAL objects that the
// backup has, and the disk. The database shows which offsets should exist, so the rest is the loss.

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/plan"
)

// reconcileKept completes res, which describes the backup's segments, to the log that the nodes will serve.
func (r *run) reconcileKept(
	ctx context.Context, t *control.Topic, p *control.Partition, res *plan.Judgment,
) (sealed *SealReport, unconfirmed []Gap, _ error) {
	k, id := r.kept, tiers.PartitionID{Topic: t.ID, Index: p.Index}
	name, end := fmt.Sprintf("%s-%d", t.Name, p.Index), max(res.LogEnd, p.LogStart)
	var missing []seal.Range
	tail := k.tails[id]
	if p.Seal.Sealed() {
		sealed, missing = r.keepSealed(t, p, res)
		released, err := r.planReleased(ctx, t, p, within(missing, []seal.Range{{End: sealed.WALStart}}))
		if err != nil {
			return nil, nil, err
		}
		missing = without(missing, released)
		end = max(sealed.WALEnd, p.LogStart)
		delete(k.tails, id) // the WAL's index has the end
	} else {
		for _, g := range res.Gaps {
			missing = append(missing, seal.Range(g))
		}
		missing = without(missing, []seal.Range{{From: 0, End: p.LogStart}, {From: end, End: math.MaxInt64}})
		if tail.Gen == p.Gen && tail.End > end {
			missing, end = append(missing, seal.Range{From: end, End: tail.End}), tail.End
		} else {
			delete(k.tails, id)
		}
	}
	var doubtful bool
	if r.opts.Held == nil {
		r.await(p)
		doubtful = sealed == nil || len(missing) > 0 // all disks of a classic partition may be lost
		for _, m := range missing {
			unconfirmed = append(unconfirmed, Gap{m.From, m.End})
		}
		missing = nil
	} else {
		from := end
		if len(missing) > 0 {
			from = missing[0].From
		}
		var held []seal.Range
		for _, h := range r.opts.Held(id, p.Gen, from) {
			held = append(held, seal.Range{From: h.From, End: h.To})
		}
		// A disk that is newer than the database can have evicted records that follow its uploads.
		if n := len(held); sealed == nil && n > 0 && held[n-1].End > end {
			if last := len(missing) - 1; last >= 0 && missing[last].End == end {
				missing[last].End = held[n-1].End
			} else {
				missing = append(missing, seal.Range{From: end, End: held[n-1].End})
			}
			end = held[n-1].End
		}
		missing = without(missing, held)
		if len(held) == 0 && sealed == nil {
			k.withoutLog[id] = &plan.Judgment{LogEnd: end, Lineage: res.Lineage}
		}
		// Only the disk knew the newest records of a classic partition.
		doubtful = len(missing) > 0 || sealed == nil && (len(held) == 0 || held[len(held)-1].End < end)
	}
	if doubtful && k.lacking == "" && !t.Deleted() {
		k.lacking = name
	}
	res.LogEnd, res.Gaps = end, nil
	for _, m := range missing {
		res.Gaps = append(res.Gaps, plan.Range(m))
		r.report.noteRoutine("offsets %v of %s are neither in the backup nor on disk: to continue without them, run "+
			"`strandline verify`, and then `strandline topic reopen %s/%d --accept-loss`", m, name, t.Name, p.Index)
	}
	return sealed, unconfirmed, nil
}

// await adds the replicas of a cluster's partition to the nodes whose disks are needed.
func (r *run) await(p *control.Partition) {
	nodes := &r.kept.findings.AwaitedNodes
	*nodes = append(*nodes, nodesOf(*p)...)
	slices.Sort(*nodes)
	*nodes = slices.Compact(*nodes)
}

// keepSealed returns the offsets of an object-first partition that the backup lacks, and plans the salvage of those
// that only its WAL has (KEEP-3).
func (r *run) keepSealed(t *control.Topic, p *control.Partition, res *plan.Judgment) (*SealReport, []seal.Range) {
	k, id := r.kept, tiers.PartitionID{Topic: t.ID, Index: p.Index}
	if len(p.Placement.Target) > 0 { // the move would finish before the old replicas have uploaded their records
		p.Placement.Original, p.Placement.Target = nil, nil
		k.findings.Reassigning = append(k.findings.Reassigning, fmt.Sprintf("%s-%d", t.Name, p.Index))
	}
	b := seal.Tiers{State: p.Seal, Start: p.LogStart, WAL: seal.Range{From: p.Seal.Offset, End: p.Seal.Offset}}
	var uploaded tiers.Offset
	if bounds, ok := r.wal.Bounds(id, p.Gen); ok {
		// A replica may have evicted what was uploaded, and discards a log that begins above the WAL's start.
		b.WAL = bounds
		b.Remote, _ = remoteindex.New(id, p.Gen, k.uploads[id]) // the rows were validated
		uploaded = b.Remote.Coverage(b.Truth(max(bounds.From, b.Start), bounds.End))
		r.wal.Release(id, uploaded)
		b.WAL, _ = r.wal.Bounds(id, p.Gen)
	}
	b.Remote, _ = remoteindex.New(id, p.Gen, res.Kept)
	lacking := b.Missing(b.WAL.End)
	missing := without(lacking, r.wal.Readable(id, p.Gen))
	// The WAL keeps an extent that crosses the end of the uploads, but a local log can begin there.
	released := within(lacking, []seal.Range{{From: 0, End: max(b.WALStart(), uploaded)}})
	if k.backupWAL != nil {
		salvaged := r.planSalvage(k.backupWAL, id, p.Gen, released)
		missing, released = without(missing, salvaged), without(released, salvaged)
	}
	r.planSalvage(r.wal, id, p.Gen, released)
	res.SetWAL(plan.Range{From: b.WALStart(), End: max(b.WAL.End, b.Start)}, nil)
	return &SealReport{
		Phase: p.Seal.Phase.String(), Offset: p.Seal.Offset, RecordedEpoch: p.Seal.RecordedEpoch(), Epoch: p.Seal.Epoch,
		WALStart: b.WALStart(), WALEnd: b.WAL.End, AnchorEpoch: tiers.NoEpoch,
	}, without(missing, p.Seal.Lost)
}

// without returns the parts of the ordered ranges that none of the others has.
func without(ranges, others []seal.Range) []seal.Range {
	for _, o := range others {
		var left []seal.Range
		for _, r := range ranges {
			if o.From >= o.End || o.End <= r.From || r.End <= o.From {
				left = append(left, r)
				continue
			}
			if r.From < o.From {
				left = append(left, seal.Range{From: r.From, End: o.From})
			}
			if o.End < r.End {
				left = append(left, seal.Range{From: o.End, End: r.End})
			}
		}
		ranges = left
	}
	return ranges
}

// within returns the parts of the ordered ranges that one of the others has.
func within(ranges, others []seal.Range) []seal.Range {
	return without(ranges, without(ranges, others))
}
