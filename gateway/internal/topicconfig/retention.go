package topicconfig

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

// retentionSettings returns the retention limits. resolveRetention resolves the local value -2.
func retentionSettings() []TopicSetting {
	return []TopicSetting{
		cleanup(),
		integer("retention.ms", "log.retention.ms", TypeLong, week, -1, math.MaxInt64,
			"How long records are kept, in milliseconds from the newest timestamp in their segment. -1: no limit. A timestamp in the future causes a warning and keeps its remote segment and all later ones from expiring; without remote storage, the time of the last append is used instead. A segment without timestamps ages from its upload or last append.",
			func(c *partition.Config, n int64) { c.Retention.Total.Age = age(n) }),
		integer("retention.bytes", "log.retention.bytes", TypeLong, "-1", math.MinInt64, math.MaxInt64,
			"Size to which retention reduces a partition, counting each record once across tiers. The oldest segments are deleted as long as at least this much remains. Negative: no limit.",
			func(c *partition.Config, n int64) { c.Retention.Total.Bytes = max(n, -1) }).addedBelow(-1),
		integer("local.retention.ms", "log.local.retention.ms", TypeLong, "-2", sameAsTotal, math.MaxInt64,
			"How long uploaded segments also stay on local disk, in milliseconds from their newest timestamp, or from the last append if that timestamp is missing or in the future. -2: same as retention.ms. -1: no limit.",
			func(c *partition.Config, n int64) { c.Retention.Local.Age = age(n) }),
		integer("local.retention.bytes", "log.local.retention.bytes", TypeLong, "-2", sameAsTotal, math.MaxInt64,
			"Size to which a partition's local log is reduced by evicting uploaded segments. -2: same as retention.bytes. -1: no limit.",
			func(c *partition.Config, n int64) { c.Retention.Local.Bytes = n }),
		integer("file.delete.delay.ms", "log.segment.delete.delay.ms", TypeLong, "60000", 0, math.MaxInt64,
			"Milliseconds for which a deleted segment's objects stay in the bucket for reads in progress. Local files are deleted when their last reader finishes.",
			func(c *partition.Config, n int64) { c.Retention.Delay = millis(n) }),
	}
}

// The setting cleanup.policy and its values.
const (
	CleanupPolicy = "cleanup.policy"
	byRetention   = "delete"
	byKey         = "compact"
)

// cleanup returns the setting cleanup.policy.
func cleanup() TopicSetting {
	t := TopicSetting{
		Name: CleanupPolicy, Broker: "log.cleanup.policy", Type: TypeList, Default: byRetention,
		Valid: "delete, compact, both with a comma between them, or empty",
		Doc:   "What happens to old records. delete applies retention.*. compact keeps the latest record of each key, on local disk and in the bucket, and requires every record to have a key. An empty value keeps everything.",
		added: func(value string) bool { return value == "" },
		apply: func(c *partition.Config, value string) { c.Keyed = slices.Contains(words(value), byKey) },
	}
	t.check = func(value string) (string, error) {
		var out []string
		for _, w := range words(value) {
			if w != byRetention && w != byKey {
				if w == value { // the caller already quotes the value
					return "", invalidValue("unknown cleanup policy: use delete, compact or both")
				}
				return "", invalidValue("unknown cleanup policy (use delete or compact): " + w)
			}
			if !slices.Contains(out, w) {
				out = append(out, w)
			}
		}
		return strings.Join(out, ","), nil
	}
	return t
}

// deletes reports whether records expire by age and size.
func (s *Table) deletes(set map[string]string) bool {
	return slices.Contains(words(s.CleanupPolicyOf(set)), byRetention)
}

// CleanupPolicyOf returns the effective value of cleanup.policy.
func (s *Table) CleanupPolicyOf(set map[string]string) string {
	v, _ := s.value(s.byName[CleanupPolicy], set)
	return v
}

// age converts a limit in milliseconds to a duration. Negative values keep their special meaning.
func age(n int64) time.Duration {
	if n < 0 {
		return time.Duration(n)
	}
	return millis(n)
}

// resolveRetention resolves the local limits, which never exceed the total ones, and disables
// deletions that the topic did not request.
func (s *Table) resolveRetention(c *partition.Config, set map[string]string) {
	r := &c.Retention
	if !s.deletes(set) {
		r.Total.Bytes, r.Total.Age = -1, -1
		r.Policy.Module = "" // this is a node default, because checkTogether rejects a topic override
	}
	r.Local.Bytes = narrower(r.Local.Bytes, r.Total.Bytes)
	r.Local.Age = time.Duration(narrower(int64(r.Local.Age), int64(r.Total.Age)))
	// Only the topic's own settings can request a deletion. A missing bucket or changed defaults must
	// not.
	if r.Policy.Module == "" {
		r.Policy, r.Shadow = partition.Policy{}, partition.Policy{}
		if set[PreviousPolicy] == "" { // otherwise expired records may still be in their grace period
			r.Envelope.Grace = 0
		}
	}
	if r.Shadow.Module == "" {
		r.Shadow = partition.Policy{}
	} else if r.Shadow.Settings == "" {
		r.Shadow.Settings = r.Policy.Settings
	}
	r.ForgetRemote = r.ForgetRemote && s.bucket && !c.Remote && set[EnableRemote] == "false"
}

// narrower returns the local limit, capped at the total limit. -1 means no limit.
func narrower(local, total int64) int64 {
	switch {
	case local == sameAsTotal || local == -1:
		return total
	case total == -1:
		return local
	}
	return min(local, total)
}

// checkTogether checks settings that must agree with each other.
func (s *Table) checkTogether(set map[string]string) error {
	if err := s.checkDiskless(set); err != nil && Diskless(set) {
		return err
	}
	number := func(name string) int64 {
		v, _ := s.value(s.byName[name], set)
		n, _ := strconv.ParseInt(v, 10, 64) // already validated
		return n
	}
	for _, unit := range []string{"ms", "bytes"} {
		if !s.Remote(set) {
			break // Kafka also ignores local.* when nothing is uploaded
		}
		if _, own := set["local.retention."+unit]; !own {
			continue // resolveRetention caps the node's default
		}
		total, local := number("retention."+unit), number("local.retention."+unit)
		if total >= 0 && s.deletes(set) && local != sameAsTotal && (local == -1 || local > total) {
			return invalidValue(fmt.Sprintf("local.retention.%s=%d exceeds retention.%s=%d: lower the local limit, or set it to -2 to use the same value",
				unit, local, unit, total))
		}
	}
	if module, source := s.value(s.byName[PolicyModule], set); module != "" && source == SourceTopic && !s.deletes(set) {
		return invalidValue(PolicyModule + " requires that " + CleanupPolicy + " includes delete: use compact,delete")
	}
	for _, name := range []string{CompactionModule, compactionShadow, Rules} {
		if set[name] != "" && !s.Config(set).Compaction.On {
			return invalidValue(name + " requires " + CleanupPolicy + " to include compact, or " + uncompactedPolicy +
				"=true (`policy activate --uncompacted`) to apply the policy without compacting the topic")
		}
	}
	if low, high := number("min.compaction.lag.ms"), number("max.compaction.lag.ms"); low > high {
		return invalidValue(fmt.Sprintf("min.compaction.lag.ms=%d is more than max.compaction.lag.ms=%d", low, high))
	}
	return nil
}

// EnableRemote is the setting that turns uploads on.
const EnableRemote = "remote.storage.enable"

// Remote reports whether segments are uploaded under these settings.
func (s *Table) Remote(set map[string]string) bool {
	v, _ := s.value(s.byName[EnableRemote], set)
	return v == "true"
}
