package broker

import (
	"context"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// Policies is the catalog of policy modules. Package policies implements it.
type Policies interface {
	partition.Policies

	// Resolve returns the digest of the module with the given name.
	Resolve(ctx context.Context, name string) (digest string, err error)
	// Name returns the NAME@VERSION of a module, empty if it cannot be read.
	Name(ctx context.Context, digest string) string
	// Try loads the policy and returns why a topic cannot use it, or nil.
	Try(ctx context.Context, p partition.Policy) error
	// Forgive releases a module from quarantine.
	Forgive(digest string)
	// Has returns an error if the module does not exist.
	Has(ctx context.Context, digest string) error
	// Delete removes an unused module.
	Delete(ctx context.Context, digest string) error
}

// PolicyOf returns a topic's current and previous retention policies.
func (b *Broker) PolicyOf(t control.Topic) (now, before partition.Policy) {
	return b.configs.PolicyOf(t)
}

// ShadowOf returns a topic's shadow retention policy.
func (b *Broker) ShadowOf(t control.Topic) partition.Policy {
	return b.settings.PairOf(t.Configs).Shadow
}

// RollbackPolicy exchanges a topic's retention policy and its settings with the previous ones, and
// returns the restored policy.
func (b *Broker) RollbackPolicy(ctx context.Context, topic string) (partition.Policy, error) {
	const op = "roll back policy"
	t, ok := b.Catalog().Topic(topic)
	if !ok {
		return partition.Policy{}, tiers.E(tiers.UnknownTopicOrPartition, op, topic, "there is no such topic")
	}
	now, before := b.PolicyOf(t)
	if before == (partition.Policy{}) {
		return partition.Policy{}, tiers.E(tiers.Conflict, op, topic,
			"the topic has no previous retention policy to roll back to: unset %s to use retention.* instead",
			topicconfig.PolicyModule)
	}
	return before, b.restorePolicy(ctx, op, topic, now, before)
}

// restorePolicy replaces the topic's policy if it is still from.
func (b *Broker) restorePolicy(ctx context.Context, op, topic string, from, to partition.Policy) error {
	ops := topicconfig.RestoreRetention(to)
	return b.alterConfigs(ctx, topic, ops, false, false, func(t control.Topic, _ map[string]string) error {
		if now, _ := b.PolicyOf(t); now != from {
			return tiers.E(tiers.Conflict, op, topic, "another request changed the topic's retention policy concurrently")
		}
		return nil
	})
}

// RevertPolicy restores the previous policy if the topic still has from and the previous one
// worked. Otherwise it returns the zero Policy.
//
// Deprecated: A node no longer rolls back a retention policy by itself.
func (b *Broker) RevertPolicy(ctx context.Context, topic string, from partition.Policy, worked func(partition.Policy) bool) (to partition.Policy, err error) {
	t, _ := b.Catalog().Topic(topic)
	now, before := b.PolicyOf(t)
	if now != from || before == (partition.Policy{}) || !worked(before) {
		return to, nil
	}
	return before, b.restorePolicy(ctx, "revert policy", topic, from, before)
}

// CompactionPolicyOf returns a topic's compaction policy, its shadow policy and the policy that a
// rollback restores.
func (b *Broker) CompactionPolicyOf(t control.Topic) (active, shadow, previous partition.Policy) {
	return b.configs.CompactionPolicyOf(t)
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
	if to == (partition.Policy{}) {
		return tiers.E(tiers.Conflict, op, topic,
			"the topic has no previous compaction policy; to turn off its rules and module, run "+
				"`strandline policy deactivate %s --kind compaction`", topic)
	}
	return b.restoreCompaction(ctx, op, topic, from, to)
}

// RevertCompactionPolicy is RevertPolicy for the compaction policy. Only modules fail, so it never
// changes the rules, which the operator may have withdrawn.
func (b *Broker) RevertCompactionPolicy(ctx context.Context, topic string, from partition.Policy, worked func(partition.Policy) bool) (to partition.Policy, err error) {
	t, _ := b.Catalog().Topic(topic)
	active, _, previous := b.CompactionPolicyOf(t)
	sameRules := previous.Rules == active.Rules && (active.Rules == "" || previous.Format == active.Format)
	if active != from || previous == (partition.Policy{}) || !sameRules || !worked(previous) {
		return to, nil
	}
	return previous, b.restoreCompaction(ctx, "revert compaction policy", topic, from, previous)
}

// restoreCompaction replaces the topic's compaction policy if it is still from.
func (b *Broker) restoreCompaction(ctx context.Context, op, topic string, from, to partition.Policy) error {
	ops := topicconfig.RestoreCompaction(from, to)
	return b.alterConfigs(ctx, topic, ops, false, false, func(t control.Topic, _ map[string]string) error {
		if now, _, _ := b.CompactionPolicyOf(t); now != from {
			return tiers.E(tiers.Conflict, op, topic, "the topic's compaction policy was changed concurrently by another request")
		}
		return nil
	})
}
