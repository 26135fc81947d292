package topicconfig

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// TopicSetting describes a topic setting: its Kafka name, type, default and valid values.
type TopicSetting struct {
	Name    string
	Broker  string // Kafka's name for the node-wide default, or ""
	Type    int8   // ConfigType on the wire
	Default string
	Valid   string // description of the valid values
	Stored  bool   // accepted and kept, without effect on this server
	Doc     string

	check func(value string) (string, error) // validates a value and returns its stored form
	apply func(c *partition.Config, value string)
	level format.Level            // see since
	added func(value string) bool // whether a value needs format.KafkaValues; may be nil
}

// Types of settings, ConfigType on the wire (KIP-569).
const (
	TypeBoolean = 1
	TypeString  = 2
	TypeInt     = 3
	TypeLong    = 5
	TypeDouble  = 6
	TypeList    = 7
)

// Sources of settings, ConfigSource on the wire (KIP-226).
const (
	SourceTopic   = 1
	SourceStatic  = 4
	SourceDefault = 5
)

const (
	week     = "604800000"
	forever  = "9223372036854775807"
	hour     = "3600000"
	noBucket = "remote storage needs an object store: configure the node's bucket setting first"
)

// TopicSettings lists all topic settings by name. bucket indicates whether the node has a bucket.
func TopicSettings(bucket bool) []TopicSetting {
	all := slices.Concat(segmentSettings(), messageSettings(), compressionSettings(), tierSettings(bucket),
		retentionSettings(), decidingSettings(), compactionSettings(), compactionPolicySettings(), ruleSettings(),
		ownSettings(), disklessSettings(), mergeSettings(), undoSettings(), storedSettings())
	slices.SortFunc(all, func(a, b TopicSetting) int { return strings.Compare(a.Name, b.Name) })
	return all
}

func segmentSettings() []TopicSetting {
	return []TopicSetting{
		integer("segment.bytes", "log.segment.bytes", TypeInt, "1073741824", 14, math.MaxInt32,
			"Size in bytes at which the active segment is rolled. Only closed segments are uploaded.",
			func(c *partition.Config, n int64) { c.Local.SegmentBytes = n }),
		integer("segment.ms", "log.roll.ms", TypeLong, week, 1, math.MaxInt64,
			"Milliseconds after which the active segment is rolled, measured from its first record.",
			func(c *partition.Config, n int64) { c.Local.SegmentAge = millis(n) }),
		integer("segment.jitter.ms", "log.roll.jitter.ms", TypeLong, "0", 0, math.MaxInt64,
			"Maximum random time, in milliseconds, that is subtracted from segment.ms, so that partitions do not all roll and upload at once.",
			func(c *partition.Config, n int64) { c.Local.SegmentJitter = millis(n) }),
		integer("segment.index.bytes", "log.index.size.max.bytes", TypeInt, "10485760", 4, math.MaxInt32,
			"Size of an index file at which the active segment is rolled.",
			func(c *partition.Config, n int64) { c.Local.IndexBytes = max(n, 12) }).addedBelow(12),
		integer("index.interval.bytes", "log.index.interval.bytes", TypeInt, "4096", 0, math.MaxInt32,
			"Bytes of records between two entries of the offset index.",
			func(c *partition.Config, n int64) { c.Local.IndexInterval = n }),
	}
}

func messageSettings() []TopicSetting {
	return []TopicSetting{
		integer("max.message.bytes", "message.max.bytes", TypeInt, "1048588", 0, math.MaxInt32,
			"Largest record batch that is accepted, both as it is produced and after compression.type is applied.",
			func(c *partition.Config, n int64) { c.MaxMessageBytes = max(n, 1) }).addedBelow(1),
		oneOf("message.timestamp.type", "log.message.timestamp.type", "CreateTime", []string{"CreateTime", "LogAppendTime"},
			"Whether a record keeps the time that its producer gave it or gets the time of its append.",
			func(c *partition.Config, v string) { c.LogAppendTime = v == "LogAppendTime" }),
		integer("message.timestamp.before.max.ms", "log.message.timestamp.before.max.ms", TypeLong, forever, 0, math.MaxInt64,
			"How far before the node's clock a record's timestamp may be. Ignored with LogAppendTime.",
			func(c *partition.Config, n int64) { c.TimestampBefore = window(n) }),
		integer("message.timestamp.after.max.ms", "log.message.timestamp.after.max.ms", TypeLong, hour, 0, math.MaxInt64,
			"How far after the node's clock a record's timestamp may be. Ignored with LogAppendTime.",
			func(c *partition.Config, n int64) { c.TimestampAfter, c.Local.TimestampAfter = window(n), window(n) }),
	}
}

