package control

import (
	"crypto/rand"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// Row size limits. They are generous and only keep a bad request or a corrupt row from exhausting
// memory.
const (
	MaxTopicName      = 249     // bytes; Kafka's limit
	MaxPartitions     = 100_000 // per topic
	MaxConfigs        = 1_000   // settings of one topic
	MaxConfigBytes    = 1 << 20 // all keys and values of one topic
	MaxGroupID        = 32_767  // bytes; the limit of a non-compact Kafka string
	MaxOffsetMetadata = 64 << 10
	MaxLineage        = 65_536    // epochs of one segment
	MaxProducerBlock  = 1_000_000 // producer ids of one reservation
	MaxGroupMembers   = 256 << 20 // bytes of a group's encoded membership
)

// ClashKey is equal for topic names that collide in metric names, such as a.b and a_b.
func ClashKey(name string) string { return strings.ReplaceAll(name, ".", "_") }

// ReservedTopicID reports whether Kafka reserves id: 0 means no topic, and 1 is the metadata log.
func ReservedTopicID(id tiers.TopicID) bool {
	last := len(id) - 1
	return id[last] <= 1 && tiers.TopicID(append(slices.Clone(id[:last]), 0)).IsZero()
}

// RandomID generates a version 4 UUID from r, or from the operating system if r is nil. An id never
// starts with a dash in Kafka's text form, which command lines would parse as a flag.
func RandomID(r io.Reader) (tiers.TopicID, error) {
	if r == nil {
		r = rand.Reader
	}
	for range 100 {
		var id tiers.TopicID
		if _, err := io.ReadFull(r, id[:]); err != nil {
			return tiers.TopicID{}, tiers.E(tiers.Other, "generate id", "", "read random bytes: %w", err)
		}
		id[6] = id[6]&0x0f | 0x40
		id[8] = id[8]&0x3f | 0x80
		if id.String()[0] != '-' {
			return id, nil
		}
	}
	return tiers.TopicID{}, tiers.E(tiers.Other, "generate id", "", "the random source keeps returning unusable ids")
}

// Instant returns t as it is stored in rows: in UTC, truncated to milliseconds.
func Instant(t time.Time) time.Time { return time.UnixMilli(t.UnixMilli()).UTC() }

// Clone returns a deep copy of t.
func (t Topic) Clone() Topic {
	t.Configs = maps.Clone(t.Configs)
	if t.Configs == nil {
		t.Configs = map[string]string{}
	}
	t.Partitions = slices.Clone(t.Partitions)
	return t
}

// Clone returns a deep copy of c.
func (c Change) Clone() Change {
	if c.Raised != nil {
		c.Raised = new(*c.Raised)
		return c
	}
	c.Topic = c.Topic.Clone()
	return c
}

// Check validates t.
func (t NewTopic) Check() error {
	const op = "create topic"
	switch {
	case t.Name == "" || len(t.Name) > MaxTopicName:
		return tiers.E(tiers.InvalidTopic, op, t.Name, "the name must have 1 to %d characters, got %d", MaxTopicName, len(t.Name))
	case !t.ID.IsZero() && ReservedTopicID(t.ID):
		return tiers.E(tiers.InvalidRequest, op, t.Name, "topic id %s is reserved: omit it to generate one", t.ID)
	case t.Partitions < 1 || t.Partitions > MaxPartitions:
		return tiers.E(tiers.InvalidPartitions, op, t.Name, "invalid partition count %d: choose 1 to %d", t.Partitions, MaxPartitions)
	}
	return CheckConfigs(op, t.Name, t.Configs)
}

// CheckConfigs checks a topic's settings against the size limits. It does not interpret them.
func CheckConfigs(op, place string, configs map[string]string) error {
	if len(configs) > MaxConfigs {
		return tiers.E(tiers.InvalidConfig, op, place, "the topic has %d settings; at most %d are allowed", len(configs), MaxConfigs)
	}
	size := 0
	for k, v := range configs {
		if k == "" {
			return tiers.E(tiers.InvalidConfig, op, place, "a setting has no name")
		}
		size += len(k) + len(v)
	}
	if size > MaxConfigBytes {
		return tiers.E(tiers.InvalidConfig, op, place, "the topic's settings total %d bytes; at most %d are allowed", size, MaxConfigBytes)
	}
	return nil
}

// CheckCount checks that a topic's partition count may grow to n.
func CheckCount(place string, has int, n int32) error {
	if int(n) <= has || n > MaxPartitions {
		return tiers.E(tiers.InvalidPartitions, "add partitions", place, "the requested partition count %d must be above the current %d and at most %d", n, has, MaxPartitions)
	}
	return nil
}

// CheckFence compares a fencing token with its partition's row and the leader's node epoch, which
// is 0 if the leader never registered. ok indicates whether the row exists.
func CheckFence(op string, f partition.Fence, row Partition, ok bool, leaderEpoch int64) error {
	place := f.Partition.String()
	switch {
	case !ok:
		return tiers.E(tiers.StaleFence, op, place, "the partition no longer exists")
	case f.Gen != row.Gen:
		return tiers.E(tiers.StaleFence, op, place, "the partition was purged: history generation %d was replaced by %d", f.Gen, row.Gen)
	case f.Epoch != row.Epoch:
		return tiers.E(tiers.StaleFence, op, place, "the request is from leader epoch %d, but the partition is in leader epoch %d", f.Epoch, row.Epoch)
	case f.NodeEpoch == 0:
		return tiers.E(tiers.StaleFence, op, place, "the request has no node epoch: a node must register with the control database before it writes")
	case f.NodeEpoch != leaderEpoch:
		return tiers.E(tiers.StaleFence, op, place, "the leader, node %d, restarted after it sent the request: node epoch %d was replaced by %d", row.Leader, f.NodeEpoch, leaderEpoch)
	}
	return nil
}

// CheckSession compares a session with the node's current epoch, 0 if it never
// registered.
func CheckSession(op string, s Session, epoch int64) error {
	if s.Epoch == 0 || s.Epoch != epoch {
		return tiers.E(tiers.StaleFence, op, "", "session %d of node %d was replaced by %d: the node restarted, or another node uses the same id", s.Epoch, s.Node, epoch)
	}
	return nil
}

// CheckProducerBlock returns nil if n producer IDs can be reserved, starting at next.
func CheckProducerBlock(next, n int64) error {
	const op = "reserve producer ids"
	if n < 1 || n > MaxProducerBlock {
		return tiers.E(tiers.InvalidRequest, op, "", "cannot reserve %d producer ids at once: choose 1 to %d", n, MaxProducerBlock)
	}
	if next+n < next {
		return tiers.E(tiers.Other, op, "", "producer ids are exhausted")
	}
	return nil
}

// CheckCommit returns nil if c is within the limits.
func CheckCommit(op string, c OffsetCommit) error {
	switch {
	case len(c.Group) > MaxGroupID: // an empty group ID is valid, as in Kafka
		return tiers.E(tiers.InvalidRequest, op, c.Partition.String(), "the group id must be at most %d bytes, got %d", MaxGroupID, len(c.Group))
	case c.Offset < 0:
		return tiers.E(tiers.InvalidRequest, op, c.Partition.String(), "group %q: offset %d is negative", c.Group, c.Offset)
	case c.Epoch < tiers.NoEpoch:
		return tiers.E(tiers.InvalidRequest, op, c.Partition.String(), "group %q: invalid leader epoch %d", c.Group, c.Epoch)
	case len(c.Metadata) > MaxOffsetMetadata:
		return tiers.E(tiers.InvalidRequest, op, c.Partition.String(), "group %q: the offset metadata has %d bytes; at most %d are allowed", c.Group, len(c.Metadata), MaxOffsetMetadata)
	}
	return nil
}

// CheckCommitOf calls CheckCommit and also compares c with its partition's row. ok indicates
// whether the row exists.
func CheckCommitOf(op string, c OffsetCommit, row Partition, ok bool) error {
	if err := CheckCommit(op, c); err != nil {
		return err
	}
	switch {
	case !ok:
		return tiers.E(tiers.UnknownTopicOrPartition, op, c.Partition.String(), "there is no such partition")
	case c.Gen != row.Gen:
		return tiers.E(tiers.StaleFence, op, c.Partition.String(), "the partition was purged: history generation %d was replaced by %d", c.Gen, row.Gen)
	case c.Epoch != tiers.NoEpoch && c.Epoch < row.FirstEpoch:
		return tiers.E(tiers.FencedLeaderEpoch, op, c.Partition.String(),
			"offset %d has leader epoch %d, but the partition was purged or its topic recreated in leader epoch %d; resume from the log start offset", c.Offset, c.Epoch, row.FirstEpoch)
	}
	return nil
}

// Moves reports whether c, which has passed CheckCommitOf, changes the stored offset. ok reports
// whether one is stored.
func (c OffsetCommit) Moves(stored tiers.Offset, ok bool) bool {
	switch {
	case !c.Raise:
		return true
	case !ok:
		return c.Since == tiers.NoOffset
	}
	return stored < c.Offset && stored >= c.Since
}

// CheckGroup returns nil if g is within the limits.
func CheckGroup(op string, g Group) error {
	switch {
	case g.ID == "" || len(g.ID) > MaxGroupID:
		return tiers.E(tiers.InvalidRequest, op, "", "the group id must be 1 to %d bytes, got %d", MaxGroupID, len(g.ID))
	case g.Generation < 0:
		return tiers.E(tiers.InvalidRequest, op, "group "+g.ID, "the group generation %d is negative", g.Generation)
	case g.Size < 0:
		return tiers.E(tiers.InvalidRequest, op, "group "+g.ID, "the member count %d is negative", g.Size)
	case g.Size == 0 && len(g.Members) > 0:
		return tiers.E(tiers.InvalidRequest, op, "group "+g.ID, "the member count is 0, but the member metadata is not empty")
	case g.Size > 0 && len(g.Members) == 0:
		return tiers.E(tiers.InvalidRequest, op, "group "+g.ID, "the member count is %d, but the member metadata is empty", g.Size)
	case len(g.ProtocolType) > MaxGroupID:
		return tiers.E(tiers.InvalidRequest, op, "group "+g.ID, "the protocol type must be at most %d bytes, got %d", MaxGroupID, len(g.ProtocolType))
	case len(g.Members) > MaxGroupMembers:
		return tiers.E(tiers.InvalidRequest, op, "group "+g.ID, "member metadata of %d bytes exceeds the limit of %d", len(g.Members), MaxGroupMembers)
	}
	return nil
}

// Purge advances partitions of t to the given history generations, and returns the indexes of those
// that changed.
func (t *Topic) Purge(to map[int32]tiers.HistoryGen) ([]int32, error) {
	const op = "purge"
	var changed []int32
	for _, i := range slices.Sorted(maps.Keys(to)) {
		if i < 0 || int(i) >= len(t.Partitions) {
			return nil, tiers.E(tiers.UnknownTopicOrPartition, op, t.Name, "partition %d does not exist; the topic's partition count is %d", i, len(t.Partitions))
		}
		p := &t.Partitions[i]
		switch {
		case to[i] <= p.Gen:
			continue
		case to[i] > p.Gen+1:
			return nil, tiers.E(tiers.InvalidRequest, op, t.Name, "partition %d is at history generation %d, so a purge must raise it to %d, not %d", i, p.Gen, p.Gen+1, to[i])
		}
		var err error
		if p.Seal, err = p.Seal.AfterPurge(p.Epoch + 1); err != nil {
			return nil, tiers.E(tiers.Other, op, t.Name, "partition %d: %w", i, err)
		}
		p.Gen, p.Epoch, p.LogStart = p.Gen+1, p.Epoch+1, 0
		p.FirstEpoch = p.Epoch
		changed = append(changed, i)
	}
	return changed, nil
}

// NewPartitions returns rows for the partitions [from, to). The first replica of each is its
// leader; without replicas, node is the only one. They start at State.NextEpoch, so that clients of
// a deleted topic with the same name are fenced by their leader epoch.
func NewPartitions(node tiers.NodeID, epoch tiers.LeaderEpoch, from, to int32, replicas [][]tiers.NodeID) []Partition {
	out := make([]Partition, 0, max(to-from, 0))
	for i := from; i < to; i++ {
		p := Partition{Index: i, Gen: 1, Leader: node, Epoch: epoch, FirstEpoch: epoch}
		if replicas != nil {
			r := slices.Clone(replicas[i-from])
			p.Leader, p.Replicas, p.InSync = r[0], r, r
		}
		out = append(out, p)
	}
	return out
}

// EpochAfter returns State.NextEpoch after deleting t, given its current value next.
func (t Topic) EpochAfter(next tiers.LeaderEpoch) tiers.LeaderEpoch {
	for _, p := range t.Partitions {
		next = max(next, p.Epoch+1)
	}
	return next
}

// Producer ids and leader epochs skip ahead by these amounts when the last assigned values are
// unknown, because clients or records may still use them. Startup also derives producer ids from
// the clock in nanoseconds, so they must not overtake it.
const (
	ProducerGap = 1 << 20
	EpochGap    = 1000
)

// Unused returns a leader epoch and a producer id above any that a control database with state st
// can have assigned, for use by its replacement.
func (st State) Unused() (e tiers.LeaderEpoch, producer int64) {
	e = st.NextEpoch
	for _, t := range st.Topics {
		e = t.EpochAfter(e)
	}
	return e, st.NextProducer + ProducerGap
}

// maxReplicas is the most replicas of a partition that the SQL stores can read.
const maxReplicas = 1000

// CheckReplicas validates the replica assignment of n new partitions.
func CheckReplicas(place string, n int, replicas [][]tiers.NodeID, known func(tiers.NodeID) bool) error {
	const op = "place partitions"
	if replicas == nil {
		return nil
	}
	if len(replicas) != n {
		return tiers.E(tiers.InvalidReplicaAssignment, op, place, "the number of partitions in the replica assignment is %d, expected %d", len(replicas), n)
	}
	for i, nodes := range replicas {
		if len(nodes) > maxReplicas {
			return tiers.E(tiers.InvalidReplicaAssignment, op, place,
				"entry %d of the replica assignment has %d nodes; at most %d are allowed", i, len(nodes), maxReplicas)
		}
		for j, node := range nodes {
			if !known(node) || slices.Contains(nodes[:j], node) {
				return tiers.E(tiers.InvalidReplicaAssignment, op, place, "entry %d of the replica assignment has unknown or duplicate node %d", i, node)
			}
		}
		if len(nodes) == 0 {
			return tiers.E(tiers.InvalidReplicaAssignment, op, place, "entry %d of the replica assignment is empty", i)
		}
	}
	return nil
}

// Elect applies the election e, which starts a new leader epoch.
func (t *Topic) Elect(e Election) error {
	const op = "elect leader"
	if e.Partition.Index < 0 || int(e.Partition.Index) >= len(t.Partitions) {
		return tiers.E(tiers.UnknownTopicOrPartition, op, t.Name, "partition %d does not exist; the topic's partition count is %d", e.Partition.Index, len(t.Partitions))
	}
	p := &t.Partitions[e.Partition.Index]
	switch alone := len(p.Replicas) == 0; {
	case alone && e.Leader != p.Leader, !alone && !slices.Contains(p.Replicas, e.Leader):
		return tiers.E(tiers.InvalidReplicaAssignment, op, t.Name, "partition %d: node %d is not a replica", p.Index, e.Leader)
	case !alone && !slices.Contains(p.InSync, e.Leader) && p.Seal.Switching():
		return tiers.E(tiers.InvalidRequest, op, t.Name, "partition %d: node %d is not in sync, and unclean elections are not allowed until the switch to object-first storage is complete (phase 2)", p.Index, e.Leader)
	case !alone && !slices.Contains(p.InSync, e.Leader) && p.Seal.Sealed(): // every record is in the bucket
		p.InSync = append(slices.Clip(p.InSync), e.Leader)
	case !alone && !e.Unclean && !slices.Contains(p.InSync, e.Leader):
		return tiers.E(tiers.Conflict, op, t.Name, "partition %d: node %d is not in sync (ISR %v); electing it could lose committed records", p.Index, e.Leader, p.InSync)
	case !alone && !slices.Contains(p.InSync, e.Leader):
		p.InSync = []tiers.NodeID{e.Leader}
	}
	gone := func(n tiers.NodeID) bool { return n != e.Leader && slices.Contains(e.Without, n) }
	if slices.ContainsFunc(p.InSync, gone) {
		p.InSync = slices.DeleteFunc(slices.Clone(p.InSync), gone)
	}
	p.Leader, p.Placement.Eligible = e.Leader, nil
	p.Epoch++
	return nil
}

// SetInSync applies a leader's ISR update. life returns a node's current epoch.
func (t *Topic) SetInSync(f partition.Fence, in []partition.Member, life func(tiers.NodeID) int64) (changed bool, err error) {
	const op = "set in-sync replicas"
	p := &t.Partitions[f.Partition.Index]
	var out []tiers.NodeID
	for _, m := range in {
		switch {
		case !slices.Contains(p.Replicas, m.Node):
			return false, tiers.E(tiers.InvalidRequest, op, f.Partition.String(), "node %d is not one of the replicas %v", m.Node, p.Replicas)
		case slices.Contains(out, m.Node):
			return false, tiers.E(tiers.InvalidRequest, op, f.Partition.String(), "node %d is listed twice in the proposed in-sync replicas", m.Node)
		case m.Node != p.Leader && m.Epoch != life(m.Node):
			return false, tiers.E(tiers.Conflict, op, f.Partition.String(), "node %d restarted after its last fetch and must catch up again", m.Node)
		}
		out = append(out, m.Node)
	}
	if !slices.Contains(out, p.Leader) {
		return false, tiers.E(tiers.InvalidRequest, op, f.Partition.String(), "the leader, node %d, is missing from the proposed in-sync replicas %v", p.Leader, out)
	}
	if slices.Equal(out, p.InSync) {
		return false, nil
	}
	p.InSync = out
	return true, nil
}

// Shared reports whether any partition that node leads has other replicas.
func (t *Topic) Shared(node tiers.NodeID) bool {
	return slices.ContainsFunc(t.Partitions, func(p Partition) bool { return p.Leader == node && len(p.Replicas) > 1 })
}

// Clash returns the error for a topic name conflict: TopicExists for the same name or, as in
// Kafka, InvalidTopic for a colliding one.
func Clash(name, other string) error {
	if name == other {
		return tiers.E(tiers.TopicExists, "create topic", name, "choose another name")
	}
	return tiers.E(tiers.InvalidTopic, "create topic", name, "the name collides with topic %q, because . and _ are equivalent in metric names", other)
}

// NotDoomed returns the error for garbage-collecting a segment that is not pending deletion.
func NotDoomed(s tiers.RemoteSegment) error {
	return tiers.E(tiers.Conflict, "garbage-collect", "segment "+s.ID.Hex(), "the segment is still in use: topic %s was neither deleted nor purged since history generation %d", s.Partition.Topic, s.Gen)
}

// CheckRev compares a topic's revision with the one that the caller saw.
func CheckRev(op string, t Topic, ifRev Rev) error {
	if ifRev != 0 && ifRev != t.Rev {
		return tiers.E(tiers.Conflict, op, t.Name, "the topic was changed concurrently (its revision is %d, expected %d): read it again", t.Rev, ifRev)
	}
	return nil
}

// CheckRaise validates o as a log start offset.
func CheckRaise(op string, f partition.Fence, o tiers.Offset) error {
	if o < 0 {
		return tiers.E(tiers.InvalidRequest, op, f.Partition.String(), "offset %d is negative", o)
	}
	return nil
}

// CheckAfter returns nil if the change log still has all changes after a revision.
func CheckAfter(after, floor, rev Rev) error {
	const op = "read metadata changes"
	switch {
	case after < floor:
		return tiers.E(tiers.Conflict, op, "", "metadata changes up to revision %d were removed from the change log: reload the topics", floor)
	case after > rev:
		return tiers.E(tiers.Conflict, op, "", "this node has seen metadata revision %d, but the control database ends at revision %d, so the control database has been replaced by an older copy", after, rev)
	}
	return nil
}

// CheckTrim returns nil if changes up to a revision may be trimmed.
func CheckTrim(upTo, rev Rev) error {
	if upTo < 0 || upTo > rev {
		return tiers.E(tiers.InvalidRequest, "trim the metadata change log", "", "metadata revision %d is outside the valid range [0,%d]", upTo, rev)
	}
	return nil
}

// CheckLimit validates the row limit of a listing.
func CheckLimit(limit int) error {
	if limit < 1 {
		return tiers.E(tiers.InvalidRequest, "list segments pending deletion", "", "the row limit is %d; it must be at least 1", limit)
	}
	return nil
}
