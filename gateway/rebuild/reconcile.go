package rebuild

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
)

// reconcile converts the findings to the state that is loaded.
func (r *run) reconcile(ctx context.Context, finds []*topicFinds) error {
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
		if err := r.reconcileTopic(ctx, &r.state.Topics[i], byTopic[r.state.Topics[i].ID]); err != nil {
			return err
		}
	}
	for i := range r.state.Groups { // groups become empty now, which starts their offset retention period
		r.state.Groups[i].Since = control.Instant(r.opts.Now())
	}
	return nil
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

func (r *run) reconcileTopic(ctx context.Context, t *control.Topic, f *topicFinds) error {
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
		if err := r.recoverPartition(ctx, t, &t.Partitions[i], found[int32(i)]); err != nil {
			return err
		}
	}
	r.keepCopies(t, r.state.Segments[before:])
	if f != nil {
		f.segments = nil // frees the findings
	}
	return nil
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

// clamp moves committed offsets into the recovered log.
func (r *run) clamp(t *control.Topic, id tiers.PartitionID, gen tiers.HistoryGen, res *plan.Judgment) {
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
