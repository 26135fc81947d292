package offsetbackup

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/wal"
)

const (
	// offsetsEvery is how long changed offsets are coalesced. It leaves a second of the promised five
	// for the write.
	offsetsEvery = 4 * time.Second
	// offsetsWait limits a request's wait for the bucket, like Kafka's offsets.commit.timeout.ms.
	offsetsWait = 5 * time.Second
)

// Options holds the dependencies of a Copier.
type Options struct {
	Store   control.Store
	Cluster *cluster.Member // nil on a single node
	Format  *format.Gate
	Log     hclog.Logger
	Ack     wal.Ack
	Topic   func(tiers.TopicID) (control.Topic, bool)
	// Snapshot writes a metadata snapshot, which has the offsets if the WAL does not.
	Snapshot      func(context.Context) error
	SnapshotEvery time.Duration
}

// Copier copies committed offsets from the control database to the WAL's commit log, from which a
// rebuild restores them.
//
// An old offset only makes a group read records again, so most commits are copied later. A missing or
// higher offset makes it skip records. First and backward commits therefore start a copy at once, and
// wait for it where the records themselves would survive.
type Copier struct {
	o      Options
	wal    *wal.WAL // nil if the node has only classic topics
	urgent chan struct{}

	mu            sync.Mutex
	next, running *offsetRound
}

// offsetRound is one copy of the offsets of several groups.
type offsetRound struct {
	groups map[string]bool // true if a request waits for the group
	all    bool
	done   chan struct{} // closed once err is set
	err    error
}

func newOffsetRound() *offsetRound {
	return &offsetRound{groups: map[string]bool{}, done: make(chan struct{})}
}

// New returns a Copier, which copies nothing until it has a WAL.
func New(o Options) *Copier {
	c := &Copier{o: o, urgent: make(chan struct{}, 1), next: newOffsetRound(), running: newOffsetRound()}
	c.next.all = true // even if the first round is that of close
	return c
}

// SetWAL must precede any concurrent use.
func (c *Copier) SetWAL(w *wal.WAL) { c.wal = w }

func (c *Copier) hurry() {
	select {
	case c.urgent <- struct{}{}:
	default: // a wake-up is already pending
	}
}

func (c *Copier) enabled() bool {
	return c.wal != nil && c.o.Format.Level() >= format.NumberedWAL
}

// note adds a group to the next round, and returns that round.
func (c *Copier) note(group string, awaited bool) *offsetRound {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.next.groups[group] = c.next.groups[group] || awaited
	return c.next
}

// NoteAll makes the next round compare every group.
func (c *Copier) NoteAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.next.all = true
	c.hurry()
}

// awaited reports whether a request has waited for the group, and its round has not succeeded yet.
func (c *Copier) awaited(group string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.next.groups[group] || c.running.groups[group]
}

// await returns once the bucket has the group's current offsets.
func (c *Copier) await(ctx context.Context, group string) error {
	ctx, cancel := context.WithTimeout(ctx, offsetsWait)
	defer cancel()
	r := c.note(group, true)
	c.hurry()
	select {
	case <-r.done:
		return r.err
	case <-ctx.Done():
		if err := c.wal.Err(); err != nil {
			return err
		}
		return context.Cause(ctx)
	}
}

// Loop runs the rounds. A node that fails takes its pending rounds with it, so every group is compared
// after a start and whenever a node joins or leaves. The periodic comparison removes the offsets of
// deleted topics.
func (c *Copier) Loop(ctx context.Context) {
	tick := time.NewTicker(offsetsEvery)
	defer tick.Stop()
	var nodes []control.NodeInfo
	var compared time.Time
	for failing := false; ; {
		select {
		case <-tick.C:
		case <-c.urgent:
		case <-ctx.Done():
			return
		}
		if !c.enabled() {
			continue
		}
		all := false
		if m := c.o.Cluster; m == nil {
			all = time.Since(compared) >= c.o.SnapshotEvery
		} else if m.IsController() {
			now := m.State().Infos()
			all, nodes = time.Since(compared) >= c.o.SnapshotEvery || !slices.Equal(now, nodes), now
		}
		if all {
			compared = time.Now()
		}
		err := c.round(ctx, all, c.wal.Publish)
		if err != nil && !failing && ctx.Err() == nil {
			c.o.Log.Warn("copying committed offsets to the bucket failed and will be retried", "err", err)
		}
		failing = err != nil
	}
}

// round copies the noted groups. After a failure, the next round repeats them.
func (c *Copier) round(ctx context.Context, all bool, publish func(context.Context) error) error {
	c.mu.Lock()
	r := c.next
	c.next, c.running, r.all = newOffsetRound(), r, r.all || all
	c.mu.Unlock()
	var changed []string
	if len(r.groups) > 0 || r.all {
		changed, r.err = c.wal.CopyOffsets(ctx, storedOffsets{c.o.Store}, r.groups, r.all)
	}
	if r.err == nil && len(r.groups)+len(changed) > 0 {
		r.err = publish(ctx)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.err != nil {
		for group, awaited := range r.groups {
			c.next.groups[group] = c.next.groups[group] || awaited
		}
		c.next.all = c.next.all || r.all
	}
	for _, group := range changed {
		// The group's coordinator may have undone a commit after this node read it, and found no change.
		if _, noted := c.next.groups[group]; r.all && !noted {
			c.next.groups[group] = false
		}
	}
	c.running = newOffsetRound()
	close(r.done)
	return r.err
}

// Close commits the last changes, which closing the WAL then publishes.
func (c *Copier) Close(ctx context.Context) {
	if !c.enabled() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, offsetsWait)
	defer cancel()
	if err := c.round(ctx, false, func(context.Context) error { return nil }); err != nil {
		c.o.Log.Warn("stopping before the last committed offsets were copied to the bucket", "err", err)
	}
}

