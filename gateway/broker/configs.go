package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/tiers"
)

// ConfigOp is one change of a setting.
type ConfigOp struct {
	Name  string
	Op    int8 // 0 set, 1 delete, 2 append, 3 subtract, as on the wire (KIP-339)
	Value *string
}

// The operations of ConfigOp.
const (
	OpSet int8 = iota
	OpDelete
	OpAppend
	OpSubtract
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
		reset = unnamedResets(t, ops, next)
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
	ops, tried, err := b.configs.checkPolicy(ctx, topic, ops, replace)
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
		set, err := b.settings.alter(op, t, ops, replace)
		if err == nil && checkOnly {
			err = b.o.Format.Check(b.settings.levelOf(set))
		}
		if err == nil && diskless(set) && !diskless(t.Configs) {
			err = cmp.Or(b.switcher.checkSwitch(c.byName[topic], set, SwitchOptions{}), leadersErr)
		}
		if err == nil {
			err = may(t, set)
		}
		if err != nil {
			return err
		}
		if !checkOnly {
			b.configs.liftQuarantine(t, ops)
		}
		if checkOnly || maps.Equal(set, t.Configs) {
			return errDone
		}
		if p := b.settings.pairOf(set); p != tried && p != b.settings.pairOf(t.Configs) {
			return tiers.E(tiers.Conflict, op, topic, "another request changed the topic's settings concurrently: review them and try again")
		}
		before, next = t, set
		return nil
	}
	attaches := !checkOnly && slices.ContainsFunc(ops, func(o ConfigOp) bool { return slices.Contains(policySettingNames(), o.Name) })
	store := func(ctx context.Context) error {
		if err := b.admitSettings(ctx, before.Configs, next); err != nil {
			return err
		}
		if diskless(next) && !diskless(before.Configs) {
			return b.switcher.beginSwitch(ctx, before, next)
		}
		_, err := b.o.Store.SetConfigs(ctx, b.updates.validated(), before.ID, before.Rev, next)
		return err
	}
	change := func() error { return b.updates.changeWithPolicies(ctx, attaches, op, topic, decide, store) }
	err = b.draining(ctx, topic, false, change)
	if err != nil && !errors.Is(err, errDone) {
		return b.explainSwitchOff(ctx, topic, err)
	}
	if !checkOnly && slices.ContainsFunc(ops, func(o ConfigOp) bool { return o.Name == legalHold && o.Op != OpDelete }) {
		return b.awaitHold(ctx, topic)
	}
	return nil
}

