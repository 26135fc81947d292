package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"

	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers"
)

const (
	offsetsTopic  = "__consumer_offsets"
	metadataTopic = "__cluster_metadata"
)

// partitionDirName excludes the directories that Kafka marks with -delete, -future or -stray.
var partitionDirName = regexp.MustCompile(`^([a-zA-Z0-9._-]+)-(0|[1-9][0-9]{0,5})$`)

// LogDirs is the log directories of one or more stopped brokers of a cluster.
type LogDirs struct {
	dirs  []string
	logs  map[string][]*partitionLog // by topic; a missing partition is empty
	all   []string                   // the names of the topics
	found description
}

// NewLogDirs returns a source that reads the directories on first use.
func NewLogDirs(dirs ...string) *LogDirs {
	return &LogDirs{dirs: dirs, logs: map[string][]*partitionLog{}}
}

// replica is a partition's directory, with its entries in the checkpoint files or NoOffset.
type replica struct {
	path                    string
	highWatermark, logStart tiers.Offset
	compacted               bool
}

func (d *LogDirs) problem(format string, args ...any) {
	d.found.problems = append(d.found.problems, fmt.Sprintf(format, args...))
}

func (d *LogDirs) note(format string, args ...any) {
	d.found.notes = append(d.found.notes, fmt.Sprintf(format, args...))
}

func (d *LogDirs) describe(ctx context.Context, s selection) (description, error) {
	replicas := map[string]map[int32][]replica{}
	for _, dir := range d.dirs {
		if err := listReplicas(dir, replicas); err != nil {
			return d.found, err
		}
	}
	metadata, err := newestKraft(replicas[metadataTopic][0])
	if err != nil {
		d.note("partition counts are inferred from the directories, "+
			"so the last partitions of a topic may be missing: %v", err)
	}
	counts, names := metadata.partitionCounts(), s.names
	d.all = slices.Sorted(maps.Keys(replicas))
	if len(names) == 0 {
		names = slices.DeleteFunc(slices.Clone(d.all), isInternal)
		for _, name := range slices.Sorted(maps.Keys(counts)) {
			if replicas[name] == nil && !isInternal(name) {
				d.problem("%s: all partitions are missing, so the topic is not imported", name)
			}
		}
	}
	for _, name := range names {
		if replicas[name] == nil {
			return d.found, fmt.Errorf("the log directories have no partition of topic %s", name)
		}
		id, err := d.scanTopic(ctx, name, replicas[name], counts[name])
		t := sourceTopic{name: name, identity: "log directory, topic ID " + id, count: len(d.logs[name]), err: err}
		if err == nil {
			t.configs = d.offerSettings(name, metadata.settingsOf(name, id), wasCompacted(replicas[name]), s.settings)
		}
		d.found.topics = append(d.found.topics, t)
	}
	switch {
	case !s.groups:
	case replicas[offsetsTopic] == nil && counts[offsetsTopic] == 0:
		d.note("there are no group offsets to import, because %s is not in the log directories", offsetsTopic)
	default:
		if _, err := d.scanTopic(ctx, offsetsTopic, replicas[offsetsTopic], counts[offsetsTopic]); err != nil {
			return d.found, fmt.Errorf("%w; %s", err, skipGroupsHint)
		}
	}
	return d.found, ctx.Err()
}

func wasCompacted(partitions map[int32][]replica) bool {
	return slices.ContainsFunc(slices.Concat(slices.Collect(maps.Values(partitions))...),
		func(r replica) bool { return r.compacted })
}

// offerSettings describes a topic's settings in the metadata log, and returns them if they are adopted.
func (d *LogDirs) offerSettings(name string, found map[string]string, compacted, adopt bool) map[string]string {
	if _, known := found[cleanupPolicy]; found != nil && !known && compacted { // by the default of a broker
		found[cleanupPolicy] = "compact"
	}
	switch {
	case found == nil && compacted:
		d.note("%s: the source compacted this topic, and its settings are unknown; "+
			"to continue that, use --set cleanup.policy=compact", name)
	case found == nil:
		d.note("%s: the settings are unknown without its records in %s, so nothing expires and nothing is compacted; "+
			"a changelog needs --set cleanup.policy=compact", name, metadataTopic)
	case adopt:
		return found
	case len(found) > 0:
		d.note("%s: the source has the settings %s, which --adopt-settings applies", name, settings(found))
	}
	return nil
}