// guards reports whether the records of a partition are in the bucket when they are acknowledged.
func (c *Copier) guards(id tiers.PartitionID) bool {
	t, _ := c.o.Topic(id.Topic)
	return c.o.Ack != wal.AckCommit && int(id.Index) < len(t.Partitions) && t.Partitions[id.Index].Seal.Sealed()
}

// classify reports whether commits of one group must start a copy, and whether they must wait for it.
func (c *Copier) classify(ctx context.Context, rows []control.OffsetCommit) (urgent, wait bool, err error) {
	group, guarded := rows[0].Group, map[tiers.PartitionID]tiers.Offset{}
	for _, row := range rows {
		guards, covered := c.guards(row.Partition), c.wal.OffsetCovered(group, GroupOffset(row))
		if guards && (!covered || c.awaited(group)) {
			return true, true, nil
		}
		if urgent = urgent || !covered; guards {
			guarded[row.Partition] = row.Offset
		}
	}
	if len(guarded) == 0 {
		return urgent, false, nil
	}
	// The control database may have a higher offset that is on its way to the bucket.
	stored, err := control.OffsetsOf(ctx, c.o.Store, []string{group}, slices.Collect(maps.Keys(guarded)))
	for _, row := range stored {
		if next, ok := guarded[row.Partition]; ok && row.Offset <= next {
			delete(guarded, row.Partition)
		}
	}
	return urgent, len(guarded) > 0, err
}

// Commit implements the broker's CommitOffsets.
func (c *Copier) Commit(ctx context.Context, rows []control.OffsetCommit, store func() error) error {
	if !c.enabled() || len(rows) == 0 {
		return store()
	}
	urgent, wait, err := c.classify(ctx, rows)
	if err != nil {
		return err
	}
	group := rows[0].Group
	if err = store(); err == nil && wait {
		if err := c.await(ctx, group); err != nil {
			return tiers.E(tiers.TimedOut, "commit offsets", "group "+group, "the offsets are not in the bucket yet: %w", err)
		}
		return nil
	}
	c.note(group, false) // also after an error, whose outcome may be unknown
	if urgent {
		c.hurry()
	}
	return err
}

// Changed implements the broker's OffsetsChanged.
func (c *Copier) Changed(group string) {
	if c.enabled() {
		c.note(group, false)
		c.hurry()
	}
}

// BackUp implements the broker's BackUpOffsets.
func (c *Copier) BackUp(ctx context.Context, group string) (err error) {
	if c.enabled() {
		err = c.await(ctx, group)
	} else {
		err = c.o.Snapshot(ctx)
	}
	if err != nil {
		return tiers.E(tiers.RemoteUnavailable, "back up offsets", "group "+group,
			"the change is in effect, but a rebuild would undo it until the bucket is reachable again: %w", err)
	}
	return nil
}

// Watching returns a store whose commits are copied too.
func (c *Copier) Watching(s control.Store) control.Store {
	return offsetRegistry{control.Forwarder{Store: s}, c}
}

// offsetRegistry notes the commits of HTTP polls.
type offsetRegistry struct {
	control.Forwarder
	copier *Copier
}

func (r offsetRegistry) CommitOffsets(ctx context.Context, s control.Session, rows []control.OffsetCommit) error {
	err := r.Store.CommitOffsets(ctx, s, rows)
	for _, row := range rows {
		if r.copier.enabled() {
			r.copier.note(row.Group, false)
		}
	}
	return err
}

// storedOffsets is the control database as a wal.OffsetSource.
type storedOffsets struct{ store control.Store }

func (s storedOffsets) Groups(ctx context.Context) ([]string, error) { return s.store.Groups(ctx) }

func (s storedOffsets) Offsets(ctx context.Context, group string) (out []wal.GroupOffset, err error) {
	rows, err := s.store.Offsets(ctx, group)
	for _, row := range rows {
		out = append(out, GroupOffset(row))
	}
	return out, err
}

func (s storedOffsets) OffsetsOf(ctx context.Context, groups []string) (map[string][]wal.GroupOffset, error) {
	rows, err := control.OffsetsOf(ctx, s.store, groups, nil)
	out := make(map[string][]wal.GroupOffset, len(groups))
	for _, row := range rows {
		out[row.Group] = append(out[row.Group], GroupOffset(row))
	}
	return out, err
}

// GroupOffset converts a commit to its form in the WAL.
func GroupOffset(c control.OffsetCommit) wal.GroupOffset {
	return wal.GroupOffset{
		Partition: c.Partition, Gen: c.Gen, Offset: c.Offset, Epoch: c.Epoch, Metadata: c.Metadata, At: c.At.UnixMilli(),
	}
}
