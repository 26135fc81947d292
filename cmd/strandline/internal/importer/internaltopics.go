package importer

// The records of Kafka's own topics in a log directory.

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// groups replays __consumer_offsets.
func (d *LogDirs) groups(ctx context.Context) (out []group, _ error) {
	commits, decoder := map[string]map[tiers.TopicPartition]commit{}, batch.NewDecoder(0)
	for index, l := range d.logs[offsetsTopic] {
		err := l.read(ctx, l.start, l.end, func(b batch.Batch, committed bool) (invalid error) {
			if !committed {
				return nil
			}
			err := decoder.Records(b.Bytes, func(r batch.Record) bool {
				invalid = applyCommit(commits, d.imported, r)
				return invalid == nil
			})
			if err = cmp.Or(err, invalid); err != nil {
				file := d.locate(tiers.TopicPartition{Topic: offsetsTopic, Partition: int32(index)}, b.BaseOffset)
				return permanent("%s, offset %d: invalid offset commit: %w", file, b.BaseOffset, err)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(commits)) {
		if len(commits[name]) > 0 {
			out = append(out, group{name: name, offsets: commits[name]})
		}
	}
	return out, nil
}

func applyCommit(commits map[string]map[tiers.TopicPartition]commit, topics []string, r batch.Record) error {
	if len(r.Key) < 2 || binary.BigEndian.Uint16(r.Key) > 1 { // the other key types describe groups
		return nil
	}
	var key kmsg.OffsetCommitKey
	if err := key.ReadFrom(r.Key); err != nil || !slices.Contains(topics, key.Topic) {
		return err
	}
	var value kmsg.OffsetCommitValue
	if r.Value != nil {
		if err := value.ReadFrom(r.Value); err != nil {
			return err
		}
	}
	tp := tiers.TopicPartition{Topic: key.Topic, Partition: key.Partition}
	if r.Value == nil || value.Offset < 0 {
		delete(commits[key.Group], tp)
		return nil
	}
	if commits[key.Group] == nil {
		commits[key.Group] = map[tiers.TopicPartition]commit{}
	}
	commits[key.Group][tp] = commit{tiers.Offset(value.Offset), value.Metadata}
	return nil
}

// kraftTopic collects the metadata records of one topic ID. Their order does not matter, because IDs
// are never reused and partitions are never removed.
type kraftTopic struct {
	name       string
	partitions int32
	removed    bool
}

// partitionCounts reads the partition count of each topic from the KRaft metadata log in dir.
func partitionCounts(dir string) (map[string]int32, error) {
	if dir == "" {
		return nil, errors.New(metadataTopic + "-0 is not in the log directories")
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	topics, decoder := map[tiers.TopicID]kraftTopic{}, batch.NewDecoder(0)
	for _, e := range entries {
		s := segmentFile{path: filepath.Join(dir, e.Name())}
		if ext := filepath.Ext(s.path); ext != ".log" && ext != ".checkpoint" {
			continue
		}
		info, err := os.Stat(s.path)
		if err != nil {
			return nil, err
		}
		position, err := walk(s.path, info.Size(), func(h batch.Header) bool { return !h.Control() },
			func(b batch.Batch) error {
				if s.next = b.Next(); b.Bytes == nil {
					return nil
				}
				return decoder.Records(b.Bytes, func(r batch.Record) bool {
					applyMetadata(topics, r.Value)
					return true
				})
			})
		if err != nil {
			return nil, s.explain(err, position, s.next)
		}
	}
	counts := map[string]int32{}
	for _, t := range topics {
		if !t.removed && t.name != "" {
			counts[t.name] = t.partitions
		}
	}
	return counts, nil
}

// applyMetadata reads the leading fields of a metadata record, which are the same in all versions.
func applyMetadata(topics map[tiers.TopicID]kraftTopic, value []byte) {
	const topicRecord, partitionRecord, removeTopicRecord = 2, 3, 9
	if len(value) < 3 || value[0] != 1 { // the frame version, record type and record version are varints
		return
	}
	kind, body := value[1], value[3:]
	update := func(idAt int, f func(*kraftTopic)) {
		if len(body) >= idAt+len(tiers.TopicID{}) {
			id := tiers.TopicID(body[idAt:])
			t := topics[id]
			f(&t)
			topics[id] = t
		}
	}
	switch kind {
	case topicRecord:
		if length, n := binary.Uvarint(body); n > 0 && length > 0 && length <= 256 {
			end := n + int(length) - 1
			update(end, func(t *kraftTopic) { t.name = string(body[n:end]) })
		}
	case partitionRecord:
		update(4, func(t *kraftTopic) {
			t.partitions = max(t.partitions, int32(min(binary.BigEndian.Uint32(body), control.MaxPartitions))+1)
		})
	case removeTopicRecord:
		update(0, func(t *kraftTopic) { t.removed = true })
	}
}
