package importer

// The records of __consumer_offsets in a log directory.

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

const skipGroupsHint = "--skip-group '*' imports the topics without the groups' offsets"

// groups replays __consumer_offsets.
func (d *LogDirs) groups(ctx context.Context, topics []sourceTopic, _ []string) (out []group, _ error) {
	imported := namesOf(topics)
	commits, decoder := map[string]map[tiers.TopicPartition]commit{}, batch.NewDecoder(0)
	for index, l := range d.logs[offsetsTopic] {
		err := l.read(ctx, l.start, l.end, func(b batch.Batch, committed bool) (invalid error) {
			if !committed {
				return nil
			}
			err := decoder.Records(b.Bytes, func(r batch.Record) bool {
				invalid = applyCommit(commits, imported, r)
				return invalid == nil
			})
			if err = cmp.Or(err, invalid); err != nil {
				file := d.locate(tiers.TopicPartition{Topic: offsetsTopic, Partition: int32(index)}, b.BaseOffset)
				return permanent("%s, offset %d: invalid offset commit: %w", file, b.BaseOffset, err)
			}
			return nil
		})
		if err != nil {
			return nil, fmt.Errorf("%w; %s", err, skipGroupsHint)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(commits)) {
		if len(commits[name]) > 0 {
			out = append(out, group{name: name, offsets: commits[name]})
		}
	}
	return out, nil
}

func applyCommit(commits map[string]map[tiers.TopicPartition]commit, topics map[string]bool, r batch.Record) error {
	if len(r.Key) < 2 || binary.BigEndian.Uint16(r.Key) > 1 { // the other key types describe groups
		return nil
	}
	var key kmsg.OffsetCommitKey
	if err := key.ReadFrom(r.Key); err != nil || !topics[key.Topic] {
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
