package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// AlterConfigs changes the settings of a topic. With replace, it also removes the overrides that ops
// do not name, as Kafka's AlterConfigs does, except those that protect records.
func (b *Broker) AlterConfigs(ctx context.Context, topic string, ops []ConfigOp, replace, checkOnly bool) error {
	_, err := b.ChangeConfigs(ctx, topic, ops, replace, checkOnly)
	return err
}

// ChangeConfigs is AlterConfigs that also returns the overrides that the change removes although
// ops do not name them. They accompany an error too, if the change may have taken effect.
func (b *Broker) ChangeConfigs(
	ctx context.Context, topic string, ops []ConfigOp, replace, checkOnly bool,
) (reset []string, err error) {
	err = b.alterConfigs(ctx, topic, ops, replace, checkOnly, func(t control.Topic, next map[string]string) error {
		reset = topicconfig.UnnamedResets(t, ops, next)
		return nil
	})
	return reset, err
}

// alterConfigs is AlterConfigs with a last precondition on the topic and its new settings.
func (b *Broker) alterConfigs(
	ctx context.Context, topic string, ops []ConfigOp, replace, checkOnly bool,
	may func(t control.Topic, next map[string]string) error,
) error {
	const op = "alter configs"
	ops, tried, err := b.configs.CheckPolicy(ctx, topic, ops, replace)
	if err != nil {
		return err
	}
	var (
		before     control.Topic
		next       map[string]string
		leadersErr error
	)
	if slices.ContainsFunc(ops, func(o ConfigOp) bool { return o.Name == control.DisklessEnable }) {
		leadersErr = b.checkSwitchOnLeaders(ctx, topic)
	}
	decide := func(c *Catalog) error {
		t, ok := c.Topic(topic)
		if !ok {
			return tiers.E(tiers.UnknownTopicOrPartition, op, topic, "there is no such topic")
		}
		set, err := b.settings.Alter(op, t, ops, replace)
		if err == nil && checkOnly {
			err = b.o.Format.Check(b.settings.LevelOf(set))
		}
		if err == nil && topicconfig.Diskless(set) && !topicconfig.Diskless(t.Configs) {
			err = cmp.Or(b.switcher.checkSwitch(c.byName[topic], set, SwitchOptions{}), leadersErr)
		}
		if err == nil {
			err = may(t, set)
		}
		if err != nil {
			return err
		}
		if !checkOnly {
			b.configs.LiftQuarantine(t, ops)
		}
		if checkOnly || maps.Equal(set, t.Configs) {
			return errDone
		}
		if p := b.settings.PairOf(set); p != tried && p != b.settings.PairOf(t.Configs) {
			return tiers.E(tiers.Conflict, op, topic, "another request changed the topic's settings concurrently: review them and try again")
		}
		b.settings.MarkActivation(t.Configs, set, b.o.Format.Level(), b.o.Clock.Later(b.o.Now()))
		before, next = t, set
		return nil
	}
	attaches := !checkOnly && slices.ContainsFunc(ops, func(o ConfigOp) bool {
		return slices.Contains(topicconfig.PolicySettingNames(), o.Name) || o.Name == topicconfig.Rules
	})
	store := func(ctx context.Context) error {
		session, err := b.updates.following(func() error {
			if err := b.admitSettings(ctx, before.Configs, next); err != nil {
				return err
			}
			return b.o.Trash.BeforeChange(ctx, before, next)
		})
		if err != nil {
			return err
		}
		if topicconfig.Diskless(next) && !topicconfig.Diskless(before.Configs) {
			return b.switcher.beginSwitch(ctx, before, next)
		}
		_, err = b.o.Store.SetConfigs(ctx, session, before.ID, before.Rev, next)
		return err
	}
	change := func() error { return b.updates.changeWithPolicies(ctx, attaches, op, topic, decide, store) }
	err = b.draining(ctx, topic, false, change)
	if err != nil && !errors.Is(err, errDone) {
		return b.explainSwitchOff(ctx, topic, err)
	}
	setsHold := func(o ConfigOp) bool { return o.Name == topicconfig.LegalHold && o.Op != OpDelete }
	if !checkOnly && slices.ContainsFunc(ops, setsHold) {
		return b.awaitHold(ctx, topic)
	}
	return nil
}

// awaitHold returns an error if a deletion that preceded a legal hold may still complete.
func (b *Broker) awaitHold(ctx context.Context, topic string) error {
	t, ok := b.Catalog().Topic(topic)
	if !ok || b.configs.CheckHold("", t.Configs, topic) == nil {
		return nil // it was deleted, or is not held
	}
	if m := b.o.Cluster; m != nil {
		if err := m.AwaitApplied(ctx, cluster.Progress{Topics: t.Rev}); err != nil {
			return err
		}
	}
	_, errs := OnLeaders(ctx, b, ThroughElection, b.leaders.confirmHold, PartitionsOf(t), itself)
	for i, err := range errs {
		if leader := t.Partitions[i].Leader; err != nil && !b.o.Mesh.IsLocal(leader) {
			return fmt.Errorf("the legal hold is stored, but node %d has not confirmed it; repeat the request: %w", leader, err)
		}
	}
	return cmp.Or(errs...)
}

func (b *Broker) confirmLocalHold(ctx context.Context, tp tiers.TopicPartition) (struct{}, error) {
	if e := b.Catalog().byName[tp.Topic]; e != nil && int(tp.Partition) < len(e.slots) && b.has(e.slots[tp.Partition].identity) {
		return struct{}{}, cmp.Or(b.o.suspended(), e.slots[tp.Partition].awaitConfigured(ctx))
	}
	return struct{}{}, nil
}

// TopicConfigs returns all settings of a topic, sorted by name.
func (b *Broker) TopicConfigs(topic string) ([]ConfigEntry, error) {
	t, ok := b.Catalog().Topic(topic)
	if !ok {
		return nil, tiers.E(tiers.UnknownTopicOrPartition, "describe configs", topic, "there is no such topic")
	}
	return b.settings.Describe(t.Configs), nil
}

// CleanupConfigOf describes a topic's retention and compaction, with this node's defaults. It is cheap enough for a
// list of all topics, because it omits the policy's deadline and the limits on merging.
// An import or a suspension of deletion overrides parts of the result.
func (b *Broker) CleanupConfigOf(t control.Topic) partition.Config {
	return b.settings.CleanupConfig(t.Configs)
}

// CleanupPolicyOf returns a topic's cleanup.policy, or else this node's default.
func (b *Broker) CleanupPolicyOf(t control.Topic) string {
	return b.settings.CleanupPolicyOf(t.Configs)
}

// NodeConfigs returns all settings of the node, sorted by name, under Kafka's names where they
// exist. The settings are read-only.
func (b *Broker) NodeConfigs() []ConfigEntry {
	return b.settings.DescribeNode(b.o.Settings)
}
