package control

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/tiers"
)

// Sort puts every list in the order documented on State.
func (st *State) Sort() {
	slices.SortFunc(st.Topics, func(a, b Topic) int { return slices.Compare(a.ID[:], b.ID[:]) })
	slices.SortFunc(st.Segments, CompareSegments)
	slices.SortFunc(st.Offsets, CompareOffsets)
	slices.SortFunc(st.Groups, func(a, b Group) int { return strings.Compare(a.ID, b.ID) })
	slices.SortFunc(st.Users, func(a, b User) int { return strings.Compare(a.Name, b.Name) })
	slices.SortFunc(st.Documents, compareDocuments)
}

// CompareOffsets orders by group, partition and gen.
func CompareOffsets(a, b OffsetCommit) int {
	return cmp.Or(strings.Compare(a.Group, b.Group), ComparePartitions(a.Partition, b.Partition), cmp.Compare(a.Gen, b.Gen))
}

// Clone returns a deep copy of st.
func (st State) Clone() State {
	out := st
	out.Topics, out.Segments, out.Offsets, out.Groups, out.Users = nil, nil, slices.Clone(st.Offsets), nil, nil
	out.Secret = bytes.Clone(st.Secret)
	for _, t := range st.Topics {
		out.Topics = append(out.Topics, t.Clone())
	}
	for _, s := range st.Segments {
		out.Segments = append(out.Segments, CloneSegment(s))
	}
	for _, g := range st.Groups {
		out.Groups = append(out.Groups, g.Clone())
	}
	for _, u := range st.Users {
		out.Users = append(out.Users, u.Clone())
	}
	out.Documents = nil
	for _, d := range st.Documents {
		out.Documents = append(out.Documents, d.Clone())
	}
	return out
}

// Clone returns a deep copy of g.
func (g Group) Clone() Group {
	g.Members = bytes.Clone(g.Members)
	return g
}

// Valid returns an InvalidRequest error if st violates a Store's invariants. Row order does not
// matter. Segments of deleted topics and purged histories must be in DeleteStarted.
func (st State) Valid() error {
	if err := st.valid(); err != nil {
		return tiers.E(tiers.InvalidRequest, "check state", "", "%w", err)
	}
	return nil
}

func (st State) valid() error {
	if _, err := tiers.ParseTopicID(st.Cluster); err != nil || len(st.Cluster) != 22 {
		return fmt.Errorf("cluster id %q is invalid: expected 22 base64 characters", st.Cluster)
	}
	switch {
	case st.Rev < 0:
		return fmt.Errorf("the metadata revision %d is negative", st.Rev)
	case st.NextProducer < 0:
		return fmt.Errorf("the next producer id %d is negative", st.NextProducer)
	case st.NextEpoch < 0:
		return fmt.Errorf("the next leader epoch %d is negative", st.NextEpoch)
	case st.Snapshots < 0:
		return fmt.Errorf("the number of snapshots %d is negative", st.Snapshots)
	}
	topics := make(map[tiers.TopicID][]Partition, len(st.Topics))
	names := make(map[string]string, len(st.Topics))
	for _, t := range st.Topics {
		if err := t.valid(st.Rev); err != nil {
			return err
		}
		if _, twice := topics[t.ID]; twice {
			return fmt.Errorf("duplicate topic id %s", t.ID)
		}
		if other, twice := names[ClashKey(t.Name)]; twice {
			return fmt.Errorf("topic names %q and %q collide: they must differ in more than . and _", other, t.Name)
		}
		topics[t.ID], names[ClashKey(t.Name)] = t.Partitions, t.Name
	}
	if err := st.validSegments(topics); err != nil {
		return err
	}
	if err := st.validGroups(); err != nil {
		return err
	}
	if err := cmp.Or(st.validUsers(), st.validDocuments()); err != nil {
		return err
	}
	return st.validOffsets(topics)
}

func (st State) validGroups() error {
	ids := make(map[string]bool, len(st.Groups))
	for _, g := range st.Groups {
		if err := CheckGroup("check state", g); err != nil {
			return err
		}
		if ids[g.ID] {
			return fmt.Errorf("duplicate group %q", g.ID)
		}
		ids[g.ID] = true
	}
	return nil
}

