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

// levelOf returns the format level that the settings in set need.
func (s *topicSettings) levelOf(set map[string]string) format.Level {
	level := format.Base
	if diskless(set) && s.config(set).Keyed { // 0.2.0 would rewrite records that are still in the WAL
		level = format.RecordPolicies
	}
	for name := range set {
		if t := s.byName[name]; t != nil {
			level = max(level, t.level)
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
