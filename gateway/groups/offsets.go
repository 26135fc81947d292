package groups

import (
	"cmp"
	"context"
	"maps"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/groups/classic"
	"github.com/strandline-io/strandline/gateway/groups/modern"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/tiers"
)

// MaxMetadata is the maximum size of a commit's metadata in bytes, Kafka's
// offset.metadata.max.bytes.
const MaxMetadata = 4096

// Commit is one partition of an OffsetCommit request.
type Commit struct {
	Topic    string
	Index    int32
	Offset   tiers.Offset
	Epoch    tiers.LeaderEpoch
	Metadata string
}

// ByHand authorizes a non-member to change a group's offsets. It fails with GroupNotEmpty if
// members could overwrite them. The change must use the returned session; no generation starts
// until done is called.
func (c *Coordinator) ByHand(ctx context.Context, group string) (s control.Session, done func(), err error) {
	t, done, err := c.byHand(ctx, group)
	if err != nil {
		return s, nil, err
	}
	return t.session, done, nil
}

func (c *Coordinator) byHand(ctx context.Context, group string) (t *term, done func(), err error) {
	if err := named(group); err != nil {
		return nil, nil, err
	}
	return c.permit(ctx, group, func(g machine, _ time.Time) error {
		if n := g.Size(); n > 0 {
			return tiers.E(tiers.GroupNotEmpty, "move offsets", "group "+group, "the group has members (%d) that would overwrite the offset: stop them first, or use another group name", n)
		}
		return nil
	})
}

// Commit stores offsets for a consumer that assigns its own partitions. It is rejected while the
// group has members.
//
// The result has one error, or nil, per commit, in order. A rejected commit does not affect the
// others. If a partition has several commits, the last one wins.
func (c *Coordinator) Commit(ctx context.Context, group string, cs []Commit) []error {
	return c.storeAs(ctx, group, committer{generation: NoGeneration}, cs)
}

// NoGeneration is the generation sent by a non-member.
const NoGeneration int32 = -1

// CommitAs is Commit for a group member. A commit for an ended history fails with
// IllegalGeneration, so the member rejoins and resets its position. FencedLeaderEpoch is not used
// because the Java client treats it as fatal here.
//
// The commit's leader epoch identifies the history. Without one, the history at assignment time
// is assumed. Such a member cannot detect a purge, so the commit ends its generation. Epoch 0 can
// also mean that there is none; see epochOf.
//
// Offset -2 stores the log start, and any other negative one deletes the committed offset; see clearOffsets.
func (c *Coordinator) CommitAs(ctx context.Context, group string, who classic.Identity, generation int32, cs []Commit) []error {
	return c.storeAs(ctx, group, committer{who: who, generation: generation, mayClear: true}, cs)
}

// committer is the origin of a request's commits.
type committer struct {
	who        classic.Identity
	generation int32
	stage      Stage // nil outside a transaction
	mayClear   bool  // negative offsets are accepted

	imports        bool // see ImportOffsets
	despiteMembers bool
}

// storeAs implements Commit, CommitAs and StageAs.
func (c *Coordinator) storeAs(ctx context.Context, group string, by committer, cs []Commit) []error {
	errs, ended := c.commitAs(ctx, group, by, cs)
	if len(ended) == 0 {
		return errs
	}
	_ = c.query(ctx, group, func(m machine, _ time.Time) error { // on failure, the member's next commit repeats this
		switch g := m.(type) {
		case *classic.Group:
			g.Outdated(by.who, by.generation)
		case *modern.Group:
			for i, h := range ended {
				g.Ended(modern.Identity(by.who), tiers.PartitionID{Topic: h.Topic, Index: cs[i].Index}, h.Gen)
			}
		}
		return nil
	})
	return errs
}

