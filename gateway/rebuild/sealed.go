package rebuild

// The rebuild of object-first partitions. Their lineage and end come from the recorded seal and the
// commit log, never from the newest segment.

import (
	"context"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/wal"
)

// SealReport describes how an object-first partition was rebuilt.
type SealReport struct {
	Phase         string            `json:"phase"`
	Offset        tiers.Offset      `json:"offset"`
	RecordedEpoch tiers.LeaderEpoch `json:"recorded_epoch"` // of the record before the seal, or -1
	Epoch         tiers.LeaderEpoch `json:"object_first_epoch"`
	WALStart      tiers.Offset      `json:"wal_start"`
	WALEnd        tiers.Offset      `json:"wal_end"`
	// Anchor is the key of the segment that holds offset WALStart-1 in AnchorEpoch. It is empty if
	// that offset was deleted or is missing.
	Anchor      string            `json:"anchor_segment"`
	AnchorEpoch tiers.LeaderEpoch `json:"anchor_epoch"`
}

func (s *SealReport) write(w io.Writer, p PartitionReport) {
	fmt.Fprintf(w, "%s-%d: %s", p.Topic, p.Index, s.Phase)
	if s.Phase != seal.Native.String() {
		fmt.Fprintf(w, ", sealed at offset %d, last classic leader epoch %d", s.Offset, s.RecordedEpoch)
	}
	fmt.Fprintf(w, ", the write-ahead log holds offsets [%d,%d)", s.WALStart, s.WALEnd)
	if s.Anchor != "" {
		fmt.Fprintf(w, "; the preceding offset %d (leader epoch %d) is in segment %s", s.WALStart-1, s.AnchorEpoch, s.Anchor)
	}
	fmt.Fprintln(w)
}

// readWAL replays the commit log. It runs before the journal and the segments are read, so that
// they include everything that allowed the WAL to be pruned.
func (r *run) readWAL(ctx context.Context) (err error) {
	if r.wal, err = wal.Recover(ctx, r.bucket); err != nil {
		return err
	}
	if r.opts.AcceptLoss {
		if err := r.wal.Verify(ctx, r.bucket); err != nil {
			return err
		}
	}
	if r.wal.Checkpoint != "" {
		r.report.noteRoutine("restored the write-ahead log index of object-first topics from checkpoint %s and %s",
			r.wal.Checkpoint, human.Count(r.wal.Entries, "later commit"))
	}
	for _, c := range r.wal.Corrupt {
		r.report.Note("corrupt commit-log object %s", c)
	}
	if err := r.wal.Err(); err != nil {
		r.walLoss, r.report.CommitLogIncomplete = append(r.walLoss, err), true
		r.report.Note("%v", err)
	}
	return nil
}

// adoptSeals restores from the WAL what an incomplete journal lacks about object-first partitions.
func (r *run) adoptSeals() {
	for _, w := range r.wal.Partitions() {
		t := r.topic(w.ID.Topic)
		if t == nil {
			if r.selective() || r.deleted(w.ID.Topic, w.LeaderEpoch, r.state.Segments) {
				continue
			}
			t = r.reviveAs(w.ID.Topic, w.Topic)
		}
		if !t.UsesSeal() {
			t.Configs = maps.Clone(t.Configs)
			t.Configs[control.DisklessEnable], t.Configs["remote.storage.enable"] = "true", "true"
		}
		r.addPartitions(t, w.ID.Index)
		p := &t.Partitions[w.ID.Index]
		if p.Gen > w.Gen {
			continue
		}
		if p.Gen < w.Gen {
			p.Gen, p.LogStart, p.Seal = w.Gen, 0, seal.State{}
		}
		if !p.Seal.Sealed() || p.Seal.Offset != w.Seal.Offset {
			p.Seal = w.Seal
			if !r.revived[t.ID] {
				r.report.doubt(OutdatedMetadata, "the metadata lacks the seal of %s-%d", t.Name, p.Index)
			}
			r.report.Note("the metadata journal lacks the seal of %s-%d (the offset at which it became object-first); the seal was restored from the commit log", t.Name, p.Index)
		}
		p.Epoch, p.LogStart = max(p.Epoch, w.LeaderEpoch), max(p.LogStart, w.LogStart)
	}
}

