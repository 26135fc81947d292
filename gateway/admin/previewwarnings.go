package admin

// Warnings about the effects of a policy that the counts of its preview do not show.

import (
	"context"
	"fmt"
	"slices"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers/partition"
)

// policyWarnings checks the policies that a topic would have after a change against its other settings.
func (s *Server) policyWarnings(ctx context.Context, topic string, ops []broker.ConfigOp, p *broker.Preview) []string {
	names := func(setting string) bool {
		return slices.ContainsFunc(ops, func(o broker.ConfigOp) bool { return o.Name == setting })
	}
	out := s.ruleWarnings(ctx, p.After)
	r := p.After.Retention
	if r.Total.Age < 0 && (r.Policy != p.Before.Retention.Policy || names("retention.ms")) && s.hasOwnAge(ctx, r.Policy) {
		out = append(out, "retention.ms=-1 does not keep the records, because the retention policy decides what expires")
	}
	c := p.After.Compaction
	if c.Policy == p.Before.Compaction.Policy || !s.changesLiveRecords(ctx, c.Policy) {
		return out
	}
	t, _ := s.o.Broker.Catalog().Topic(topic) // a deleted topic has no settings
	if t.Configs[topicconfig.MaxPercent] != "" && !names(topicconfig.MaxPercent) {
		out = append(out, fmt.Sprintf("the topic still has %s=%d, so a pass may change up to %[2]d%% of the records; "+
			"--max-percent sets another limit", topicconfig.MaxPercent, c.MaxDropPercent))
	}
	if c.MaxDropPercent < 100 && s.isEmpty(ctx, t) {
		out = append(out, fmt.Sprintf("the topic has no records to try the policy on; if it drops or redacts more than "+
			"%d%% of new records, every pass fails and they stay unchanged; to allow that, pass --max-percent 100 (%s)",
			c.MaxDropPercent, topicconfig.MaxPercent))
	}
	return out
}

// forecastWarnings qualifies the counts of a retention policy.
func forecastWarnings(effects []broker.Effect) []string {
	if !slices.ContainsFunc(effects, func(e broker.Effect) bool { return e.Interdependent }) {
		return nil
	}
	return []string{"fewer records may expire than shown: the policy decides by the size of the topic or the free " +
		"disk space, and each partition is counted as if the others kept all their records"}
}

// hasOwnAge reports whether a retention policy may expire records regardless of retention.ms.
func (s *Server) hasOwnAge(ctx context.Context, p partition.Policy) bool {
	obeying := []string{"", "builtin:time-size", "builtin:local-first", "builtin:keep-while-unread"}
	return !slices.Contains(obeying, p.Module) && s.o.Policies.Inspect(ctx, p.Module).Manifest.Asks(plugins.MayExpire)
}

// changesLiveRecords reports whether a compaction policy can do anything that the percentage limit counts.
func (s *Server) changesLiveRecords(ctx context.Context, p partition.Policy) bool {
	if p.Rules != "" || p.Module == "" {
		return p.Rules != ""
	}
	m := s.o.Policies.Inspect(ctx, p.Module).Manifest
	return m.Asks(plugins.MayDropLatest) || m.Asks(plugins.MayReplace)
}

func (s *Server) isEmpty(ctx context.Context, t control.Topic) bool {
	statuses, errs := s.o.Broker.Statuses(ctx, broker.PartitionsOf(t))
	for i, status := range statuses {
		if errs[i] != nil || status.Marks.LogStart < status.Marks.LastStable {
			return false
		}
	}
	return true
}

func (s *Server) ruleWarnings(ctx context.Context, c partition.Config) []string {
	p, retention := c.Compaction.Policy, c.Retention.Total.Age
	if p.Rules == "" {
		return nil
	}
	if c.Retention.Policy != (partition.Policy{}) {
		retention = -1
	}
	warnings, err := s.o.Policies.RuleWarnings(ctx, p.Rules, p.DataSet, retention)
	if err != nil {
		return []string{"the rules could not be checked: " + err.Error()}
	}
	return warnings
}

// delayWarnings names the settings that hold up the changes of a policy.
func delayWarnings(kind plugins.Kind, c partition.Config) (out []string) {
	if c.Retention.LegalHold {
		out = append(out, "no record changes while the topic is on legal hold ("+topicconfig.LegalHold+")")
	}
	if groups := c.Retention.Groups; groups != "" {
		out = append(out, "a policy removes records only after these protected groups have read them: "+groups)
	}
	if kind == plugins.Compaction && c.Compaction.MinLag > 0 {
		out = append(out, "records change only once they are older than min.compaction.lag.ms")
	}
	return out
}
