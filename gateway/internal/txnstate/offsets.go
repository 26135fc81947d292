package txnstate

import (
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// Offset is a group offset that is committed if its transaction commits.
type Offset struct {
	Group    []byte            `json:"group"` // clients may send any bytes, here and in Metadata
	Topic    tiers.TopicID     `json:"topic"`
	Index    int32             `json:"partition"`
	Gen      tiers.HistoryGen  `json:"gen"`
	Offset   tiers.Offset      `json:"offset"`
	Epoch    tiers.LeaderEpoch `json:"epoch"`
	Metadata []byte            `json:"metadata,omitempty"`
	AtMs     int64             `json:"at_ms"`
}

// Partition returns the partition that the offset belongs to.
func (o Offset) Partition() tiers.PartitionID {
	return tiers.PartitionID{Topic: o.Topic, Index: o.Index}
}

// Commit returns the offset as a row of the control database.
func (o Offset) Commit() control.OffsetCommit {
	return control.OffsetCommit{
		Group: string(o.Group), Partition: o.Partition(), Gen: o.Gen, Offset: o.Offset, Epoch: o.Epoch,
		Metadata: string(o.Metadata), At: time.UnixMilli(o.AtMs).UTC(),
	}
}

// Commits returns the offsets that the transaction has committed, by group.
func (r *Row) Commits() map[string][]control.OffsetCommit {
	out := map[string][]control.OffsetCommit{}
	for _, o := range r.Offsets {
		if r.State.Committed() {
			out[string(o.Group)] = append(out[string(o.Group)], o.Commit())
		}
	}
	return out
}

type offsetKey struct {
	group     string
	partition tiers.PartitionID
}

func (o Offset) key() offsetKey { return offsetKey{string(o.Group), o.Partition()} }

// commitTimes returns when the stored offsets of groups were committed, in Unix milliseconds.
func commitTimes(t Tables, groups []string) (map[offsetKey]int64, error) {
	slices.Sort(groups)
	times := map[offsetKey]int64{}
	for _, group := range slices.Compact(groups) {
		stored, err := t.Offsets(group)
		if err != nil {
			return nil, err
		}
		for _, c := range stored {
			times[offsetKey{group, c.Partition}] = c.At.UnixMilli()
		}
	}
	return times, nil
}

// Stage adds offsets to the ongoing transaction. Each is dated no earlier than the offset that it
// will replace, so a clock that moves backwards cannot make it look superseded.
func (r *Row) Stage(t Tables, commits []control.OffsetCommit) error {
	var groups []string
	var ids []tiers.PartitionID
	for _, c := range commits {
		groups, ids = append(groups, c.Group), append(ids, c.Partition)
	}
	times, err := commitTimes(t, groups)
	if err != nil {
		return err
	}
	rows, err := t.Partitions(ids)
	if err != nil {
		return err
	}
	staged, replaced := make([]Offset, len(commits)), map[offsetKey]bool{}
	for i, c := range commits {
		row, ok := rows[c.Partition]
		if err := control.CheckCommitOf("commit offsets", c, row, ok); err != nil {
			return err
		}
		key := offsetKey{c.Group, c.Partition}
		replaced[key], staged[i] = true, Offset{
			[]byte(c.Group), c.Partition.Topic, c.Partition.Index, c.Gen, c.Offset, c.Epoch, []byte(c.Metadata),
			max(c.At.UnixMilli(), times[key]),
		}
	}
	kept := slices.DeleteFunc(slices.Clone(r.Offsets), func(o Offset) bool { return replaced[o.key()] })
	if len(kept)+len(staged) > MaxOffsets {
		return r.reject(tiers.InvalidRequest, "a transaction can commit at most %d offsets", MaxOffsets)
	}
	r.Offsets = slices.Concat(kept, staged)
	return nil
}

// commits returns the offsets that a commit stores. It omits those whose partition was
// deleted or purged, and those that a later commit has superseded.
func (r *Row) commits(t Tables) (out []control.OffsetCommit, _ error) {
	var groups []string
	var ids []tiers.PartitionID
	for _, o := range r.Offsets {
		groups, ids = append(groups, string(o.Group)), append(ids, o.Partition())
	}
	times, err := commitTimes(t, groups)
	if err != nil {
		return nil, err
	}
	rows, err := t.Partitions(ids)
	for _, o := range r.Offsets {
		if row, ok := rows[o.Partition()]; ok && row.Gen == o.Gen && times[o.key()] <= o.AtMs {
			out = append(out, o.Commit())
		}
	}
	return out, err
}
