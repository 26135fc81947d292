package rebuild

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
)

// reconcile converts the findings to the state that is loaded.
func (r *run) reconcile(finds []*topicFinds) {
	segments := r.state.Segments
	total := 0
	for _, f := range finds {
		total += len(f.segments)
	}
	r.state.Segments = make([]tiers.RemoteSegment, 0, total)
	for _, f := range finds {
		for _, o := range f.strays {
			r.report.orphan(o.Key, o.Size, "not the key of a segment of this topic")
		}
		switch {
		case r.topic(f.id) != nil || len(f.segments) == 0:
		case r.deleted(f.id, f.lastEpoch(), segments):
			r.leave(f, segments, "belongs to a deleted topic")
		case !r.revive(f):
			r.report.doubt(OutdatedMetadata, "topic %s is missing from the metadata, and none of its segments is complete", f.id)
			r.leave(f, nil, "belongs to an unknown topic")
		}
	}
	byTopic := make(map[tiers.TopicID]*topicFinds, len(finds))
	for _, f := range finds {
		byTopic[f.id] = f
	}
	slices.SortFunc(r.state.Topics, func(a, b control.Topic) int { return cmp.Compare(a.Name, b.Name) })
	for i := range r.state.Topics {
		r.reconcileTopic(&r.state.Topics[i], byTopic[r.state.Topics[i].ID])
	}
	for i := range r.state.Groups { // groups become empty now, which starts their offset retention period
		r.state.Groups[i].Since = control.Instant(r.opts.Now())
	}
}

func (r *run) topic(id tiers.TopicID) *control.Topic {
	for i := range r.state.Topics {
		if r.state.Topics[i].ID == id {
			return &r.state.Topics[i]
		}
	}
	return nil
}

// leave reports the objects of a topic that is not restored. Rows that were pending deletion stay pending.
func (r *run) leave(f *topicFinds, rows []tiers.RemoteSegment, why string) {
	for _, s := range rows {
		if s.Partition.Topic == f.id {
			s.State = tiers.DeleteStarted
			r.state.Segments = append(r.state.Segments, s)
		}
	}
	trashed := trash.InState(r.state, f.id)
	for _, s := range f.segments {
		if !s.row && !trashed {
			r.report.orphan(remote.SegmentKey(s.segment), s.segment.Size, why)
		}
	}
}

// revive restores a topic missing from an incomplete journal, with default settings and the name in
// its segment metadata. It reports whether that was possible.
func (r *run) revive(f *topicFinds) bool {
	var newest *finding
	for _, s := range f.segments {
		if s.valid && s.name != "" && (newest == nil || s.segment.CreatedAt.After(newest.segment.CreatedAt)) {
			newest = s
		}
	}
	if newest == nil {
		return false
	}
	r.reviveAs(f.id, newest.name)
	return true
}

// reviveAs adds a topic with default settings and no partitions.
func (r *run) reviveAs(id tiers.TopicID, name string) *control.Topic {
	name = r.freeName(name, id)
	r.state.Rev++
	r.state.Topics = append(r.state.Topics, control.Topic{
		ID: id, Name: name, Configs: map[string]string{}, Rev: r.state.Rev, CreatedAt: control.Instant(r.opts.Now()),
	})
	r.revived[id] = true
	r.report.doubt(OutdatedMetadata, "topic %s has records, but is missing from the metadata", name)
	r.report.Note("topic %s (%s) is missing from the metadata journal and was restored with default settings", name, id)
	return r.topic(id)
}

// freeName returns a variant of name that no other topic has.
func (r *run) freeName(name string, id tiers.TopicID) string {
	taken := func(n string) bool {
		return slices.ContainsFunc(r.state.Topics, func(t control.Topic) bool { return control.ClashKey(t.Name) == control.ClashKey(n) })
	}
	if !taken(name) {
		return name
	}
	return fmt.Sprintf("%.200s-%s", name, id.Hex()[:8])
}

