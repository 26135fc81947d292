package groups

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// Reset describes an offset reset. At most one pointer is set; otherwise Time applies, which may
// be partition.Earliest or partition.Latest.
type Reset struct {
	Partitions []tiers.TopicPartition // empty selects all partitions with committed offsets
	Offset     *tiers.Offset          // absolute offset
	Shift      *int64                 // relative to the committed offset
	Time       int64                  // selects the first record at or after this time, in Unix milliseconds
}

// Moved describes an offset reset in one partition. Offsets are clamped to the log.
type Moved struct {
	tiers.TopicPartition
	Was tiers.Offset // NoOffset if none was committed
	Is  tiers.Offset

	row control.OffsetCommit // names the history in which Is was found
}

// PlanReset is a dry run of Reset. Both fail while the group has members, which would overwrite
// the new offsets.
func (c *Coordinator) PlanReset(ctx context.Context, group string, r Reset) ([]Moved, error) {
	const op = "reset offsets"
	err := c.query(ctx, group, func(g machine, _ time.Time) error {
		if n := g.Size(); n > 0 {
			return tiers.E(tiers.GroupNotEmpty, op, "group "+group, "nothing was changed: the group has members (%d) that would overwrite the offsets; stop them first", n)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	have, err := c.Fetch(ctx, group)
	if err != nil {
		return nil, err
	}
	ps := r.Partitions
	if len(ps) == 0 {
		for p := range have {
			ps = append(ps, p)
		}
	}
	if len(ps) == 0 {
		return nil, tiers.E(tiers.GroupNotFound, op, "group "+group, "the group has no offsets: specify the topics to reset")
	}
	ps = slices.Clone(ps)
	slices.SortFunc(ps, tiers.TopicPartition.Compare)
	var out []Moved
	for _, p := range slices.Compact(ps) {
		m := Moved{TopicPartition: p, Was: tiers.NoOffset}
		// Read before the log is queried, so that the history is not newer than the offset.
		m.row, err = c.resolve(group, Commit{Topic: p.Topic, Index: p.Partition, Epoch: tiers.NoEpoch}, false)
		if err != nil {
			return nil, err
		}
		if o, ok := have[p]; ok && o.Partition == m.row.Partition && o.Gen == m.row.Gen {
			m.Was = o.Offset
		}
		if m.Is, err = c.target(ctx, r, m); err != nil {
			return nil, err
		}
		m.row.Offset = m.Is
		out = append(out, m)
	}
	return out, nil
}

// target returns a partition's new offset.
func (c *Coordinator) target(ctx context.Context, r Reset, m Moved) (tiers.Offset, error) {
	leaders := leadersOf(c.o.Node)
	statuses, errs := leaders.Statuses(ctx, []tiers.TopicPartition{m.TopicPartition})
	if errs[0] != nil {
		return 0, errs[0]
	}
	v := statuses[0].Marks
	// The high watermark of a status can lack acknowledged records, so only a lookup may lower an offset.
	within := func(o tiers.Offset) (tiers.Offset, error) {
		if o <= v.HighWatermark {
			return max(o, v.LogStart), nil
		}
		latest, err := leaders.ListOffset(ctx, m.TopicPartition, partition.Latest)
		return min(o, latest.Offset), err
	}
	switch {
	case r.Offset != nil:
		return within(*r.Offset)
	case r.Shift != nil && m.Was == tiers.NoOffset:
		return 0, tiers.E(tiers.InvalidRequest, "reset offsets", m.String(), "the group has no committed offset to shift: specify an offset or a time")
	case r.Shift != nil:
		by := min(max(tiers.Offset(*r.Shift), -m.Was), math.MaxInt64-m.Was) // clamped, so that the sum is a valid offset
		return within(m.Was + by)
	case r.Time == partition.Earliest || r.Time == partition.Latest:
		at, err := leaders.ListOffset(ctx, m.TopicPartition, r.Time)
		return at.Offset, err
	}
	end, endErr := within(math.MaxInt64) // before the search, so that the group skips no record that arrives after it
	at, err := leaders.ListOffset(ctx, m.TopicPartition, r.Time)
	if err == nil && at.Offset == tiers.NoOffset { // all records are older
		return end, endErr
	}
	return at.Offset, err
}

// Reset changes the offsets of an empty group atomically. If it fails, for example after a
// concurrent purge, no offset changes.
func (c *Coordinator) Reset(ctx context.Context, group string, r Reset) ([]Moved, error) {
	moved, err := c.PlanReset(ctx, group, r)
	if err != nil {
		return nil, err
	}
	t, done, err := c.byHand(ctx, group)
	if err != nil {
		return nil, err
	}
	defer done()
	rows := make([]control.OffsetCommit, len(moved))
	for i, m := range moved {
		rows[i] = m.row
	}
	defer c.offsetsChanged(group)
	if err := c.checkResult(t, c.o.Store.CommitOffsets(ctx, t.session, rows)); err != nil {
		return nil, err
	}
	return moved, nil
}
