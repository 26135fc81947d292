package recovery

// A classic log that has lost its newest records assigns their offsets again, and a group that had committed one of
// them would skip the new records. Only the leader knows where the log continues, so it has such groups moved back.

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/groups"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/pause"
)

// RewindFile marks a single node's data directory whose groups a recovery moves back. A plain take-over leaves them.
const RewindFile = "offsets-in-doubt"

// Rewinds reports whether the take-over of a data directory moves the groups back.
func Rewinds(files fsys.FS, dir string) bool {
	_, err := files.Stat(dir + "/" + RewindFile)
	return !errors.Is(err, fs.ErrNotExist)
}

// rewindEvery is how soon a new leader moves the groups back. The check of its partition can come much later.
const rewindEvery = 200 * time.Millisecond

// rewind asks a group's coordinator to replace an offset, unless the group has committed another one since.
type rewind struct {
	Group     []byte // it need not be valid UTF-8
	Partition tiers.TopicPartition
	From, To  tiers.Offset
}

// RememberOffsets reads the committed offsets. It must precede Run and the node's first append, so that none of them
// can refer to a record of the leader epochs that this node begins. It does nothing unless a recovery has begun the
// take-over.
func (t *TakeOver) RememberOffsets(ctx context.Context, s control.Store) error {
	if t.end == nil && !Rewinds(t.files, t.dir) {
		return nil
	}
	names, err := s.Groups(ctx)
	if err != nil {
		return err
	}
	committed := map[tiers.PartitionID][]control.OffsetCommit{}
	for _, group := range names {
		offsets, err := s.Offsets(ctx, group)
		if err != nil {
			return err
		}
		for _, c := range offsets {
			committed[c.Partition] = append(committed[c.Partition], c)
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.committed = committed
	return nil
}

// keepRewinding calls rewindGroups for each partition that this node comes to lead, until ctx ends.
func (t *TakeOver) keepRewinding(ctx context.Context) {
	for {
		t.mu.Lock()
		ids := slices.Collect(maps.Keys(t.committed))
		t.mu.Unlock()
		for _, id := range ids {
			if o, err := t.broker.OwnerByID(id.Topic, id.Index); err == nil {
				_ = t.rewindGroups(ctx, o) // the check of the partition reports a failure
			}
		}
		if len(ids) == 0 || !pause.For(ctx, rewindEvery) {
			return
		}
	}
}

// rewindGroups lowers the remembered offsets that are beyond the records which a leader has found.
func (t *TakeOver) rewindGroups(ctx context.Context, o *partition.Owner) error {
	id, end := o.Identity(), inheritedEnd(o)
	if err := o.View().Err; err != nil || !id.Leads() {
		return err
	}
	t.mu.Lock()
	committed := t.committed[id.ID]
	t.mu.Unlock()
	for _, c := range committed {
		if c.Gen != id.Gen || c.Offset <= end || id.Seal.Sealed() { // the WAL has the offsets together with the records
			continue
		}
		coordinator, _ := t.groups.Holder(c.Group)
		switch _, err := t.rewind.Call(ctx, coordinator, rewind{[]byte(c.Group), id.Name, c.Offset, end}); {
		case tiers.KindOf(err) == tiers.UnsupportedVersion:
			t.log.Error("a group's offset is beyond the recovered log, and its coordinator is too old to lower it; use "+
				"`strandline group reset-offsets`", "group", c.Group, "partition", id.Name.String(), "log_end", end)
		case err != nil:
			return tiers.E(tiers.Other, "lower the offset of", "group "+c.Group, "%w", err)
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.committed, id.ID)
	return nil
}

// rewindLocal runs on the group's coordinator.
func (t *TakeOver) rewindLocal(ctx context.Context, r rewind) (struct{}, error) {
	to := groups.Commit{Topic: r.Partition.Topic, Index: r.Partition.Partition, Offset: r.To, Epoch: tiers.NoEpoch}
	moved, err := t.groups.Rewind(ctx, string(r.Group), r.From, to)
	if moved {
		t.log.Warn("lowered a committed offset to the end of the recovered log",
			"group", string(r.Group), "partition", r.Partition.String(), "previous_offset", r.From, "offset", r.To)
	}
	return struct{}{}, err
}

// inheritedEnd returns where the log of a classic partition ended when its leader took over.
func inheritedEnd(o *partition.Owner) tiers.Offset {
	v := o.View()
	if n := len(v.Lineage); n > 0 && v.Lineage[n-1].Epoch == o.Identity().Epoch {
		return v.Lineage[n-1].Start
	}
	return v.LogEnd
}