func (t Topic) valid(rev Rev) error {
	n := len(t.Partitions)
	if n > MaxPartitions {
		return fmt.Errorf("topic %q has %d partitions; at most %d are allowed", t.Name, n, MaxPartitions)
	}
	if err := (NewTopic{ID: t.ID, Name: t.Name, Partitions: int32(n), Configs: t.Configs}).Check(); err != nil {
		return err
	}
	switch {
	case ReservedTopicID(t.ID):
		return fmt.Errorf("topic %q has the reserved id %s", t.Name, t.ID)
	case t.Rev < 1 || t.Rev > rev:
		return fmt.Errorf("topic %q has metadata revision %d; it must be between 1 and the latest revision, %d", t.Name, t.Rev, rev)
	}
	for i, p := range t.Partitions {
		if err := cmp.Or(p.validReplicas(), p.Seal.Valid(p.Epoch), p.validNumbers(i)); err != nil {
			return fmt.Errorf("topic %q has invalid metadata for partition %d: %w", t.Name, i, err)
		}
	}
	return nil
}

// validNumbers checks the numeric fields of the partition at position i of its topic.
func (p Partition) validNumbers(i int) error {
	switch {
	case int(p.Index) != i:
		return fmt.Errorf("the topic's partition list has partition %d at the wrong position", p.Index)
	case p.Gen < 1:
		return fmt.Errorf("the partition's history generation (purge counter) %d must be at least 1", p.Gen)
	case p.Epoch < 0 || p.Epoch == math.MaxInt32:
		return fmt.Errorf("leader epoch %d must be between 0 and %d", p.Epoch, math.MaxInt32-1)
	case p.FirstEpoch < 0 || p.FirstEpoch > p.Epoch:
		return fmt.Errorf("the first leader epoch %d must be between 0 and the current leader epoch, %d", p.FirstEpoch, p.Epoch)
	case p.LogStart < 0:
		return fmt.Errorf("log start offset %d is negative", p.LogStart)
	case p.Leader < 0:
		return fmt.Errorf("the leader's node id %d is negative", p.Leader)
	}
	return nil
}

func (p Partition) validReplicas() error {
	if len(p.Replicas) == 0 && len(p.InSync) == 0 {
		return nil
	}
	if len(p.Replicas) > maxReplicas {
		return fmt.Errorf("there are %d replicas; at most %d are allowed", len(p.Replicas), maxReplicas)
	}
	for i, n := range p.Replicas {
		switch {
		case n < 0:
			return fmt.Errorf("the replicas %v include a negative node id", p.Replicas)
		case slices.Contains(p.Replicas[:i], n):
			return fmt.Errorf("the replicas %v list node %d twice", p.Replicas, n)
		}
	}
	for i, n := range p.InSync {
		switch {
		case !slices.Contains(p.Replicas, n):
			return fmt.Errorf("node %d is in the ISR %v but is not one of the replicas %v", n, p.InSync, p.Replicas)
		case slices.Contains(p.InSync[:i], n):
			return fmt.Errorf("the ISR %v lists node %d twice", p.InSync, n)
		}
	}
	if !slices.Contains(p.InSync, p.Leader) {
		return fmt.Errorf("leader %d is not in the ISR %v", p.Leader, p.InSync)
	}
	return nil
}

func (st State) validSegments(topics map[tiers.TopicID][]Partition) error {
	ids := make(map[tiers.SegmentID]bool, len(st.Segments))
	for _, s := range st.Segments {
		if err := validSegment(topics, s); err != nil {
			return err
		}
		if ids[s.ID] {
			return fmt.Errorf("duplicate segment id %s", s.ID)
		}
		ids[s.ID] = true
	}
	return nil
}

func (st State) partitionsByTopic() map[tiers.TopicID][]Partition {
	topics := make(map[tiers.TopicID][]Partition, len(st.Topics))
	for _, t := range st.Topics {
		topics[t.ID] = t.Partitions
	}
	return topics
}

