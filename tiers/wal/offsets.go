package wal

import (
	"bytes"
	"cmp"
	"context"
	"hash/crc32"
	"maps"
	"slices"

	"github.com/strandline-io/strandline/tiers"
)

// groupsPerEntry limits the size of an entry, and the time between reading offsets and storing them.
const groupsPerEntry = 500

// GroupOffset is a consumer group's committed offset in one partition.
type GroupOffset struct {
	Partition tiers.PartitionID
	Gen       tiers.HistoryGen
	Offset    tiers.Offset
	Epoch     tiers.LeaderEpoch
	Metadata  string
	At        int64 // of the first commit with these values, in Unix milliseconds
}

// OffsetSource reads committed offsets from the control database. If it also has the method
// OffsetsOf(ctx, groups []string) (map[string][]GroupOffset, error), many groups are read at once.
type OffsetSource interface {
	Groups(ctx context.Context) ([]string, error)
	Offsets(ctx context.Context, group string) ([]GroupOffset, error)
}

// offsetTable is the index's copy of all committed offsets. The control database has the originals.
//
// A commit does not append an entry. Instead, a node later reads the group's offsets and appends the
// difference, which coalesces commits and repairs any earlier omission. Such a read can be overtaken
// by another node's, so it is stored only if no entry has changed the group since it began.
type offsetTable struct {
	groups   map[string]map[tiers.PartitionID]copiedOffset
	complete bool        // every group has been copied at least once
	changed  [1024]int64 // by hash of the group, which also covers deleted groups: the last entry for it
}

type copiedOffset struct {
	GroupOffset
	lowered int64 // the last entry that created or lowered the offset
}

// groupChange is the part of an entry that concerns one group. If it is empty, it only invalidates
// the reads in progress.
type groupChange struct {
	group   string
	set     []GroupOffset
	deleted []tiers.PartitionID
}

// offsetChanges is the part of an entry or checkpoint that holds committed offsets.
type offsetChanges struct {
	groups   []groupChange
	complete int64 // 1 once the table has every group
}

func (o *offsetChanges) layout(c *codec) {
	varint(c, &o.complete)
	repeated(c, &o.groups, func(c *codec, g *groupChange) {
		blob(c, &g.group)
		repeated(c, &g.set, func(c *codec, o *GroupOffset) {
			partitionLayout(c, &o.Partition)
			varint(c, &o.Gen)
			varint(c, &o.Offset)
			varint(c, &o.Epoch)
			blob(c, &o.Metadata)
			varint(c, &o.At)
		})
		repeated(c, &g.deleted, partitionLayout)
	})
}

func partitionLayout(c *codec, id *tiers.PartitionID) {
	c.fixed(id.Topic[:])
	varint(c, &id.Index)
}

func comparePartitions(a, b tiers.PartitionID) int {
	return cmp.Or(bytes.Compare(a.Topic[:], b.Topic[:]), cmp.Compare(a.Index, b.Index))
}

func (t *offsetTable) lastChange(group string) *int64 {
	return &t.changed[crc32.ChecksumIEEE([]byte(group))%uint32(len(t.changed))]
}

func (t *offsetTable) apply(changes offsetChanges, seq int64) {
	t.complete = t.complete || changes.complete != 0
	for _, g := range changes.groups {
		offsets := t.groups[g.group]
		if offsets == nil {
			offsets = map[tiers.PartitionID]copiedOffset{}
		}
		for _, o := range g.set {
			old, ok := offsets[o.Partition]
			if !ok || old.Gen != o.Gen || o.Offset < old.Offset {
				old.lowered = seq
			}
			offsets[o.Partition] = copiedOffset{o, old.lowered}
		}
		for _, id := range g.deleted {
			delete(offsets, id)
		}
		if t.groups[g.group], *t.lastChange(g.group) = offsets, seq; len(offsets) == 0 {
			delete(t.groups, g.group)
		}
	}
}

// all returns the changes that recreate the table, in a fixed order.
func (t *offsetTable) all() (out offsetChanges) {
	if t.complete {
		out.complete = 1
	}
	for _, group := range slices.Sorted(maps.Keys(t.groups)) {
		g := groupChange{group: group}
		for _, id := range slices.SortedFunc(maps.Keys(t.groups[group]), comparePartitions) {
			g.set = append(g.set, t.groups[group][id].GroupOffset)
		}
		out.groups = append(out.groups, g)
	}
	return out
}

// diff returns the change that gives a group exactly these offsets. An idle consumer repeats its last
// commit, so a newer time alone is not a change.
func (t *offsetTable) diff(group string, offsets []GroupOffset) groupChange {
	g, left := groupChange{group: group}, maps.Clone(t.groups[group])
	for _, o := range offsets {
		old, ok := left[o.Partition]
		if old.At = o.At; !ok || old.GroupOffset != o {
			g.set = append(g.set, o)
		}
		delete(left, o.Partition)
	}
	g.deleted = slices.SortedFunc(maps.Keys(left), comparePartitions)
	return g
}