func tierSettings(bucket bool) []TopicSetting {
	enabled := "false"
	if bucket {
		enabled = "true"
	}
	enable := boolean("remote.storage.enable", "", enabled,
		"Whether closed segments are uploaded to the bucket. The default is true if the node has one. Disabling it requires remote.log.delete.on.disable=true and deletes remote-only records; to keep them, set remote.log.copy.disable=true instead.",
		func(c *partition.Config, on bool) { c.Remote = on })
	parse := enable.check
	enable.check = func(v string) (string, error) {
		v, err := parse(v)
		if err == nil && v == "true" && !bucket {
			return "", invalidValue(noBucket)
		}
		return v, err
	}
	return []TopicSetting{
		enable,
		integer("strandline.upload.max.age.ms", "", TypeLong, "900000", -1, math.MaxInt64,
			"Milliseconds after its first append at which the active segment is rolled and uploaded, shortened by up to 10% of random jitter. This limits how many recent records are lost if the disk fails. "+
				"Values below 1000 count as 1000. With -1, only segment.ms and segment.bytes roll segments. Object-first topics roll after at most 15 minutes.",
			func(c *partition.Config, n int64) {
				if n >= 0 {
					c.UploadAge = max(millis(n), time.Second)
				}
			}),
		boolean("remote.log.copy.disable", "", "false",
			"Whether uploads are paused (KIP-950). Remote segments stay readable until they expire. Other records "+
				"stay on local disk, and local.retention.* is ignored. "+
				"Only object-first records that the bucket has lost override the pause.",
			func(c *partition.Config, on bool) { c.Retention.CopyPaused = on }),
		boolean("remote.log.delete.on.disable", "", "false",
			"Whether remote.storage.enable=false deletes the remote segments (KIP-950). The log then starts at its first local record.",
			func(c *partition.Config, on bool) { c.Retention.ForgetRemote = on }),
	}
}

func ownSettings() []TopicSetting {
	inApplyFlush := func(*partition.Config, int64) {} // their effect depends on strandline.ack
	acks := []string{"fsync", "interval", "os"}
	return []TopicSetting{
		oneOf(ackMode, "", "fsync", acks,
			"When a batch is acknowledged. fsync: after it is synced to disk. interval: after the write, with a sync every strandline.flush.interval.ms. os: after the write, without explicit syncs. With interval and os, a machine failure can lose acknowledged records; a process crash cannot.",
			func(c *partition.Config, v string) { c.Ack = partition.Ack(slices.Index(acks, v)) }),
		integer("strandline.flush.interval.ms", "", TypeLong, "1000", 1, math.MaxInt64,
			"Milliseconds between syncs if strandline.ack is interval.",
			func(c *partition.Config, n int64) { c.FlushEvery = millis(n) }),
		integer("flush.messages", "log.flush.interval.messages", TypeLong, forever, 1, math.MaxInt64,
			"1 syncs every batch before it is acknowledged, overriding strandline.ack. Larger values have no effect.", inApplyFlush),
		integer("flush.ms", "log.flush.interval.ms", TypeLong, forever, 0, math.MaxInt64,
			"Maximum time in milliseconds until a record is synced to disk. It applies if strandline.ack would sync later. 0 syncs every batch before it is acknowledged.", inApplyFlush),
	}
}

// applyFlush lets Kafka's flush settings strengthen strandline.ack. They never weaken it.
func (s *Table) applyFlush(c *partition.Config, set map[string]string) {
	messages, _ := s.value(s.byName["flush.messages"], set)
	interval, _ := s.value(s.byName["flush.ms"], set)
	ms, _ := strconv.ParseInt(interval, 10, 64) // validated when it was set
	switch {
	case messages == "1" || ms == 0:
		c.Ack = partition.AckFsync
	case c.Ack == partition.AckInterval:
		c.FlushEvery = min(c.FlushEvery, millis(ms))
	case c.Ack == partition.AckOS && interval != forever:
		c.Ack, c.FlushEvery = partition.AckInterval, millis(ms)
	}
}

// millis converts n milliseconds to a duration, saturating at the maximum.
func millis(n int64) time.Duration {
	if n > math.MaxInt64/int64(time.Millisecond) {
		return math.MaxInt64
	}
	return time.Duration(n) * time.Millisecond
}