// listReplicas adds the partitions of a log directory.
func listReplicas(dir string, replicas map[string]map[int32][]replica) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("read the log directory: %w", err)
	}
	if locked(filepath.Join(dir, ".lock")) {
		return fmt.Errorf("a broker is running on %s: stop it, or use --from", dir)
	}
	marks, err1 := readCheckpoint(filepath.Join(dir, "replication-offset-checkpoint"))
	starts, err2 := readCheckpoint(filepath.Join(dir, "log-start-offset-checkpoint"))
	cleaned, err3 := readCheckpoint(filepath.Join(dir, "cleaner-offset-checkpoint"))
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}
	found := false
	for _, e := range entries {
		m, path := partitionDirName.FindStringSubmatch(e.Name()), filepath.Join(dir, e.Name())
		if info, err := os.Stat(path); m == nil || err == nil && !info.IsDir() {
			continue
		}
		index, _ := strconv.Atoi(m[2]) // it matched the pattern
		tp := tiers.TopicPartition{Topic: m[1], Partition: int32(index)}
		r := replica{path, marks.of(tp), starts.of(tp), cleaned.of(tp) != tiers.NoOffset}
		if found = true; replicas[tp.Topic] == nil {
			replicas[tp.Topic] = map[int32][]replica{}
		}
		replicas[tp.Topic][tp.Partition] = append(replicas[tp.Topic][tp.Partition], r)
	}
	if !found {
		return fmt.Errorf("%s has no partition directories such as orders-0: give a directory of the broker's log.dirs",
			dir)
	}
	return nil
}

// scanTopic scans the partitions of a topic, and returns its ID. count is 0 if it is unknown.
func (d *LogDirs) scanTopic(
	ctx context.Context, name string, replicas map[int32][]replica, count int32,
) (id string, _ error) {
	for index := range replicas {
		count = max(count, index+1)
	}
	var missing []int32
	for index := range count {
		r, ok := replicas[index]
		if !ok {
			missing, d.logs[name] = append(missing, index), append(d.logs[name], &partitionLog{})
			continue
		}
		// A broker that was down may still have a deleted topic of this name, with a higher watermark.
		for _, each := range r {
			own, err := readTopicID(each.path)
			if err != nil {
				return "", err
			}
			if id = cmp.Or(id, own); own != "" && own != id {
				return "", fmt.Errorf("%s has topic ID %s, but other directories have %s: "+
					"they are from different topics", each.path, own, id)
			}
		}
		l, err := d.scanReplica(ctx, fmt.Sprintf("%s/%d", name, index), r)
		if err != nil {
			return "", err
		}
		d.logs[name] = append(d.logs[name], l)
	}
	if result := "will be empty"; len(missing) > 0 {
		if name == offsetsTopic {
			result = "their groups get no offsets"
		}
		d.problem("%s: partitions %v are missing, and %s; add the other brokers' directories with --log-dir",
			name, missing, result)
	}
	return cmp.Or(id, "unknown"), nil
}

// newest scans a partition's replicas and returns the one that Kafka would have kept: the longest of
// those in the newest leader epoch. The others are shorter, or have diverged and would be truncated.
// The result has the saved files and the highest checkpointed high watermark of all. A checkpoint lags, so after a
// crash acknowledged records can lie above it.
func (d *LogDirs) newest(ctx context.Context, replicas []replica) (best replica, log *partitionLog, _ error) {
	highest := slices.MaxFunc(replicas, func(a, b replica) int { return cmp.Compare(a.highWatermark, b.highWatermark) })
	var saved []string
	for _, r := range replicas {
		durable := r.highWatermark
		if durable == tiers.NoOffset {
			durable = 1 << 62 // without a checkpoint, garbage may be anywhere among the committed records
		}
		l, err := scanLog(ctx, r.path, durable)
		if err == nil {
			saved = append(saved, l.saved...)
			var elected tiers.LeaderEpoch
			_, elected, err = readEpochs(r.path)
			l.epoch = max(l.epoch, elected) // a new leader need not have written anything
		}
		switch {
		case err != nil && r.highWatermark == highest.highWatermark:
			return best, nil, err
		case err != nil:
			d.note("a replica with a lower high watermark is not used: %v", err)
		case log == nil || cmp.Or(cmp.Compare(l.epoch, log.epoch), cmp.Compare(l.end, log.end)) > 0:
			best, log = r, l
		}
	}
	best.highWatermark, log.saved = highest.highWatermark, saved
	return best, log, nil
}

