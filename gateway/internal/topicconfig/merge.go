package topicconfig

import (
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers/partition"
)

const (
	mergeMode      = "strandline.merge"
	maxMergedBytes = 128 << 20
	// mergedShare is how many merged segments retention keeps at least. It deletes whole segments, so
	// merging makes it keep at most a tenth more.
	mergedShare = 10
)

func mergeSettings() []TopicSetting {
	return []TopicSetting{
		oneOf(mergeMode, "", "auto", []string{"auto", "always", "never"},
			"Whether small segments in the bucket are merged. auto: unless the topic has a custom retention policy. "+
				"Compaction merges segments regardless.",
			func(c *partition.Config, v string) { c.Merging.On = v != "never" }).since(format.Merging),
	}
}

// resolveMerging derives the limits on merged segments from the resolved retention.
func (s *Table) resolveMerging(c *partition.Config, set map[string]string) {
	value := func(name string) string {
		v, _ := s.value(s.byName[name], set)
		return v
	}
	m, total, unset := &c.Merging, c.Retention.Total, strconv.Itoa(sameAsTotal)
	m.KeepLocal = value("local.retention.ms") != unset || value("local.retention.bytes") != unset
	switch name, builtIn := strings.CutPrefix(c.Retention.Policy.Module, "builtin:"); {
	case name == "tiered-age":
		m.KeepLocal, total.Age = true, tieredAgeExpiry(c.Retention.Policy.Settings)
	case name == "local-first":
		m.KeepLocal = true
	case name != "" && !builtIn: // the module sees segments, and may count them
		m.On = value(mergeMode) == "always"
	}
	m.Span, m.Bytes = c.Local.SegmentAge, min(maxMergedBytes, c.Local.SegmentBytes)
	// Every pass rewrites the segment whose records are reaching a rule's age limit.
	facts := s.rules.facts(c.Compaction.Policy.Rules)
	if (facts.shortestAge > 0 || facts.computesAges) && value(mergeMode) != "always" {
		m.Span = min(m.Span, 24*time.Hour)
	}
	if total.Age >= 0 {
		m.Span, m.Retention = min(m.Span, total.Age/mergedShare), total.Age
	}
	if total.Bytes >= 0 {
		m.Bytes = min(m.Bytes, total.Bytes/mergedShare)
	}
}

// tieredAgeExpiry returns the age at which the built-in policy tiered-age expires records.
func tieredAgeExpiry(settings string) time.Duration {
	values := map[string]int64{}
	_ = json.Unmarshal([]byte(settings), &values) // a policy with invalid settings expires nothing
	if ms, ok := values["expire_ms"]; ok {
		return age(ms)
	}
	return 30 * 24 * time.Hour
}