// reconcileSealed extends res, which describes the remote segments, with the WAL. It also returns
// PartitionReport.Unconfirmed.
func (r *run) reconcileSealed(
	ctx context.Context, t *control.Topic, p *control.Partition, res *plan.Judgment,
) (_ *SealReport, unconfirmed []Gap, _ error) {
	id := tiers.PartitionID{Topic: t.ID, Index: p.Index}
	index, _ := remoteindex.New(id, p.Gen, res.Kept) // the rows were validated
	b := seal.Tiers{State: p.Seal, Start: p.LogStart, WAL: seal.Range{From: p.Seal.Offset, End: p.Seal.Offset}, Remote: index}
	uploaded, _ := index.Highest(p.Seal.Epoch)
	var lost, damaged []seal.Range
	r.wal.Adopt(wal.Partition{ID: id, Gen: p.Gen, Topic: t.Name, Seal: p.Seal, LeaderEpoch: p.Epoch, LogStart: p.LogStart})
	if bounds, ok := r.wal.Bounds(id, p.Gen); ok {
		covered := index.Coverage(b.Truth(max(bounds.From, b.Start), uploaded))
		// A recovery gives up nothing. If the offsets are known, the missing objects stay in the index as damage,
		// which the leader repairs from the disks.
		if r.opts.Recovering && r.wal.Err() == nil && covered < bounds.End && uploaded <= bounds.End {
			damaged = without([]seal.Range{{From: covered, End: bounds.End}}, r.wal.Readable(id, p.Gen))
		}
		if len(damaged) == 0 {
			lost = r.wal.RepairUpTo(id, covered, uploaded)
		} else {
			r.walDamaged = true
		}
		b.WAL, _ = r.wal.Bounds(id, p.Gen)
	} else if uploaded > p.Seal.Offset {
		b.WAL, r.report.CommitLogIncomplete = seal.Range{From: uploaded, End: uploaded}, true
		unless := ""
		if r.opts.Recovering && r.opts.InPlace {
			unless = ", unless a disk has its last uploaded record,"
		}
		r.report.Note("the commit log has no entries for object-first partition %s-%d, which stays offline%s until you run "+
			"`strandline topic reopen TOPIC --accept-loss`", t.Name, p.Index, unless)
	}
	if len(lost) > 0 {
		r.acceptWALLoss(t, p, lost)
		r.walLoss = append(r.walLoss, fmt.Errorf("offsets %v of %s-%d cannot be read from the WAL objects in the bucket", lost, t.Name, p.Index))
	}
	if r.opts.InPlace {
		evicted := seal.Range{From: b.WALStart(), End: r.evictedBelow(id, p.Gen, b.WALStart())}
		r.planSalvage(r.wal, id, p.Gen, without(within(b.Missing(b.WAL.End), []seal.Range{evicted}), lost))
	}
	if r.opts.Recovering && r.opts.Held != nil && r.opts.Backup == nil {
		if held := r.opts.Held(id, p.Gen, math.MaxInt64); len(held) > 0 && held[0].To > max(b.WAL.End, b.Start) {
			r.report.doubt(OutdatedMetadata, "the bucket lacks records of %s-%d that the disk has, and may also lack "+
				"later changes of topics and settings", t.Name, p.Index)
		}
	}
	missing := b.Missing(b.WALStart())
	released, err := r.planReleased(ctx, t, p, missing)
	if err != nil {
		return nil, nil, err
	}
	missing = without(missing, released)
	for _, offsets := range released {
		res.AddReleased(plan.Range(offsets))
	}
	resume, err := b.Plan(tiers.NoOffset, false)
	switch {
	case r.opts.InPlace && p.Seal.Phase == seal.Phase1:
		for _, gap := range missing {
			if r.opts.Recovering { // its plan must not rely on a disk that it has not seen
				unconfirmed = append(unconfirmed, Gap{gap.From, gap.End})
			}
		}
		missing = nil // the disk has what is not uploaded yet
	case r.opts.AcceptLoss:
		p.Seal.Lost = slices.Concat(p.Seal.Lost, missing)
	case err != nil && !r.opts.InPlace && (len(released) == 0 || len(missing) > 0):
		r.report.Note("%s-%d stays offline because %v: restore the lost disk, or accept the loss of its gaps with "+
			"`strandline topic reopen %s/%d --accept-loss`", t.Name, p.Index, err, t.Name, p.Index)
	}
	var gaps []plan.Range
	for _, gap := range slices.Concat(missing, lost, within(damaged, b.Missing(b.WAL.End))) {
		gaps = append(gaps, plan.Range(gap))
	}
	res.SetWAL(plan.Range{From: b.WALStart(), End: max(b.WAL.End, b.Start)}, gaps)
	rep := &SealReport{p.Seal.Phase.String(), p.Seal.Offset, p.Seal.RecordedEpoch(), p.Seal.Epoch, b.WALStart(), b.WAL.End, "", tiers.NoEpoch}
	if resume.Action == seal.Rebuild {
		rep.Anchor, rep.AnchorEpoch = remote.SegmentKey(resume.Anchor), res.Lineage.EpochFor(b.WALStart()-1)
	}
	return rep, unconfirmed, nil
}

// saveWAL writes the recovered index to the bucket, from where the next start loads it.
func (r *run) saveWAL(ctx context.Context, claim *control.Claim) error {
	hasGap := func(p PartitionReport) bool { return p.Seal != nil && len(p.Gaps) > 0 }
	if r.kept == nil && (r.report.CommitLogIncomplete || slices.ContainsFunc(r.report.Partitions, hasGap)) {
		kept, err := r.wal.Preserve(ctx, r.bucket)
		if err != nil {
			return err
		}
		if kept > 0 {
			r.report.Note("duplicated %s that may hold missing records; after a day, "+
				"`strandline sweep --all` deletes the duplicates",
				human.Count(kept, "WAL object"))
		}
	}
	return r.wal.Save(ctx, r.bucket, claim.Generation())
}