func validSegment(topics map[tiers.TopicID][]Partition, s tiers.RemoteSegment) error {
	if s.ID == (tiers.SegmentID{}) {
		return fmt.Errorf("a segment of partition %s has no id", s.Partition)
	}
	if s.State < tiers.CopyStarted || s.State > tiers.DeleteStarted {
		return fmt.Errorf("segment %s has state %s, which is not a valid state for a stored segment", s.ID, s.State)
	}
	if err := s.Valid(); err != nil {
		return err
	}
	switch {
	case s.Size < 0:
		return fmt.Errorf("segment %s has the negative size %d", s.ID, s.Size)
	case s.MetaSize < 0:
		return fmt.Errorf("segment %s has a metadata object of the negative size %d", s.ID, s.MetaSize)
	case len(s.Epochs) > MaxLineage:
		return fmt.Errorf("segment %s has %d leader epochs; at most %d are allowed", s.ID, len(s.Epochs), MaxLineage)
	case s.Gen < 1:
		return fmt.Errorf("segment %s has history generation (purge counter) %d; it must be at least 1", s.ID, s.Gen)
	case s.Partition.Index < 0:
		return fmt.Errorf("segment %s has the negative partition index %d", s.ID, s.Partition.Index)
	}
	parts, ok := topics[s.Partition.Topic]
	switch {
	case !ok && s.State != tiers.DeleteStarted:
		return fmt.Errorf("segment %s is in state %s but belongs to topic %s, which no longer exists", s.ID, s.State, s.Partition.Topic)
	case ok && (int(s.Partition.Index) >= len(parts) || s.Gen > parts[s.Partition.Index].Gen):
		return fmt.Errorf("segment %s belongs to partition %s in history generation (purge counter) %d, which does not exist", s.ID, s.Partition, s.Gen)
	case ok && s.State != tiers.DeleteStarted && s.Gen < parts[s.Partition.Index].Gen:
		return fmt.Errorf("segment %s is in state %s but belongs to partition %s, history generation %d, which was purged", s.ID, s.State, s.Partition, s.Gen)
	}
	return nil
}

func (st State) validOffsets(topics map[tiers.TopicID][]Partition) error {
	type key struct {
		group string
		p     tiers.PartitionID
		gen   tiers.HistoryGen
	}
	seen := make(map[key]bool, len(st.Offsets))
	for _, c := range st.Offsets {
		if err := CheckCommit("check state", c); err != nil {
			return err
		}
		parts := topics[c.Partition.Topic]
		i := int(c.Partition.Index)
		if i < 0 || i >= len(parts) || c.Gen < 1 || c.Gen > parts[i].Gen {
			return fmt.Errorf("group %q has a committed offset for partition %s in history generation (purge counter) %d, which does not exist", c.Group, c.Partition, c.Gen)
		}
		k := key{c.Group, c.Partition, c.Gen}
		if seen[k] {
			return fmt.Errorf("group %q has two committed offsets for partition %s, history generation %d", c.Group, c.Partition, c.Gen)
		}
		seen[k] = true
	}
	return nil
}

// Histories holds the current history of each partition.
type Histories map[tiers.PartitionID]tiers.HistoryGen

// Doomed reports whether a segment belongs to a deleted topic or a purged history.
func (h Histories) Doomed(s tiers.RemoteSegment) bool { return h[s.Partition] != s.Gen }

// Histories returns the current history of every partition.
func (st State) Histories() Histories {
	out := Histories{}
	for _, t := range st.Topics {
		for _, p := range t.Partitions {
			out[tiers.PartitionID{Topic: t.ID, Index: p.Index}] = p.Gen
		}
	}
	return out
}

// Normal returns st as Dump would return it after Load: sorted, with times and empty values
// normalized.
func (st State) Normal() State {
	out := st.Clone()
	for i := range out.Topics {
		out.Topics[i].CreatedAt = Instant(out.Topics[i].CreatedAt)
	}
	for i := range out.Segments {
		out.Segments[i].CreatedAt = Instant(out.Segments[i].CreatedAt)
	}
	for i := range out.Offsets {
		out.Offsets[i].At = Instant(out.Offsets[i].At)
	}
	for i := range out.Groups {
		out.Groups[i].Since = Instant(out.Groups[i].Since)
	}
	for i := range out.Users {
		out.Users[i].CreatedAt, out.Users[i].ChangedAt = Instant(out.Users[i].CreatedAt), Instant(out.Users[i].ChangedAt)
	}
	if len(out.Offsets) == 0 {
		out.Offsets = nil
	}
	out.Sort()
	return out
}