// window converts a timestamp limit. "No limit" is 0 in partition.Config and the maximum value in
// Kafka, so Kafka's 0 becomes the smallest positive duration.
func window(n int64) time.Duration {
	d := millis(n)
	if d == math.MaxInt64 {
		return 0
	}
	return max(d, time.Millisecond)
}

// Table is the table of topic settings, with the node's defaults.
type Table struct {
	list   []TopicSetting
	byName map[string]*TopicSetting
	Static map[string]string // the node's own defaults
	bucket bool              // whether the node has a bucket
	rules  RuleCache
}

// New returns the settings of a single node.
func New(bucket bool, defaults map[string]string) (*Table, error) {
	return newSettings(TopicSettings(bucket), bucket, defaults)
}

// NewReplicated returns settings that accept any min.insync.replicas. It is enforced only with peers: on a
// single node the effective value is the number of replicas, one.
func NewReplicated(bucket, peers bool, defaults map[string]string) (*Table, error) {
	list, setting := TopicSettings(bucket), replicasInSync()
	if !peers {
		setting.apply, setting.Stored = nil, true
	}
	list[slices.IndexFunc(list, func(t TopicSetting) bool { return t.Name == minInSync })] = setting
	return newSettings(list, bucket, defaults)
}

func newSettings(list []TopicSetting, bucket bool, defaults map[string]string) (*Table, error) {
	s := &Table{list: list, byName: map[string]*TopicSetting{}, bucket: bucket}
	for i := range s.list {
		s.byName[s.list[i].Name] = &s.list[i]
	}
	if defaults[Rules] != "" { // a default would bypass the rules' validation and the format level
		return s, tiers.E(tiers.InvalidConfig, "check", "topic defaults",
			"%s has no default: activate rules for each topic", Rules)
	}
	static, err := s.Check("check", "topic defaults", defaults)
	s.Static = static
	return s, err
}

// find returns the setting, or an error that names the closest one.
func (s *Table) find(op, place, name string) (*TopicSetting, error) {
	if t, ok := s.byName[name]; ok {
		return t, nil
	}
	names := make([]string, len(s.list))
	for i := range s.list {
		names[i] = s.list[i].Name
	}
	if near := Closest(name, names); near != "" {
		return nil, tiers.E(tiers.InvalidConfig, op, place, "unknown setting %q: did you mean %q?", name, near)
	}
	return nil, tiers.E(tiers.InvalidConfig, op, place, "unknown setting %q", name)
}

// Check validates settings individually and in combination, and returns their stored form.
func (s *Table) Check(op, place string, set map[string]string) (map[string]string, error) {
	out := make(map[string]string, len(set))
	for name, value := range set {
		t, err := s.find(op, place, name)
		if err != nil {
			return nil, err
		}
		if !utf8.ValidString(value) { // the JSON snapshot would replace invalid bytes
			return nil, tiers.E(tiers.InvalidConfig, op, place, "the value of %s is not UTF-8", name)
		}
		v, err := t.check(value)
		if err != nil {
			return nil, tiers.E(tiers.InvalidConfig, op, place, "%s=%q: %w", name, value, err)
		}
		out[name] = v
	}
	if err := s.checkTogether(out); err != nil {
		return nil, tiers.E(tiers.InvalidConfig, op, place, "%w", err)
	}
	return out, nil
}

// value returns a setting's effective value and its source.
func (s *Table) value(t *TopicSetting, set map[string]string) (value string, source int8) {
	if v, ok := set[t.Name]; ok {
		if t.Name == control.DisklessEnable && set[inheritedDiskless] != "" {
			return v, SourceStatic
		}
		return v, SourceTopic
	}
	if v, ok := s.Static[t.Name]; ok && !ignoresNodeDefault(t.Name, set) {
		return v, SourceStatic
	}
	return t.Default, SourceDefault
}

// Config converts topic settings to a partition's configuration.
func (s *Table) Config(set map[string]string) partition.Config {
	c := s.CleanupConfig(set)
	s.resolveDeadline(&c, set)
	s.resolveMerging(&c, set)
	return c
}

// CleanupConfig is Config without the policy's deadline and the limits on merging, which need the compiled rules.
// It describes retention and compaction, but must not configure a partition.
func (s *Table) CleanupConfig(set map[string]string) partition.Config {
	var c partition.Config
	c.Retention.On, c.Rewritten = true, set[control.Rewritten] != ""
	for i := range s.list {
		t := &s.list[i]
		if t.apply != nil {
			v, _ := s.value(t, set)
			t.apply(&c, v)
		}
	}
	s.applyFlush(&c, set)
	s.resolveRetention(&c, set)
	s.resolveCompaction(&c, s.deletes(set))
	return c
}
