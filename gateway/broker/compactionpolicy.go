package broker

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

const (
	compactionModule   = "strandline.compaction.policy"
	compactionConfig   = compactionModule + ".config"
	compactionShadow   = compactionModule + ".shadow"
	uncompactedPolicy  = compactionModule + ".uncompacted"
	previousCompaction = compactionModule + ".previous" // not a setting; see previousPolicy
)

func compactionPolicySettings() []TopicSetting {
	return []TopicSetting{
		policyName(compactionModule, "Policy that decides which records survive compaction, by name, NAME@VERSION or digest. The digest is stored. If empty, the latest record of each key is kept.",
			func(c *partition.Config, v string) { c.Compaction.Policy.Module = v }),
		policyConfig(compactionConfig, "Settings of strandline.compaction.policy. They are kept when another version of that policy is activated, and cleared for a different policy.",
			func(c *partition.Config, v string) { c.Compaction.Policy.Settings = cmp.Or(v, "{}") }),
		policyName(compactionShadow, "Compaction policy that runs in every pass without effect. strandline policy status counts the records that it decides differently.",
			func(c *partition.Config, v string) { c.Compaction.Shadow.Module = v }),
		policyConfig(compactionShadow+".config", "Settings of strandline.compaction.policy.shadow. If empty, the settings of strandline.compaction.policy apply.",
			func(c *partition.Config, v string) { c.Compaction.Shadow.Settings = v }),
		dataSetSetting(compactionModule, func(c *partition.Config, v string) { c.Compaction.Policy.DataSet = v }),
		dataSetSetting(compactionShadow, func(c *partition.Config, v string) { c.Compaction.Shadow.DataSet = v }),
		boolean(uncompactedPolicy, "", "false",
			"Whether strandline.compaction.policy also runs if cleanup.policy does not include compact. "+
				"No record is superseded then, and only the policy's verdicts change the log.",
			func(c *partition.Config, on bool) { c.Compaction.Uncompacted = on }).since(format.RecordPolicies),
		integer(compactionModule+".max.percent", "", TypeInt, "90", 0, 100,
			"Largest share of a partition's live values that a compaction policy may drop or replace at once. Above it, the pass fails. Superseded records and tombstones do not count.",
			func(c *partition.Config, n int64) { c.Compaction.MaxDropPercent = int(n) }),
		integer(compactionModule+".interval.ms", "", TypeLong, "86400000", 0, math.MaxInt64,
			"Longest time between two passes with a compaction policy, so that time-based rules also apply to idle partitions. 0: no limit.",
			func(c *partition.Config, n int64) { c.Compaction.PolicyInterval = millis(n) }),
		integer(compactionModule+".probation.ms", "", TypeLong, "900000", 0, math.MaxInt64,
			"Length of the trial period after a change of the compaction policy, a restart or a leader change. In this period, a background pass in which the policy would drop a live value or replace a record changes nothing and is only recorded in the policy journal. strandline topic compact is not delayed.",
			func(c *partition.Config, n int64) { c.Compaction.Probation = millis(n) }),
	}
}

// policySettingNames returns the settings whose value is a policy or a data set.
func policySettingNames() []string {
	return []string{policyModule, shadowModule, compactionModule, compactionShadow, compactionDataSet, shadowDataSet}
}

// CompactionPolicyOf returns a topic's compaction policy, its shadow policy and the policy that a
// rollback restores.
func (b *Broker) CompactionPolicyOf(t control.Topic) (active, shadow, previous partition.Policy) {
	return b.configs.compactionPolicyOf(t)
}

func (cf *configurator) compactionPolicyOf(t control.Topic) (active, shadow, previous partition.Policy) {
	c := cf.settings.config(t.Configs).Compaction
	previous.Module, previous.Settings, _ = strings.Cut(t.Configs[previousCompaction], " ")
	previous.Module, previous.DataSet, _ = strings.Cut(previous.Module, "/")
	return c.Policy, c.Shadow, previous
}

// broughtCompaction returns the compaction policies that a change adds to a topic.
func (s *topicSettings) broughtCompaction(before, next map[string]string) []partition.Policy {
	now, was := s.config(next).Compaction, s.config(before).Compaction
	return slices.DeleteFunc([]partition.Policy{now.Policy, now.Shadow}, func(p partition.Policy) bool {
		return p.Module == "" || p == was.Policy || p == was.Shadow
	})
}

// tryCompaction loads the compaction policies that a change adds, to validate them.
func (cf *configurator) tryCompaction(ctx context.Context, before, next map[string]string) error {
	for _, p := range cf.settings.broughtCompaction(before, next) {
		if cf.o.Policies == nil || cf.o.Cleaner.Policies == nil {
			return errNoPolicies(p.Module)
		}
		if err := cf.o.Cleaner.Policies.TryCompaction(ctx, p); err != nil {
			return err
		}
	}
	return nil
}

// RollbackCompactionPolicy exchanges a topic's compaction policy with the previous one. It does not
// restore removed records.
func (b *Broker) RollbackCompactionPolicy(ctx context.Context, topic string) error {
	const op = "roll back compaction policy"
	t, ok := b.Catalog().Topic(topic)
	if !ok {
		return tiers.E(tiers.UnknownTopicOrPartition, op, topic, "there is no such topic")
	}
	from, _, to := b.CompactionPolicyOf(t)
	if to.Module == "" {
		return tiers.E(tiers.Conflict, op, topic, "the topic has no previous compaction policy; unset %s to compact without one", compactionModule)
	}
	return b.restoreCompaction(ctx, op, topic, from, to)
}

// RevertCompactionPolicy is RevertPolicy for the compaction policy.
func (b *Broker) RevertCompactionPolicy(ctx context.Context, topic string, from partition.Policy, worked func(partition.Policy) bool) (to partition.Policy, err error) {
	t, _ := b.Catalog().Topic(topic)
	active, _, previous := b.CompactionPolicyOf(t)
	if active != from || previous.Module == "" || !worked(previous) {
		return to, nil
	}
	return previous, b.restoreCompaction(ctx, "revert compaction policy", topic, from, previous)
}

// restoreCompaction replaces the topic's compaction policy if it is still from.
func (b *Broker) restoreCompaction(ctx context.Context, op, topic string, from, to partition.Policy) error {
	ops := []ConfigOp{{Name: compactionModule, Value: &to.Module}, {Name: compactionConfig, Value: &to.Settings}}
	ops = append(ops, ConfigOp{Name: compactionDataSet, Value: &to.DataSet})
	return b.alterConfigs(ctx, topic, ops, false, false, func(t control.Topic, _ map[string]string) error {
		if now, _, _ := b.CompactionPolicyOf(t); now != from {
			return tiers.E(tiers.Conflict, op, topic, "the topic's compaction policy was changed concurrently by another request")
		}
		return nil
	})
}