func (r *run) reconcileTopic(t *control.Topic, f *topicFinds) {
	found := make(map[int32][]*finding)
	if f != nil {
		for _, s := range f.segments {
			found[s.segment.Partition.Index] = append(found[s.segment.Partition.Index], s)
		}
	}
	r.markDeletion(t)
	r.grow(t, found)
	before := len(r.state.Segments)
	for i := range t.Partitions {
		r.reconcilePartition(t, &t.Partitions[i], found[int32(i)])
	}
	r.keepCopies(t, r.state.Segments[before:])
	if f != nil {
		f.segments = nil // frees the findings
	}
}

// keepCopies re-enables remote storage on a topic whose remote data was being deleted, because
// the bucket now holds the only copy.
func (r *run) keepCopies(t *control.Topic, rows []tiers.RemoteSegment) {
	const enable, empties = "remote.storage.enable", "remote.log.delete.on.disable"
	left := slices.ContainsFunc(rows, func(s tiers.RemoteSegment) bool { return s.State == tiers.CopyFinished })
	if r.opts.InPlace || !left || t.Configs[enable] != "false" || t.Configs[empties] != "true" {
		return
	}
	t.Configs = maps.Clone(t.Configs)
	t.Configs[enable] = "true"
	r.report.Note("topic %s has %s=true again: remote storage was being disabled, but the bucket now holds the only copy", t.Name, enable)
}

// markDeletion makes the restore of a deleted topic report that its upload was cut short.
func (r *run) markDeletion(t *control.Topic) {
	if !t.Deleted() {
		return
	}
	d := t.Deletion()
	d.Rebuilt = d.Rebuilt || !r.opts.InPlace
	t.Configs = maps.Clone(t.Configs)
	t.Configs[control.DeletedMark] = d.String()
	r.report.Note("%s is deleted topic %s, whose upload to the trash had not finished", t.Name, d.Name)
}

// grow adds the partitions that appear only in the bucket.
func (r *run) grow(t *control.Topic, found map[int32][]*finding) {
	for _, index := range slices.Sorted(maps.Keys(found)) {
		if int(index) < len(t.Partitions) {
			continue
		}
		complete := slices.ContainsFunc(found[index], func(f *finding) bool { return f.valid })
		if int(index) >= control.MaxPartitions || !complete {
			r.report.doubt(OutdatedMetadata, "partition %s-%d has objects, but cannot be restored", t.Name, index)
			for _, s := range found[index] {
				r.report.orphan(remote.SegmentKey(s.segment), s.segment.Size, "belongs to an unknown partition")
			}
			continue
		}
		r.addPartitions(t, index)
	}
}