func (d *LogDirs) scanReplica(ctx context.Context, place string, replicas []replica) (*partitionLog, error) {
	r, l, err := d.newest(ctx, replicas)
	if err != nil {
		return nil, err
	}
	if len(l.saved) > 0 {
		skipped := fmt.Sprintf("%s: the import does not read the %s that a node has saved as .stray or .damaged, such as "+
			"%s; to import one, make it the only file of its partition, and end its name with .log after the 20 digits",
			place, human.Count(len(l.saved), "file"), l.saved[0])
		if l.end == l.start { // an empty topic would pass for their copy
			return nil, errors.New(skipped)
		}
		d.problem("%s", skipped)
	}
	start := r.logStart
	if start == tiers.NoOffset { // Kafka 3 omits the entry if the log starts in remote storage
		if start, _, err = readEpochs(r.path); err != nil {
			return nil, err
		}
	}
	if start != tiers.NoOffset && start < l.start {
		d.problem("%s: offsets %d to %d are only in remote storage or in missing files, "+
			"and are not imported; use --from to get them", place, start, l.start-1)
	}
	l.start = max(l.start, r.logStart)
	l.end = max(l.end, l.start)
	switch {
	case r.highWatermark == tiers.NoOffset && l.end > l.start:
		d.problem("%s: there is no checkpointed high watermark, "+
			"so the last records may be uncommitted; they are imported", place)
	case r.highWatermark > l.end:
		d.problem("%s: the log ends at offset %d, below the checkpointed high watermark %d, so records are missing",
			place, l.end, r.highWatermark)
	case max(r.highWatermark, l.start) < l.end:
		d.problem("%s: offsets %d to %d are above the checkpointed high watermark "+
			"and may be uncommitted; they are imported", place, max(r.highWatermark, l.start), l.end-1)
	}
	if l.tornBytes > 0 {
		d.problem("%s: the last %d bytes of %s, at offset %d, are not a valid batch and are not imported",
			place, l.tornBytes, l.segments[len(l.segments)-1].path, l.end)
	}
	if l.hole.to > l.start && !r.compacted {
		d.problem("%s: offsets %d to %d are in no file, although the partition is not known to be compacted",
			place, l.hole.from, l.hole.to-1)
	}
	if len(l.open) > 0 {
		d.problem("%s: the records of %s, from offset %d on, are not imported", place,
			human.Count(len(l.open), "open transaction"), slices.Min(slices.Collect(maps.Values(l.open))))
	}
	return l, nil
}

func (d *LogDirs) bounds(_ context.Context, topics []sourceTopic) (map[string][]bounds, map[string]error, error) {
	out := map[string][]bounds{}
	for _, t := range topics {
		for _, l := range d.logs[t.name] {
			b := bounds{start: l.start, stable: l.end, end: l.end}
			for _, s := range l.segments {
				b.bytes += s.size
			}
			out[t.name] = append(out[t.name], b)
		}
	}
	return out, nil, nil
}

func (d *LogDirs) read(ctx context.Context, tp tiers.TopicPartition, _ bounds, from, to tiers.Offset, f visitor) error {
	return d.logs[tp.Topic][tp.Partition].read(ctx, from, to, f)
}

func (d *LogDirs) locate(tp tiers.TopicPartition, offset tiers.Offset) string {
	for _, s := range d.logs[tp.Topic][tp.Partition].segments {
		if offset < s.next {
			return s.path
		}
	}
	return fmt.Sprintf("%s/%d in the log directories", tp.Topic, tp.Partition)
}

// recheck has nothing to do, because a file has no batches that a read does not return.
func (*LogDirs) recheck(context.Context, []hole) []hole { return nil }
