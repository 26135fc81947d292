package backup

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/restoreplan"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/gateway/storedlog"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// PlanRestore changes the overrides and offsets of t, one of the state's topics, to those of a copy whose
// partitions end at the given offsets. It returns a note for each difference, and leaves the settings that the user
// has given to the caller. A restore from the trash follows the same rules.
func (s *State) PlanRestore(
	ctx context.Context, t *storedlog.Topic, ends []tiers.Offset, given map[string]string,
) (notes []string, _ error) {
	table, err := topicconfig.NewReplicated(true, true, nil)
	if err != nil {
		return nil, err
	}
	source := restoreplan.Source{Settings: topicconfig.Inheriting(t.Defaults, t.Overrides), Now: time.Now()}
	for i, l := range t.Logs {
		p, err := describeLog(ctx, l, ends[i])
		if err != nil {
			return nil, err
		}
		source.Partitions = append(source.Partitions, p)
	}
	// The reading has already lowered the offsets beyond the uploaded records, which the plan must report too.
	type place struct {
		group string
		index int32
	}
	committed := map[place]tiers.Offset{}
	for _, o := range s.Report.Offsets {
		if o.Topic == t.Name {
			committed[place{o.Group, o.Index}] = o.Was
		}
	}
	for _, o := range t.Offsets {
		offset := max(o.Offset, committed[place{o.Group, o.Partition.Index}])
		p := &source.Partitions[o.Partition.Index]
		p.Commits = append(p.Commits, restoreplan.Commit{Group: o.Group, Offset: offset, Metadata: o.Metadata})
	}

	plan := restoreplan.New(table, source, given)
	overrides := map[string]string{}
	maps.Copy(overrides, t.Overrides)
	maps.Copy(overrides, plan.Changes)
	t.Overrides, t.Offsets = overrides, nil
	for i, commits := range plan.Commits {
		for _, c := range commits {
			t.Offsets = append(t.Offsets, control.OffsetCommit{
				Group: c.Group, Partition: t.Logs[i].ID, Gen: t.Logs[i].Gen, Offset: c.Offset, Epoch: tiers.NoEpoch,
				Metadata: c.Metadata,
			})
		}
	}
	return plan.Notes, nil
}

var errFirstBatch = errors.New("the first batch has been read")

// describeLog describes the records of a log below end.
func describeLog(ctx context.Context, l *storedlog.Log, end tiers.Offset) (restoreplan.Partition, error) {
	p := restoreplan.PartitionOf(l, end)
	for first := range l.Pieces(p.Start, l.Truth.Bound) {
		if first.End <= end && first.Segment.MaxTimestamp >= 0 {
			return p, nil
		}
		break
	}
	// The first segment's timestamp does not apply: it has no records, or the copy ends within it, or there is none.
	err := l.Read(ctx, p.Start, end, func(b batch.Batch, committed bool) error {
		if !committed || b.Count == 0 {
			return nil
		}
		p.FirstTimestamp = b.MaxTimestamp
		return errFirstBatch
	})
	if errors.Is(err, errFirstBatch) {
		err = nil
	}
	return p, err
}