func (r *run) reconcilePartition(t *control.Topic, p *control.Partition, found []*finding) {
	id := tiers.PartitionID{Topic: t.ID, Index: p.Index}
	byID := make(map[tiers.SegmentID]*finding, len(found))
	if gen := newest(found, p.Epoch); p.Gen > 0 && gen > p.Gen {
		r.report.doubt(OutdatedMetadata, "the metadata lacks a purge of %s-%d", t.Name, p.Index)
		r.report.Note("%s/%d was purged after the last metadata backup: its segments have history generation %d, but the metadata journal has %d", t.Name, p.Index, gen, p.Gen)
		p.Gen, p.LogStart = gen, 0
		p.Seal = seal.State{} // the commit log would name an object-first history
	}
	if !p.Seal.Sealed() {
		found = withDescribedTail(found, p)
	}
	facts := plan.RebuildFacts{Partition: id, Gen: p.Gen, LogStart: p.LogStart, Prefer: plan.AllRuns}
	for _, s := range found {
		byID[s.segment.ID] = s
		facts.Found = append(facts.Found, s.facts())
	}
	if p.Seal.Sealed() {
		facts.Recorded = p.Seal.FullLineage()
	} else {
		facts.Found = r.withoutTakenOver(facts)
	}
	res := plan.Rebuild(facts)
	var tail []tiers.RemoteSegment
	emptied := len(res.Rows) == 0 && t.Configs["remote.storage.enable"] == "false" // the remote segments were deleted on request
	if !p.Seal.Sealed() && !r.opts.InPlace && !emptied {
		tail = extendOverLostTail(&res, p.LogStart)
	}
	if r.opts.InPlace {
		res.LogStart = p.LogStart
	}
	p.Gen, p.LogStart = max(res.Gen, 1), res.LogStart
	r.assignReplicas(p)
	// Each start raised the epoch by one and the generation by at least one. Each purge, whose
	// change may be lost, also raised the epoch by one. The result is therefore above every epoch
	// that any node has used for this partition.
	lost := len(r.journal.Damaged) + len(r.journal.Missing)
	p.Epoch = max(p.Epoch+tiers.LeaderEpoch(max(0, r.generation-r.journal.SnapshotGeneration)+int64(lost))+1, res.MinEpoch)
	var sealed *SealReport
	if p.Seal.Sealed() {
		sealed = r.reconcileSealed(t, p, &res)
	} else if !r.opts.InPlace { // the disk may have what the bucket lacks
		r.reconcileGaps(t, p, res, tail)
	}
	rep := PartitionReport{
		Topic: t.Name, ID: t.ID, Index: p.Index, LogStart: res.LogStart, LogEnd: res.LogEnd, Epoch: p.Epoch,
		Gaps: []Gap{}, Problems: []Problem{}, Seal: sealed, OpenTransactions: r.wal.OpenTransactions(id, p.Gen),
	}
	for _, g := range res.Gaps {
		rep.Gaps = append(rep.Gaps, Gap{g.From, g.End})
	}
	for _, j := range res.Judged {
		switch f := byID[j.Segment.ID]; {
		case f.segment.Gen < p.Gen:
			r.purged(f)
		case j.Verdict == plan.Deleting && f.hasLog && !emptied && rep.lacks(f.segment):
			// It may be the source of a rewrite that the bucket lacks. Without a row, it stays.
			r.report.orphan(remote.SegmentKey(f.segment), f.segment.Size, "was being deleted, but has offsets of a gap")
		case f.facts().Abandoned && f.hasLog && !emptied && !r.opts.InPlace && f.segment.End > rep.LogEnd:
			// The upload was to be repeated from a disk that is now lost.
			r.report.orphan(remote.SegmentKey(f.segment), f.segment.Size, "an abandoned upload beyond the log end")
		case j.Verdict == plan.Keep && sealed != nil && f.segment.Base >= sealed.WALStart && rep.lacks(f.segment):
			// The WAL gets empty batches for the gap, and their upload would have it deleted as a duplicate.
			r.report.orphan(remote.SegmentKey(f.segment), f.segment.Size, "has offsets of a gap in the write-ahead log")
		case j.Verdict == plan.Missing && !rep.lacks(f.segment) && uploadedAgain(f.segment, res):
			s := f.segment
			rep.Problems = append(rep.Problems, Problem{s.ID, s.Base, s.End, f.problem + ", but others have its records", false})
		case j.Verdict == plan.Missing && !rep.lacks(f.segment) && replacedByLaterLeader(f.segment, res):
			problem := f.problem + ", but an unclean election had discarded its records"
			rep.Problems = append(rep.Problems, Problem{f.segment.ID, f.segment.Base, f.segment.End, problem, false})
		default:
			r.applyDecision(&rep, f, j)
		}
	}
	if !r.opts.InPlace {
		r.clamp(t, id, p.Gen, res)
	}
	r.lineages[id] = res.Lineage
	r.report.Partitions = append(r.report.Partitions, rep)
}

// newest returns the newest history with a complete segment. A purge starts a leader epoch, so
// segments uploaded in epoch known or earlier cannot belong to a valid newer history.
func newest(found []*finding, known tiers.LeaderEpoch) (gen tiers.HistoryGen) {
	for _, f := range found {
		if f.valid && f.segment.CopierEpoch > known {
			gen = max(gen, f.segment.Gen)
		}
	}
	return gen
}

// purged handles the remains of a purged history. Segments with a row stay pending deletion; the
// rest are left to the orphan sweep.
func (r *run) purged(f *finding) {
	if !f.row {
		if !trash.InState(r.state, f.segment.Partition.Topic) {
			r.report.orphan(remote.SegmentKey(f.segment), f.segment.Size, "predates a purge of its partition")
		}
		return
	}
	row := f.segment
	row.State = tiers.DeleteStarted
	r.state.Segments = append(r.state.Segments, row)
}

