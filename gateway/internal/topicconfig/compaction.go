package topicconfig

import (
	"cmp"
	"math"
	"strconv"
	"strings"

	"github.com/strandline-io/strandline/tiers/partition"
)

func compactionSettings() []TopicSetting {
	dirty := ratio("min.cleanable.dirty.ratio", "log.cleaner.min.cleanable.ratio", "0.5", "Share of the cleanable log's bytes that must be uncompacted before a pass starts.")
	dirty.apply = func(c *partition.Config, v string) { c.Compaction.MinDirtyRatio, _ = strconv.ParseFloat(v, 64) } // v was validated
	return []TopicSetting{
		dirty,
		integer("delete.retention.ms", "log.cleaner.delete.retention.ms", TypeLong, "86400000", 0, math.MaxInt64,
			"How long a tombstone remains after the first compaction pass that reaches it.",
			func(c *partition.Config, n int64) { c.Compaction.DeleteRetention = millis(n) }),
		integer("min.compaction.lag.ms", "log.cleaner.min.compaction.lag.ms", TypeLong, "0", 0, math.MaxInt64,
			"Age below which records are not compacted.",
			func(c *partition.Config, n int64) { c.Compaction.MinLag = millis(n) }),
		integer("max.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms", TypeLong, forever, 1, math.MaxInt64,
			"Age at which a record's segment is closed and compacted regardless of the dirty ratio.",
			func(c *partition.Config, n int64) { c.Compaction.MaxLag = millis(n) }),
		survivorSetting(),
	}
}

func survivorSetting() TopicSetting {
	return TopicSetting{
		Name: "strandline.compaction.survivor", Type: TypeString, Default: "offset", Valid: "offset, timestamp or header:NAME",
		Doc: "Which record of a key survives compaction: the one with the highest offset, timestamp or header value (8 bytes, signed, big-endian). The offset breaks ties.",
		check: func(v string) (string, error) {
			v = strings.TrimSpace(v)
			if name, ok := strings.CutPrefix(v, "header:"); ok && name != "" || v == "offset" || v == "timestamp" {
				return v, nil
			}
			return "", invalidValue("use offset, timestamp or header:NAME")
		},
		apply: func(c *partition.Config, v string) {
			c.Compaction.ByTimestamp = v == "timestamp"
			_, c.Compaction.ByHeader, _ = strings.Cut(v, ":")
		},
	}
}

// resolveCompaction applies the rules that involve several settings.
func (s *Table) resolveCompaction(config *partition.Config, deletes bool) {
	c := &config.Compaction
	c.Uncompacted = c.Uncompacted && !config.Keyed && cmp.Or(c.Policy.Module, c.Policy.Rules, c.Shadow.Module) != ""
	if c.On = config.Keyed || c.Uncompacted; !c.On {
		*c = partition.Compaction{MaxDropPercent: c.MaxDropPercent} // a dry run of a policy checks the limit
		return
	}
	c.Only = !deletes
	config.Local.SegmentAge = min(config.Local.SegmentAge, c.MaxLag)
	if c.MaxLag == math.MaxInt64 {
		c.MaxLag = 0
	}
	c.Shadow.Settings = cmp.Or(c.Shadow.Settings, c.Policy.Settings)
	s.resolveRules(c)
}