// OffsetCovered reports whether a rebuild would restore an offset for the group that is not above o.
func (w *WAL) OffsetCovered(group string, o GroupOffset) bool {
	w.mu.RLock()
	defer w.mu.RUnlock()
	have, ok := w.index.offsets.groups[group][o.Partition]
	return ok && have.Gen == o.Gen && have.Offset <= o.Offset && have.lowered <= w.published
}

// CopyOffsets commits the current offsets of the given groups, or of every group if all is set, and
// returns the groups that had changed. It needs format level 2. A group whose value is true gets an
// entry even without a change, so that no older read by another node can follow it. The offsets are in
// the bucket after a later call of Publish.
func (w *WAL) CopyOffsets(
	ctx context.Context, from OffsetSource, groups map[string]bool, all bool,
) (changed []string, err error) {
	todo := slices.Collect(maps.Keys(groups))
	w.mu.RLock()
	if all = all || !w.index.offsets.complete; all {
		todo = slices.AppendSeq(todo, maps.Keys(w.index.offsets.groups))
	}
	w.mu.RUnlock()
	if all {
		stored, err := from.Groups(ctx)
		if err != nil {
			return nil, err
		}
		todo = append(todo, stored...)
	}
	slices.Sort(todo)
	for todo = slices.Compact(todo); len(todo) > 0; {
		n := min(len(todo), groupsPerEntry)
		c := &offsetCopy{forced: groups, completes: all && n == len(todo)}
		if err := c.run(ctx, w, from, todo[:n]); err != nil {
			return changed, err
		}
		todo, changed = append(todo[n:], c.overtaken...), append(changed, c.changed...)
	}
	return changed, nil
}

// offsetCopy is one entry's worth of groups on their way into the table.
type offsetCopy struct {
	forced    map[string]bool
	completes bool
	asOf      int64 // the last entry before the offsets were read
	read      []groupChange

	changed, overtaken []string
}

func (c *offsetCopy) run(ctx context.Context, w *WAL, from OffsetSource, groups []string) error {
	w.mu.RLock()
	c.asOf = w.index.seq
	w.mu.RUnlock()
	offsets, err := readOffsets(ctx, from, groups)
	if err != nil {
		return err
	}
	for _, group := range groups {
		c.read = append(c.read, groupChange{group: group, set: offsets[group]})
	}
	_, err = w.submit(ctx, tiers.PartitionID{}, c.plan)
	return err
}

func readOffsets(ctx context.Context, from OffsetSource, groups []string) (out map[string][]GroupOffset, err error) {
	if bulk, ok := from.(interface {
		OffsetsOf(context.Context, []string) (map[string][]GroupOffset, error)
	}); ok {
		return bulk.OffsetsOf(ctx, groups)
	}
	out = map[string][]GroupOffset{}
	for _, group := range groups {
		if out[group], err = from.Offsets(ctx, group); err != nil {
			return nil, err
		}
	}
	return out, nil
}

func (c *offsetCopy) plan(x *index, e *entry) error {
	if !e.extended {
		return tiers.E(tiers.UnsupportedVersion, "copy committed offsets", "", "format level 2 is not in force")
	}
	c.changed, c.overtaken = nil, nil
	for _, r := range c.read {
		switch g := x.offsets.diff(r.group, r.set); {
		case len(g.set)+len(g.deleted) == 0 && !c.forced[r.group]:
		case *x.offsets.lastChange(r.group) > c.asOf:
			c.overtaken = append(c.overtaken, r.group)
		default:
			e.offsets.groups, c.changed = append(e.offsets.groups, g), append(c.changed, r.group)
		}
	}
	if c.completes && len(c.overtaken) == 0 && !x.offsets.complete {
		e.offsets.complete = 1
	}
	return nil
}

// Publish waits until the bucket has every entry that this node has applied.
func (w *WAL) Publish(ctx context.Context) error {
	w.mu.RLock()
	seq := w.index.seq
	w.mu.RUnlock()
	return w.await(ctx, &w.published, seq)
}

// Offsets returns the committed offsets in the commit log, by group. Unless complete is true, groups
// or recent changes may be absent.
func (r *Recovery) Offsets() (groups map[string][]GroupOffset, complete bool) {
	groups = map[string][]GroupOffset{}
	for _, g := range r.index.offsets.all().groups {
		groups[g.group] = g.set
	}
	return groups, r.index.offsets.complete && len(r.missing) == 0
}

// SetOffsets replaces the committed offsets that Save writes.
func (r *Recovery) SetOffsets(groups map[string][]GroupOffset) {
	if !r.index.extended {
		return
	}
	changes := offsetChanges{complete: 1}
	for group, offsets := range groups {
		changes.groups = append(changes.groups, groupChange{group: group, set: offsets})
	}
	clear(r.index.offsets.groups)
	r.index.offsets.apply(changes, r.index.seq)
}