// facts converts the finding for package plan.
func (f *finding) facts() plan.Found {
	out := plan.Found{Segment: f.segment, Lineage: f.lineage, Complete: f.valid}
	if f.row {
		out.Row = f.rowState
		out.Abandoned = f.rowState == tiers.DeleteStarted && f.segment.MetaSize == 0
	}
	return out
}

// applyDecision applies the plan's decision on a segment: it stores the row, if any, and reports a
// problem.
func (r *run) applyDecision(rep *PartitionReport, f *finding, j plan.Judged) {
	row := f.segment
	problem, loss := "", false
	switch j.Verdict {
	case plan.Keep:
		row.State = tiers.CopyFinished
		rep.Segments++
		rep.Transactional = rep.Transactional || f.hasTxns && rep.Seal == nil
		rep.Bytes += row.Size
		if !f.row || f.rowState == tiers.CopyStarted {
			rep.Adopted++
		}
		if !f.row && f.verified && row.Generation == 0 { // a merged segment has the time of its sources
			r.adopted(row.CreatedAt)
		}
	case plan.Redundant, plan.Discarded:
		if !f.row {
			row.State = 0
		}
		// Only an owner that knew the segment can have meant to discard it.
		problem, loss = j.Verdict.String(), j.Verdict == plan.Discarded && !f.row && len(r.journal.Ignored) > 0
	case plan.Deleting, plan.Stale:
		// Segments below the log start are not served. The partition owner deletes them, or keeps
		// complete ones for a policy's grace period.
		row.State = tiers.DeleteStarted
		if j.Verdict == plan.Stale && f.valid {
			row.State = tiers.CopyFinished
		}
		rep.Doomed++
	case plan.Incomplete:
		// An unfinished upload guaranteed nothing. A segment without a row may have finished after
		// the snapshot if both of its objects exist, or the metadata object, which is written last.
		if row.State = tiers.DeleteStarted; !f.row {
			row.State, loss = 0, f.corrupt || row.Base >= rep.LogEnd && (!f.hasLog || r.revived[rep.ID])
		}
		problem = cmp.Or(f.problem, j.Verdict.String())
	case plan.Missing, plan.Elsewhere, plan.Invalid, plan.Stranded:
		row.State, loss = 0, true
		problem = cmp.Or(f.problem, j.Verdict.String())
	}
	if row.State != 0 {
		r.state.Segments = append(r.state.Segments, row)
	}
	if rep.Seal != nil && row.Base >= rep.Seal.WALStart {
		loss = false // the WAL still has the records
	}
	if problem != "" {
		rep.Problems = append(rep.Problems, Problem{row.ID, row.Base, row.End, problem, loss})
	}
}

// clamp moves committed offsets into the recovered log.
func (r *run) clamp(t *control.Topic, id tiers.PartitionID, gen tiers.HistoryGen, res plan.Rebuilt) {
	for i := range r.state.Offsets {
		o := &r.state.Offsets[i]
		if o.Partition != id || o.Gen != gen {
			continue
		}
		if o.Offset < res.LogStart && r.report.OffsetsFrom == fromCommitLog {
			// Retention may have followed a later commit. Out of range, a consumer would skip to the end.
			r.report.Note("group %s: committed offset of %s-%d raised from %d to the log start offset %d",
				o.Group, t.Name, id.Index, o.Offset, res.LogStart)
			o.Offset, o.Epoch = res.LogStart, tiers.NoEpoch
		}
		if o.Offset <= res.LogEnd {
			continue
		}
		r.report.Offsets = append(r.report.Offsets, OffsetReport{Group: o.Group, Topic: t.Name, Index: id.Index, Was: o.Offset, Is: res.LogEnd})
		o.Offset, o.Epoch = res.LogEnd, res.Lineage.Last()
	}
}

// stamp formats a time for reports.
func stamp(at time.Time) string {
	return strings.Replace(at.UTC().Format(time.RFC3339), "T", " ", 1)
}