// commitAs implements CommitAs, except for notifying the group. It returns the ended histories that
// the member was reading, by index into cs.
func (c *Coordinator) commitAs(
	ctx context.Context, group string, by committer, cs []Commit,
) (errs []error, ended map[int]classic.History) {
	who, generation, stage := by.who, by.generation, by.stage
	errs = make([]error, len(cs))
	read := map[int]classic.History{} // by index into cs
	again := tiers.Other
	t, done, err := c.permit(ctx, group, func(m machine, now time.Time) error {
		if by.despiteMembers || stage != nil && generation == NoGeneration && who == (classic.Identity{}) {
			return nil
		}
		if g, ok := m.(*modern.Group); ok {
			again = tiers.UnknownMember
			c.readBy(g, who, generation, cs, read, errs)
			return nil
		}
		g, _ := classicOf(m)
		if generation != NoGeneration {
			again = tiers.IllegalGeneration
		}
		for i, m := range cs {
			if h, ok := g.Reads(tiers.TopicPartition{Topic: m.Topic, Partition: m.Index}); ok {
				read[i] = h
			}
		}
		err := g.Commit(now, who, generation)
		if stage != nil && tiers.KindOf(err) == tiers.RebalanceInProgress {
			return nil
		}
		return err
	})
	if err != nil {
		return fill(errs, err), nil
	}
	defer done()
	last := map[tiers.PartitionID]int{} // index into rows
	var rows []pending
	deadline := time.Now().Add(trash.OriginalsWait)
	for i, commit := range cs {
		placeholder := by.mayClear && commit.Offset < 0
		rewinds := placeholder && commit.Offset == earliestOffset
		clears := placeholder && !rewinds
		if placeholder { // it has no position, so only its partition and metadata are checked
			commit.Offset, commit.Epoch = 0, tiers.NoEpoch
		}
		continues, err := c.continues(ctx, deadline, commit, read[i])
		if err != nil {
			errs[i] = cmp.Or(errs[i], err)
			continue
		}
		if continues { // it counts as a commit in the restored history
			commit.Epoch = tiers.NoEpoch
			delete(read, i)
		}
		_, assigned := read[i]
		row, err := c.resolve(group, commit, assigned)
		if err == nil && !by.imports {
			err = c.checkOpen(commit.Topic)
		}
		if err == nil && errs[i] == nil && rewinds {
			// The row has its history already, so the database rejects it if a purge intervenes.
			row.Offset, err = c.logStart(ctx, deadline, commit)
		}
		if row.Epoch != tiers.NoEpoch { // the assignment's history only stands in for a missing epoch
			delete(read, i)
		}
		if err != nil {
			errs[i] = err
		}
		if errs[i] != nil {
			continue
		}
		if h, ok := read[i]; ok && h.Topic != row.Partition.Topic { // the database may still have that topic's row
			errs[i] = tiers.E(again, "commit offset", "group "+group,
				"the commit was rejected, and the consumer must join again: topic %s was recreated", commit.Topic)
			continue
		} else if ok && !placeholder {
			row.Gen = h.Gen
		}
		at, ok := last[row.Partition]
		if !ok {
			at = len(rows)
			last[row.Partition] = at
			rows = append(rows, pending{again: again})
		}
		rows[at].row, rows[at].clears = row, clears
		rows[at].commits = append(rows[at].commits, i)
	}
	rows = c.clearOffsets(ctx, t, group, rows, errs)
	c.put(ctx, t, rows, errs, stage)
	maps.DeleteFunc(read, func(i int, _ classic.History) bool { return errs[i] == nil || tiers.KindOf(errs[i]) != again })
	return errs, read
}

// pending is a row to be stored, with the indexes of the commits that it covers.
type pending struct {
	row     control.OffsetCommit
	commits []int
	clears  bool       // the partition's committed offset is deleted instead
	again   tiers.Kind // error for a member whose history ended; Other for a non-member
}

func (p pending) reject(errs []error, err error) {
	for _, i := range p.commits {
		errs[i] = err
	}
}

// put stores the rows. The control database commits atomically and may know of a newer deletion or
// purge. The affected rows then fail and the rest are retried, so each round is smaller.
func (c *Coordinator) put(ctx context.Context, t *term, rows []pending, errs []error, store Stage) {
	if store == nil {
		store = c.commitOffsets
	}
	for len(rows) > 0 {
		batch := make([]control.OffsetCommit, len(rows))
		for i, p := range rows {
			batch[i] = p.row
		}
		err := c.checkResult(t, store(ctx, t.session, batch))
		if err == nil {
			return
		}
		rest := rows
		if k := tiers.KindOf(err); k == tiers.UnknownTopicOrPartition || k == tiers.StaleFence || k == tiers.FencedLeaderEpoch {
			rest = c.sift(ctx, rows, errs)
		}
		if len(rest) == len(rows) { // no single row caused the failure
			for _, p := range rows {
				p.reject(errs, err)
			}
			return
		}
		rows = rest
	}
}

// sift fails the rows that the control database rejects individually, and returns the others.
func (c *Coordinator) sift(ctx context.Context, rows []pending, errs []error) []pending {
	topics, err := c.o.Store.Topics(ctx)
	if err != nil {
		return rows
	}
	byID := make(map[tiers.TopicID]control.Topic, len(topics))
	for _, t := range topics {
		byID[t.ID] = t
	}
	var rest []pending
	for _, p := range rows {
		var now control.Partition
		id := p.row.Partition
		t, ok := byID[id.Topic]
		if ok = ok && int(id.Index) < len(t.Partitions); ok {
			now = t.Partitions[id.Index]
		}
		if err := control.CheckCommitOf("commit offset", p.row, now, ok); err != nil {
			err = explainEpochZero(err, p.row, t.Name)
			if p.again != tiers.Other {
				err = tiers.E(p.again, "commit offset", "group "+p.row.Group, "the commit was rejected, and the consumer must join again: %w", err)
			}
			p.reject(errs, err)
			continue
		}
		rest = append(rest, p)
	}
	return rest
}

