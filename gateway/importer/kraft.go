package importer

// The KRaft metadata log in a log directory has the partition counts and the settings.

import (
	"encoding/binary"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

type kraftTopic struct {
	name       string
	partitions int32
}

// kraft is the state that the metadata log describes.
type kraft struct {
	end      tiers.Offset
	topics   map[tiers.TopicID]kraftTopic
	configs  map[string]map[string]string // by topic name
	defaults map[string]string            // the dynamic settings of all brokers
}

func newKraft() *kraft {
	return &kraft{
		topics: map[tiers.TopicID]kraftTopic{}, configs: map[string]map[string]string{}, defaults: map[string]string{},
	}
}

// newestKraft returns the most advanced of the readable replicas of the metadata log.
func newestKraft(replicas []replica) (best *kraft, err error) {
	err = errors.New(metadataTopic + "-0 is not in the log directories")
	for _, r := range replicas {
		var k *kraft
		if k, err = readKraft(r.path); err == nil && (best == nil || k.end > best.end) {
			best = k
		}
	}
	if best == nil {
		return newKraft(), err
	}
	return best, nil
}

// readKraft replays the newest snapshot in dir, and the records that follow it.
func readKraft(dir string) (*kraft, error) {
	entries, err := os.ReadDir(dir) // sorted by name, and therefore by offset
	if err != nil {
		return nil, err
	}
	k, snapshot := newKraft(), ""
	var segments []string
	for _, e := range entries {
		digits, _, _ := strings.Cut(e.Name(), "-")
		if end, err := strconv.ParseUint(digits, 10, 62); err == nil && filepath.Ext(e.Name()) == ".checkpoint" {
			snapshot, k.end = filepath.Join(dir, e.Name()), tiers.Offset(end)
		} else if filepath.Ext(e.Name()) == ".log" {
			segments = append(segments, filepath.Join(dir, e.Name()))
		}
	}
	if snapshot != "" {
		if _, err := k.replay(snapshot, 0); err != nil { // its records are numbered from 0
			return nil, err
		}
	}
	for _, path := range segments {
		if k.end, err = k.replay(path, k.end); err != nil {
			return nil, err
		}
	}
	return k, nil
}

// replay applies a file's records from an offset on, and returns the offset to continue at.
func (k *kraft) replay(path string, from tiers.Offset) (tiers.Offset, error) {
	info, err := os.Stat(path)
	if err != nil {
		return from, err
	}
	decoder, next := batch.NewDecoder(0), from
	position, err := walk(path, info.Size(), func(h batch.Header) bool { return !h.Control() && h.Next() > from },
		func(b batch.Batch) error {
			next = max(next, b.Next())
			if b.Bytes == nil {
				return nil
			}
			return decoder.Records(b.Bytes, func(r batch.Record) bool {
				if r.Offset >= from {
					k.apply(r.Value)
				}
				return true
			})
		})
	return next, segmentFile{path: path}.explain(err, position, next)
}

// apply reads the leading fields of a metadata record, which are the same in all versions.
func (k *kraft) apply(value []byte) {
	const topicRecord, partitionRecord, configRecord, removeTopicRecord = 2, 3, 4, 9
	const topicResource, brokerResource = 2, 4
	if len(value) < 3 || value[0] != 1 { // the frame version, record type and record version are varints
		return
	}
	switch r := (kbin.Reader{Src: value[3:]}); value[1] {
	case topicRecord:
		name, id := r.CompactString(), r.Uuid()
		if r.Ok() {
			k.topics[id] = kraftTopic{name: name}
		}
	case partitionRecord:
		index, id := r.Span(4), r.Uuid()
		if t, ok := k.topics[id]; ok && r.Ok() {
			t.partitions = max(t.partitions, int32(min(binary.BigEndian.Uint32(index), control.MaxPartitions))+1)
			k.topics[id] = t
		}
	case removeTopicRecord:
		id := r.Uuid()
		delete(k.configs, k.topics[id].name)
		delete(k.topics, id)
	case configRecord:
		kind, resource, name, to := r.Int8(), r.CompactString(), r.CompactString(), r.CompactNullableString()
		set := k.defaults
		if !r.Ok() || kind != topicResource && (kind != brokerResource || resource != "") {
			return
		}
		if kind == topicResource {
			if k.configs[resource] == nil {
				k.configs[resource] = map[string]string{}
			}
			set = k.configs[resource]
		}
		delete(set, name)
		if to != nil {
			set[name] = *to
		}
	}
}

func (k *kraft) partitionCounts() map[string]int32 {
	counts := map[string]int32{}
	for _, t := range k.topics {
		counts[t.name] = t.partitions
	}
	return counts
}

// settingsOf returns a topic's overrides and the dynamic defaults that decide which records are
// deleted. The brokers' own files have the rest. It returns nil if the log does not have the topic.
func (k *kraft) settingsOf(name, id string) map[string]string {
	parsed, err := tiers.ParseTopicID(id)
	if t, ok := k.topics[parsed]; err != nil || !ok || t.name != name {
		return nil
	}
	out := map[string]string{}
	for _, setting := range []string{cleanupPolicy, retentionMs, retentionBytes} {
		if value, ok := k.defaults["log."+setting]; ok {
			out[setting] = value
		}
	}
	maps.Copy(out, k.configs[name])
	return out
}
