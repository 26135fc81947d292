package topicconfig

import "github.com/strandline-io/strandline/gateway/internal/format"

// since marks a setting that releases below a format level do not know. They would ignore it, so
// the nodes of a cluster would treat the topic differently.
func (t TopicSetting) since(level format.Level) TopicSetting {
	t.level = level
	return t
}

// addedBelow marks the values of an integer setting that 0.2.0 rejects or misreads.
func (t TopicSetting) addedBelow(low int64) TopicSetting {
	t.added = func(value string) bool { return IntegerOrZero(value) < low }
	return t
}

// LevelOf returns the format level that the settings in set need.
func (s *Table) LevelOf(set map[string]string) format.Level {
	level := format.Base
	if Diskless(set) && s.Config(set).Keyed { // 0.2.0 would rewrite records that are still in the WAL
		level = format.RecordPolicies
	}
	if set[ImportSource] != "" {
		level = max(level, format.Imports)
	}
	if s.rules.facts(set[Rules]).extended {
		level = max(level, format.ExtendedRules)
	}
	for name, value := range set {
		t := s.byName[name]
		if t != nil {
			level = max(level, t.level)
		}
		if name == inheritedDiskless || t != nil && t.added != nil && t.added(value) {
			level = max(level, format.KafkaValues)
		}
	}
	return level
}

// SetLevel makes a setting need a format level. It must precede any other use of the table.
func (s *Table) SetLevel(name string, level format.Level) { s.byName[name].level = level }
