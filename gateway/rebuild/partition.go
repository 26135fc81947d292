package rebuild

// Each partition is recovered in three steps: gather the evidence, let plan.Judge decide, and apply its
// rulings to the state and the report. Nothing here chooses between segments.

import (
	"cmp"
	"context"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
)

func (r *run) recoverPartition(ctx context.Context, t *control.Topic, p *control.Partition, found []*finding) error {
	id := tiers.PartitionID{Topic: t.ID, Index: p.Index}
	r.followPurge(t, p, found)
	judgment := plan.Judge(r.evidence(t, p, found))

	p.Gen, p.LogStart = judgment.Gen, judgment.LogStart
	r.assignReplicas(p)
	r.keepOldReplicas(t, p)
	// Each start raised the epoch by one and the generation by at least one. Each purge, whose
	// change may be lost, also raised the epoch by one. The result is therefore above every epoch
	// that any node has used for this partition.
	lost := len(r.journal.Damaged) + len(r.journal.Missing)
	unrecorded := tiers.LeaderEpoch(max(0, r.generation-r.journal.SnapshotGeneration) + int64(lost))
	p.Epoch = max(p.Epoch+unrecorded+1, judgment.MinEpoch, r.survivingEpoch(id)+1)

	if judgment.Repeat != nil {
		r.repeats = append(r.repeats, repeat{*judgment.Repeat, judgment.RepeatEpoch})
	}

	var sealed *SealReport
	var unconfirmed []Gap
	var err error
	switch {
	case r.kept != nil:
		sealed, unconfirmed, err = r.reconcileKept(ctx, t, p, judgment)
	case p.Seal.Sealed():
		sealed, unconfirmed, err = r.reconcileSealed(ctx, t, p, judgment)
	case !r.opts.InPlace: // the disk may have what the bucket lacks
		r.reconcileGaps(t, p, judgment)
	case r.opts.Recovering && t.Configs["remote.storage.enable"] != "false": // otherwise they were deleted on request
		r.noteLostTail(id, judgment)
	}
	if err != nil {
		return err
	}
	r.noteResumption(id, p, judgment.LogEnd)
	rep := PartitionReport{
		Topic: t.Name, ID: t.ID, Index: p.Index, LogStart: judgment.LogStart, LogEnd: judgment.LogEnd, Epoch: p.Epoch,
		Gaps: []Gap{}, Problems: []Problem{}, Seal: sealed, OpenTransactions: r.wal.OpenTransactions(id, p.Gen),
		Unconfirmed: unconfirmed,
	}
	for _, g := range judgment.Gaps {
		rep.Gaps = append(rep.Gaps, Gap{g.From, g.End})
	}
	byID := make(map[tiers.SegmentID]*finding, len(found))
	for _, f := range found {
		byID[f.segment.ID] = f
	}
	for ruling := range judgment.Rulings() {
		if ruling.Row.State != 0 {
			r.state.Segments = append(r.state.Segments, ruling.Row)
		}
		ruling.Loss = ruling.Loss && r.kept == nil // the gaps are then exact
		if f := byID[ruling.Segment.ID]; f != nil {
			r.reportRuling(&rep, f, ruling)
		}
	}
	if !r.opts.InPlace {
		r.clamp(t, id, p.Gen, judgment)
	}
	r.lineages[id] = judgment.Lineage
	r.report.Partitions = append(r.report.Partitions, rep)
	return nil
}

func (r *run) evidence(t *control.Topic, p *control.Partition, found []*finding) plan.Evidence {
	id := tiers.PartitionID{Topic: t.ID, Index: p.Index}
	e := plan.Evidence{
		Partition: id, Gen: p.Gen, LogStart: p.LogStart, Found: make([]plan.Found, len(found)),
		SnapshotEpoch: r.journal.SnapshotEpochs[id], Unlisted: r.revived[t.ID], IgnoredWrites: len(r.journal.Ignored) > 0,
		InPlace: r.opts.InPlace, AcceptLoss: r.opts.AcceptLoss, RemoteDisabled: t.Configs["remote.storage.enable"] == "false",
	}
	if p.Seal.Sealed() {
		e.Recorded = p.Seal.FullLineage()
	}
	if r.kept != nil {
		e.KeptDatabase, e.LostUploads = true, r.kept.uploads[id]
	}
	for i, f := range found {
		e.Found[i] = plan.Found{
			Segment: f.segment, Lineage: f.lineage, Described: f.described,
			Complete: f.valid, HasRecords: f.hasLog, Corrupt: f.corrupt,
		}
		if f.corrupt && f.segment.Size == 0 { // only the listing shows it
			e.Found[i].Segment.Size = f.bare
		}
		if s := f.segment; f.valid && s.Gen == p.Gen && isLoss(s) {
			e.Losses = append(e.Losses, s)
		}
		if f.row {
			e.Found[i].Row = f.rowState
			e.Found[i].Abandoned = f.rowState == tiers.DeleteStarted && f.segment.MetaSize == 0
		}
	}
	return e
}

// isLoss reports whether a segment is the empty batch of an accepted loss, and not what compaction has left.
func isLoss(s tiers.RemoteSegment) bool {
	return s.Generation == 0 && s.Size == batch.HeaderSize && s.MaxTimestamp < 0
}

// reportRuling counts a segment, or names it as a problem or an orphan.
func (r *run) reportRuling(rep *PartitionReport, f *finding, ruling plan.Ruling) {
	s, verdict := ruling.Segment, ruling.Verdict.String()
	if f.described != nil {
		s.End = f.described.End
	}
	problem := func(what string) {
		rep.Problems = append(rep.Problems, Problem{s.ID, max(s.Base, f.keptEnd), s.End, what, ruling.Loss})
	}
	switch ruling.Verdict {
	case plan.Keep:
		rep.Segments++
		rep.Transactional = rep.Transactional || f.hasTxns && rep.Seal == nil
		rep.Bytes += s.Size
		if !f.row || f.rowState == tiers.CopyStarted {
			rep.Adopted++
		}
		if !f.row && f.verified && s.Generation == 0 { // a merged segment has the time of its sources
			r.adopted(s.CreatedAt)
		}
	case plan.Deleting, plan.Stale:
		rep.Doomed++
	case plan.Redundant, plan.Discarded:
		problem(verdict)
	case plan.Incomplete, plan.Missing, plan.Elsewhere, plan.Invalid, plan.Stranded:
		problem(cmp.Or(f.problem, verdict))
		if s.Generation > 0 && f.row && f.rowState == tiers.CopyFinished {
			r.lostRewrites = append(r.lostRewrites, rep.ID)
		}
	case plan.MissingDuplicate, plan.MissingDiscarded:
		problem(f.problem + ", but " + verdict)
	case plan.Purged:
		if !f.row && !trash.InState(r.state, s.Partition.Topic) {
			r.report.orphan(remote.SegmentKey(s), s.Size, verdict)
		}
	case plan.TakenOver:
		r.takenOver = append(r.takenOver, s.ID)
		r.report.orphan(remote.SegmentKey(s), s.Size, verdict)
	case plan.GivenUp, plan.FillsGap, plan.BeyondEnd, plan.InWALGap:
		r.report.orphan(remote.SegmentKey(s), s.Size, verdict)
	}
}