// awaitHold returns an error if a deletion that preceded a legal hold may still complete.
func (b *Broker) awaitHold(ctx context.Context, topic string) error {
	t, ok := b.Catalog().Topic(topic)
	if !ok || b.configs.checkHold("", t.Configs, topic) == nil {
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

// checkPolicy resolves and loads the policies of a change before the token is taken. The change
// itself reports other errors.
func (cf *configurator) checkPolicy(ctx context.Context, topic string, ops []ConfigOp, replace bool) ([]ConfigOp, pair, error) {
	ops, err := cf.resolve(ctx, ops)
	if err != nil {
		return nil, pair{}, err
	}
	t, ok := cf.catalog.Load().Topic(topic)
	if !ok {
		return ops, pair{}, nil // the change itself reports the error
	}
	ops = cf.ownSettings(ctx, t, ops)
	next, err := cf.settings.alter("alter configs", t, ops, replace)
	if err != nil {
		return ops, pair{}, nil //nolint:nilerr // as above
	}
	p, err := cf.try(ctx, t.Configs, next)
	if err == nil {
		err = cf.checkReplacing(ctx, t, next)
	}
	return ops, p, err
}

// alter returns the settings that a topic has after the operations. Errors name op.
func (s *topicSettings) alter(op string, t control.Topic, ops []ConfigOp, replace bool) (map[string]string, error) {
	next := maps.Clone(t.Configs)
	if replace {
		next, ops = s.startReplacement(t.Configs, ops)
	}
	seen := map[string]bool{}
	for _, o := range ops {
		if seen[o.Name] {
			return nil, tiers.E(tiers.InvalidRequest, op, t.Name, "setting %q is named twice", o.Name)
		}
		seen[o.Name] = true
		if (o.Name == previousPolicy || o.Name == previousCompaction) && o.Op == OpDelete {
			continue
		}
		setting, err := s.find(op, t.Name, o.Name)
		if err != nil {
			return nil, err
		}
		if err := s.alterOne(t.Name, setting, o, next); err != nil {
			return nil, err
		}
	}
	if err := s.alterDiskless(t, ops, next); err != nil {
		return nil, err
	}
	next = SetOf(control.Topic{Configs: next})
	// A topic that came from a cluster keeps a value that a single node would not accept.
	inSync, inherited := next[minInSync]
	if inherited = inherited && inSync == t.Configs[minInSync]; inherited {
		delete(next, minInSync)
	}
	next, err := s.check(op, t.Name, next)
	if err != nil {
		return nil, err
	}
	if inherited {
		next[minInSync] = inSync
	}
	s.remember(t.Configs, next)
	if seen[previousCompaction] {
		delete(next, previousCompaction)
	}
	if seen[previousPolicy] {
		s.clearRollback(next, seen[policySettings])
	}
	if mark, ok := t.Configs[control.Rewritten]; ok {
		next[control.Rewritten] = mark
	}
	if s.inheritsDiskless(t, ops) {
		next[inheritedDiskless] = "true"
	}
	return next, cmp.Or(keepImport(op, t, next), s.checkRewritable(op, t, next), s.checkRemoteStays(t, next))
}

func (s *topicSettings) alterOne(place string, t *TopicSetting, o ConfigOp, next map[string]string) error {
	const op = "alter configs"
	if o.Op == OpDelete {
		delete(next, o.Name)
		return nil
	}
	if o.Value == nil {
		return tiers.E(tiers.InvalidRequest, op, place, "setting %q has no value", o.Name)
	}
	switch o.Op {
	case OpSet:
		next[o.Name] = *o.Value
		return nil
	case OpAppend, OpSubtract:
	default:
		return tiers.E(tiers.InvalidRequest, op, place, "setting %q: unknown operation %d", o.Name, o.Op)
	}
	if t.Type != TypeList {
		return tiers.E(tiers.InvalidConfig, op, place, "setting %q is not a list, so APPEND and SUBTRACT do not apply: use SET", o.Name)
	}
	now, _ := s.value(t, next)
	have := words(now)
	given := words(*o.Value)
	have = slices.DeleteFunc(have, func(w string) bool { return slices.Contains(given, w) })
	if o.Op == OpAppend {
		have = append(have, given...)
	}
	next[o.Name] = strings.Join(have, ",")
	return nil
}

// errSwitchOff rejects a request that disables remote storage without stating what happens to
// remote-only records.
var errSwitchOff = errors.New("remote.storage.enable=false needs confirmation")

// checkRemoteStays allows disabling remote storage only together with remote.log.delete.on.disable
// (KIP-950).
func (s *topicSettings) checkRemoteStays(t control.Topic, next map[string]string) error {
	if !s.remote(t.Configs) || s.remote(next) {
		return nil
	}
	if v, _ := s.value(s.byName["remote.log.delete.on.disable"], next); v == "true" && next[enableRemote] == "false" {
		return nil
	}
	return tiers.E(tiers.InvalidConfig, "alter configs", t.Name, "%w", errSwitchOff)
}

// ConfigEntry is a setting as DescribeConfigs shows it.
type ConfigEntry struct {
	Name      string
	Value     string
	Source    int8 // ConfigSource on the wire: 1 topic, 4 static broker, 5 default
	ReadOnly  bool
	Sensitive bool
	Type      int8 // ConfigType on the wire: 1 boolean, 2 string, 3 int, 5 long, 6 double, 7 list
	Doc       string
	Synonyms  []ConfigSynonym
}

// ConfigSynonym is another place where a setting's value could come from.
type ConfigSynonym struct {
	Name, Value string
	Source      int8
}

// TopicConfigs returns all settings of a topic, sorted by name.
func (b *Broker) TopicConfigs(topic string) ([]ConfigEntry, error) {
	t, ok := b.Catalog().Topic(topic)
	if !ok {
		return nil, tiers.E(tiers.UnknownTopicOrPartition, "describe configs", topic, "there is no such topic")
	}
	return b.settings.describe(t.Configs), nil
}

// describe lists every setting with its sources, the effective one first.
func (s *topicSettings) describe(set map[string]string) []ConfigEntry {
	out := make([]ConfigEntry, len(s.list))
	for i := range s.list {
		t := &s.list[i]
		e := ConfigEntry{Name: t.Name, Type: t.Type, Doc: t.Doc, Synonyms: s.synonyms(t)}
		e.Value, e.Source = s.value(t, set)
		if e.Source == SourceTopic {
			e.Synonyms = slices.Insert(e.Synonyms, 0, ConfigSynonym{t.Name, e.Value, SourceTopic})
		}
		out[i] = e
	}
	return out
}

// synonyms returns the node's and the built-in default of a setting.
func (s *topicSettings) synonyms(t *TopicSetting) []ConfigSynonym {
	name := t.Broker
	if name == "" {
		name = t.Name
	}
	out := make([]ConfigSynonym, 0, 3)
	if v, ok := s.static[t.Name]; ok {
		out = append(out, ConfigSynonym{name, v, SourceStatic})
	}
	return append(out, ConfigSynonym{name, t.Default, SourceDefault})
}

// NodeConfigs returns all settings of the node, sorted by name, under Kafka's names where they
// exist. The settings are read-only.
func (b *Broker) NodeConfigs() []ConfigEntry {
	out := slices.Clone(b.o.Settings)
	for i := range b.settings.list {
		t := &b.settings.list[i]
		if t.Broker == "" {
			continue
		}
		e := ConfigEntry{Name: t.Broker, Type: t.Type, Doc: t.Doc, ReadOnly: true, Synonyms: b.settings.synonyms(t)}
		e.Value, e.Source = b.settings.value(t, nil)
		out = append(out, e)
	}
	slices.SortFunc(out, func(a, b ConfigEntry) int { return strings.Compare(a.Name, b.Name) })
	return out
}
