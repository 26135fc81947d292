package broker

import (
	"context"

	"github.com/strandline-io/strandline/gateway/internal/format"
)

// Format returns the gate of the format level.
func (b *Broker) Format() *format.Gate { return b.o.Format }

// since marks a setting that releases below a format level do not know. They would ignore it, so
// the nodes of a cluster would treat the topic differently.
func (t TopicSetting) since(level format.Level) TopicSetting {
	t.level = level
	return t
}

// addedBelow marks the values of an integer setting that 0.2.0 rejects or misreads.
func (t TopicSetting) addedBelow(low int64) TopicSetting {
	t.added = func(value string) bool { return integerOrZero(value) < low }
	return t
}

// levelOf returns the format level that the settings in set need.
func (s *topicSettings) levelOf(set map[string]string) format.Level {
	level := format.Base
	if diskless(set) && s.config(set).Keyed { // 0.2.0 would rewrite records that are still in the WAL
		level = format.RecordPolicies
	}
	if set[importSource] != "" {
		level = max(level, format.Imports)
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

// admitSettings is the last check before the settings in set are stored. It raises the format level
// if they need it.
func (b *Broker) admitSettings(ctx context.Context, before, set map[string]string) error {
	if err := b.configs.checkPoliciesExist(ctx, before, set); err != nil {
		return err
	}
	return b.o.Format.Require(ctx, b.settings.levelOf(set))
}
