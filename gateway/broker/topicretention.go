package broker

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/strandline-io/strandline/tiers/partition"
)

// sameAsTotal is the value of local.retention.* that stands for retention.*
// (KIP-405).
const sameAsTotal = -2

// retentionSettings say when records go. local.retention.* may be -2 in the
// configuration while it is put together: settleRetention ends that.
func retentionSettings() []TopicSetting {
	return []TopicSetting{
		cleanup(),
		integer("retention.ms", "log.retention.ms", TypeLong, week, -1, math.MaxInt64,
			"How long records are kept, in milliseconds from the newest timestamp of their segment; -1 is for ever. A timestamp in the future counts as it is in the bucket, "+
				"and holds the segment, and what is behind it, until then. On disk, where nothing is copied, the time of the last append stands in for one. "+
				"Either way a warning tells. Without any timestamp a segment ages from its copy, or on disk from the last append.",
			func(c *partition.Config, n int64) { c.Retention.Total.Age = age(n) }),
		integer("retention.bytes", "log.retention.bytes", TypeLong, "-1", -1, math.MaxInt64,
			"How many bytes of a partition are kept in both tiers together, each counted once. The oldest segments go as long as no less than this stays; -1 is no limit.",
			func(c *partition.Config, n int64) { c.Retention.Total.Bytes = n }),
		integer("local.retention.ms", "log.local.retention.ms", TypeLong, "-2", sameAsTotal, math.MaxInt64,
			"How long segments that are in the bucket stay on local disk as well; -2 is retention.ms, -1 for ever. It runs from their newest timestamp, "+
				"or from the last append if that is missing or lies in the future: such a record keeps nothing on disk.",
			func(c *partition.Config, n int64) { c.Retention.Local.Age = age(n) }),
		integer("local.retention.bytes", "log.local.retention.bytes", TypeLong, "-2", sameAsTotal, math.MaxInt64,
			"How many bytes of a partition stay on local disk once they are in the bucket; -2 is retention.bytes, -1 no limit.",
			func(c *partition.Config, n int64) { c.Retention.Local.Bytes = n }),
		integer("file.delete.delay.ms", "log.segment.delete.delay.ms", TypeLong, "60000", 0, math.MaxInt64,
			"Milliseconds that an object stays in the bucket after nothing leads to it any more, for readers that are on it. Local files go once no reader holds them.",
			func(c *partition.Config, n int64) { c.Retention.Delay = millis(n) }),
	}
}

const (
	cleanupPolicy = "cleanup.policy"
	byRetention   = "delete"
	byKey         = "compact"
)

// cleanup is cleanup.policy.
func cleanup() TopicSetting {
	t := TopicSetting{
		Name: cleanupPolicy, Broker: "log.cleanup.policy", Type: TypeList, Default: byRetention, Valid: "delete, compact, or both with a comma between them",
		Doc: "What happens to old records. With delete they go by retention.*. With compact alone none goes by age or size, and each must have a key. " +
			"Compaction keeps the latest record of each key, on local disk and in the bucket.",
		apply: func(c *partition.Config, value string) { c.Keyed = slices.Contains(words(value), byKey) },
	}
	t.check = func(value string) (string, error) {
		var out []string
		for _, w := range words(value) {
			if w != byRetention && w != byKey {
				return "", refusal("neither delete nor compact: " + w)
			}
			if !slices.Contains(out, w) {
				out = append(out, w)
			}
		}
		if len(out) == 0 {
			return "", refusal("say delete, compact or both; to keep everything set retention.ms=-1")
		}
		return strings.Join(out, ","), nil
	}
	return t
}

// deletes reports whether records go by age and size.
func (s *topicSettings) deletes(set map[string]string) bool {
	v, _ := s.value(s.byName[cleanupPolicy], set)
	return slices.Contains(words(v), byRetention)
}

// age is a limit in milliseconds. Negative ones keep their meaning.
func age(n int64) time.Duration {
	if n < 0 {
		return time.Duration(n)
	}
	return millis(n)
}

// settleRetention gives the local limits their values, never wider than the total
// ones, and keeps what was not said from deleting anything.
func (s *topicSettings) settleRetention(c *partition.Config, set map[string]string) {
	r := &c.Retention
	if !s.deletes(set) {
		r.Total.Bytes, r.Total.Age = -1, -1
		r.Policy.Module = "" // a default of the node: checkTogether refuses one of the topic
	}
	r.Local.Bytes = narrower(r.Local.Bytes, r.Total.Bytes)
	r.Local.Age = time.Duration(narrower(int64(r.Local.Age), int64(r.Total.Age)))
	// A node that lost its bucket from its configuration, or got other defaults,
	// must not take that for the wish to delete: the topic itself must say it.
	if r.Policy.Module == "" {
		r.Policy, r.Shadow = partition.Policy{}, partition.Policy{}
		if set[previousPolicy] == "" { // else there may be something in its trash
			r.Envelope.Grace = 0
		}
	}
	if r.Shadow.Module == "" {
		r.Shadow = partition.Policy{}
	} else if r.Shadow.Settings == "" {
		r.Shadow.Settings = r.Policy.Settings
	}
	r.ForgetRemote = r.ForgetRemote && s.bucket && !c.Remote && set[enableRemote] == "false"
}

// narrower is local within total; -1 is no limit.
func narrower(local, total int64) int64 {
	switch {
	case local == sameAsTotal || local == -1:
		return total
	case total == -1:
		return local
	}
	return min(local, total)
}

// checkTogether checks settings that must agree with each other, whatever their
// source.
func (s *topicSettings) checkTogether(set map[string]string) error {
	if err := s.checkDiskless(set); err != nil && diskless(set) {
		return err
	}
	number := func(name string) int64 {
		v, _ := s.value(s.byName[name], set)
		n, _ := strconv.ParseInt(v, 10, 64) // was checked
		return n
	}
	for _, unit := range []string{"ms", "bytes"} {
		if !s.remote(set) {
			break // Kafka does not look at local.* either where nothing is copied
		}
		total, local := number("retention."+unit), number("local.retention."+unit)
		if total != -1 && s.deletes(set) && local != sameAsTotal && (local == -1 || local > total) {
			return refusal(fmt.Sprintf("local.retention.%s=%d is more than retention.%s=%d: what local disk holds is part of the whole; use -2 for the same",
				unit, local, unit, total))
		}
	}
	if module, source := s.value(s.byName[policyModule], set); module != "" && source == SourceTopic && !s.deletes(set) {
		return refusal(policyModule + " decides what is deleted, and " + cleanupPolicy + " has no delete: set it to compact,delete")
	}
	for _, name := range []string{compactionModule, compactionShadow} {
		if set[name] != "" && !s.config(set).Keyed {
			return refusal(name + " requires " + cleanupPolicy + " to include compact")
		}
	}
	if low, high := number("min.compaction.lag.ms"), number("max.compaction.lag.ms"); low > high {
		return refusal(fmt.Sprintf("min.compaction.lag.ms=%d is more than max.compaction.lag.ms=%d", low, high))
	}
	return nil
}

const enableRemote = "remote.storage.enable"

// remote reports whether segments are copied under these settings.
func (s *topicSettings) remote(set map[string]string) bool {
	v, _ := s.value(s.byName[enableRemote], set)
	return v == "true"
}