// fill sets every nil result to err.
func fill(errs []error, err error) []error {
	for i := range errs {
		if errs[i] == nil {
			errs[i] = err
		}
	}
	return errs
}

// resolve validates a commit and returns its row. assigned is as for epochOf.
func (c *Coordinator) resolve(group string, m Commit, assigned bool) (control.OffsetCommit, error) {
	const op = "commit offset"
	place := tiers.TopicPartition{Topic: m.Topic, Partition: m.Index}
	t, ok := c.o.Node.Topic(m.Topic)
	switch {
	case !ok || m.Index < 0 || int(m.Index) >= len(t.Partitions):
		return control.OffsetCommit{}, tiers.E(tiers.UnknownTopicOrPartition, op, place.String(), "there is no such partition")
	case len(m.Metadata) > MaxMetadata:
		return control.OffsetCommit{}, tiers.E(tiers.OffsetMetadataTooLarge, op, place.String(),
			"the offset metadata has %d bytes; at most %d are allowed", len(m.Metadata), MaxMetadata)
	}
	row := control.OffsetCommit{
		Group:     group,
		Partition: tiers.PartitionID{Topic: t.ID, Index: m.Index},
		Gen:       t.Partitions[m.Index].Gen,
		Offset:    m.Offset,
		Epoch:     epochOf(m.Epoch, t.Partitions[m.Index], assigned),
		Metadata:  m.Metadata,
		At:        c.o.Node.Now(),
	}
	return row, control.CheckCommit(op, row)
}

// Fetch returns the group's committed offsets, by topic name and partition. A
// partition without one is absent.
func (c *Coordinator) Fetch(ctx context.Context, group string) (map[tiers.TopicPartition]control.OffsetCommit, error) {
	if err := c.o.Node.Fenced(); err != nil {
		return nil, err
	}
	if err := c.holds(group); err != nil {
		return nil, err
	}
	rows, err := c.o.Store.Offsets(ctx, group)
	if err != nil {
		return nil, err
	}
	out := make(map[tiers.TopicPartition]control.OffsetCommit, len(rows))
	for _, row := range rows {
		if t, ok := c.o.Node.TopicByID(row.Partition.Topic); ok {
			out[tiers.TopicPartition{Topic: t.Name, Partition: row.Partition.Index}] = row
		}
	}
	return out, nil
}

// DeleteOffsets deletes offsets of a group. It returns one result per partition, or an error for
// the whole request. Subscribed topics fail with GroupSubscribed.
func (c *Coordinator) DeleteOffsets(ctx context.Context, group string, ps []tiers.TopicPartition) ([]error, error) {
	return c.deleteOffsets(ctx, group, ps, false)
}

// CheckDeleteOffsets returns the errors with which DeleteOffsets would refuse, and changes nothing.
func (c *Coordinator) CheckDeleteOffsets(
	ctx context.Context, group string, ps []tiers.TopicPartition,
) ([]error, error) {
	return c.deleteOffsets(ctx, group, ps, true)
}

func (c *Coordinator) deleteOffsets(
	ctx context.Context, group string, ps []tiers.TopicPartition, dryRun bool,
) ([]error, error) {
	const op = "delete offsets"
	errs := make([]error, len(ps))
	if err := named(group); err != nil {
		return nil, err
	}
	term, done, err := c.permit(ctx, group, func(g machine, _ time.Time) error {
		if d := summaryOf(g); d.State != empty && d.ProtocolType != classic.ConsumerProtocol {
			return tiers.E(tiers.GroupNotEmpty, op, "group "+group, "the group has active members whose subscriptions cannot be determined: stop those consumers first")
		}
		may := once(g.MayForget)
		for i, p := range ps {
			if !may(p.Topic) {
				errs[i] = tiers.E(tiers.GroupSubscribed, op, p.String(), "members of group %s read the topic: stop them first", group)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	defer done()
	if err := c.exists(ctx, op, group); err != nil {
		return nil, err
	}
	var ids []tiers.PartitionID
	for i, p := range ps {
		t, ok := c.o.Node.Topic(p.Topic)
		switch {
		case errs[i] != nil:
		case !ok || p.Partition < 0 || int(p.Partition) >= len(t.Partitions):
			errs[i] = tiers.E(tiers.UnknownTopicOrPartition, op, p.String(), "there is no such partition")
		default:
			ids = append(ids, tiers.PartitionID{Topic: t.ID, Index: p.Partition})
		}
	}
	if dryRun || len(ids) == 0 { // an empty list would delete all offsets
		return errs, nil
	}
	defer c.offsetsChanged(group)
	return errs, c.checkResult(term, c.o.Store.DeleteOffsets(ctx, term.session, group, ids))
}
