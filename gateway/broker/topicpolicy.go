package broker

import (
	"cmp"
	"context"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

const (
	legalHold      = "strandline.legal.hold"
	policyModule   = "strandline.retention.policy"
	policySettings = "strandline.retention.policy.config"
	shadowModule   = "strandline.retention.policy.shadow"
	shadowSettings = "strandline.retention.policy.shadow.config"
	// previousPolicy is not a setting: alter keeps there what RollbackPolicy goes back
	// to, "DIGEST SETTINGS". It is where settings are, so that it survives what they do,
	// and can be unset, so that nothing needs the module any more (forget).
	previousPolicy = "strandline.retention.policy.previous"
)

// digestForm is how a policy is kept: a module by its digest, one that is part of the
// program by its name.
var digestForm = regexp.MustCompile(`^(sha256:[0-9a-f]{64}|builtin:[a-z-]+)$`)

// Policies is the catalog of retention policies. *policies.Catalog is the one of the
// product.
type Policies interface {
	partition.Policies

	// Resolve returns the digest of the module that a name means.
	Resolve(ctx context.Context, name string) (digest string, err error)
	// Name returns the NAME@VERSION of a module, empty if it cannot be read.
	Name(ctx context.Context, digest string) string
	// Try returns why no topic can have the policy, nil if one can.
	Try(ctx context.Context, p partition.Policy) error
	// Forgive has a module asked again that is in quarantine.
	Forgive(digest string)
	// Has returns why there is no such module any more, nil if there is.
	Has(ctx context.Context, digest string) error
	// Delete removes a module that nobody needs.
	Delete(ctx context.Context, digest string) error
}

// policyName is a setting that names a policy.
func policyName(name, doc string, apply func(*partition.Config, string)) TopicSetting {
	return TopicSetting{
		Name: name, Type: TypeString, Valid: "name or digest of a policy", Doc: doc, apply: apply,
		check: func(v string) (string, error) {
			if v = strings.TrimSpace(v); v != "" && !digestForm.MatchString(v) {
				return "", refusal("not the digest of a module: sha256: and 64 hexadecimal digits")
			}
			return v, nil
		},
	}
}

// policyConfig is a setting that has the settings of a policy.
func policyConfig(name, doc string, apply func(*partition.Config, string)) TopicSetting {
	return TopicSetting{
		Name: name, Type: TypeString, Valid: "a JSON object", Doc: doc, apply: apply,
		check: func(v string) (string, error) {
			if v = strings.TrimSpace(v); v == "" {
				return "", nil
			}
			out, err := plugins.Canonical([]byte(v), plugins.DefaultLimits().ConfigBytes)
			return string(out), err
		},
	}
}

func decidingSettings() []TopicSetting {
	groups := list("strandline.retention.protected.groups",
		"Consumer groups that must have read a record before it expires, whatever limits or policies say. A group that has committed nothing has read nothing. Deletions by hand do not look at it.")
	groups.apply = func(c *partition.Config, v string) { c.Retention.Groups = v }
	return []TopicSetting{
		policyName(policyModule, "Policy that decides what expires and what leaves local disk, instead of retention.* and local.retention.*: a module that was pushed with "+
			"strandline policy push, by name, NAME@VERSION or digest, or one that is part of the program (strandline policy list). The digest is kept. Empty: none.",
			func(c *partition.Config, v string) { c.Retention.Policy.Module = v }),
		policyConfig(policySettings, "Settings of strandline.retention.policy, as it documents them. Another version of the same policy keeps them, one of another name does not get them.",
			func(c *partition.Config, v string) { c.Retention.Policy.Settings = cmp.Or(v, "{}") }),
		policyName(shadowModule, "Policy that is asked beside strandline.retention.policy and decides nothing: strandline policy status shows where it would.",
			func(c *partition.Config, v string) { c.Retention.Shadow.Module = v }),
		policyConfig(shadowSettings, "Settings of strandline.retention.policy.shadow. Empty: those of strandline.retention.policy.",
			func(c *partition.Config, v string) { c.Retention.Shadow.Settings = v }),
		groups,
		boolean(legalHold, "", "false",
			"Whether the topic is on legal hold: no record expires, and DeleteRecords, purges and the deletion of the topic are refused (POLICY_VIOLATION).",
			func(c *partition.Config, on bool) { c.Retention.LegalHold = on }),
		integer("strandline.retention.policy.min.ms", "", TypeLong, "0", 0, math.MaxInt64,
			"Age in milliseconds below which no policy can let records expire.",
			func(c *partition.Config, n int64) { c.Retention.Envelope.MinAge = millis(n) }),
		integer("strandline.retention.policy.min.bytes", "", TypeLong, "0", 0, math.MaxInt64,
			"Bytes of a partition that no policy can let expire.",
			func(c *partition.Config, n int64) { c.Retention.Envelope.MinBytes = n }),
		integer("strandline.retention.policy.max.percent", "", TypeInt, "10", 0, 100,
			"How much of a partition, in percent of its segments and bytes, a policy can let expire in one pass, and a third of what it can in an hour; one segment always.",
			func(c *partition.Config, n int64) { c.Retention.Envelope.Percent = int(n) }),
		integer("strandline.retention.policy.grace.ms", "", TypeLong, "86400000", 0, math.MaxInt64,
			"Milliseconds for which the bucket keeps what a policy let expire. It is out of the log at once. 0: it is deleted at once, too.",
			func(c *partition.Config, n int64) { c.Retention.Envelope.Grace = millis(n) }),
	}
}

// policyOf is the policy that settings mean.
func (s *topicSettings) policyOf(set map[string]string) partition.Policy {
	return s.config(set).Retention.Policy
}

// PolicyOf returns the policy that a topic has, and the one that it had before.
func (b *Broker) PolicyOf(t control.Topic) (now, before partition.Policy) {
	return b.configs.policyOf(t)
}

func (cf *configurator) policyOf(t control.Topic) (now, before partition.Policy) {
	before.Module, before.Settings, _ = strings.Cut(t.Configs[previousPolicy], " ")
	return cf.settings.policyOf(t.Configs), before
}

// ShadowOf returns the policy that is asked beside that of a topic.
func (b *Broker) ShadowOf(t control.Topic) partition.Policy {
	return b.settings.pairOf(t.Configs).shadow
}

// SetOf returns the settings of a topic that somebody has made.
func SetOf(t control.Topic) map[string]string {
	set := maps.Clone(t.Configs)
	delete(set, previousPolicy)
	delete(set, previousCompaction)
	return set
}

// pair is what a topic has of policies: the one that decides, and its shadow, for each kind.
type pair struct{ policy, shadow, compaction, compactionShadow partition.Policy }

func (s *topicSettings) pairOf(set map[string]string) pair {
	c := s.config(set)
	return pair{c.Retention.Policy, c.Retention.Shadow, c.Compaction.Policy, c.Compaction.Shadow}
}

// remember notes in next which policy a topic had, if it gets another one.
func (s *topicSettings) remember(before, next map[string]string) {
	was, now := s.pairOf(before), s.pairOf(next)
	rememberUnder(previousPolicy, was.policy, now.policy, before, next)
	rememberUnder(previousCompaction, was.compaction, now.compaction, before, next)
}

func rememberUnder(key string, was, now partition.Policy, before, next map[string]string) {
	switch {
	case was == now:
		if p, ok := before[key]; ok {
			next[key] = p
		}
	case was != (partition.Policy{}):
		next[key] = was.Module + " " + was.Settings
	}
}

// forget has a topic go back to no policy, and takes out settings that are nobody's then.
// What the one before has put into the trash stays there, for which it still counts.
func (s *topicSettings) forget(next map[string]string, keepSettings bool) {
	if next[previousPolicy] != "" {
		next[previousPolicy] = " "
	}
	if s.policyOf(next) == (partition.Policy{}) && !keepSettings {
		delete(next, policySettings)
	}
}

// ownSettings adds to a change that gives a topic a policy of another name, and says
// nothing of settings, that those of the one before go. Another version keeps them, and so
// does what cannot be read: it is better refused than asked with settings that nobody wants.
func (cf *configurator) ownSettings(ctx context.Context, t control.Topic, ops []ConfigOp) []ConfigOp {
	from, before := cf.policyOf(t)
	ops = cf.dropSettings(ctx, t, ops, policyModule, from, before)
	from, _, before = cf.compactionPolicyOf(t)
	return cf.dropSettings(ctx, t, ops, compactionModule, from, before)
}

// dropSettings is ownSettings for one kind of policy, named by its setting.
func (cf *configurator) dropSettings(ctx context.Context, t control.Topic, ops []ConfigOp, module string, from, before partition.Policy) []ConfigOp {
	to, settings := "", module+".config"
	for _, o := range ops {
		switch {
		case o.Name == settings:
			return ops
		case o.Name == module && o.Op == OpSet && o.Value != nil:
			to = *o.Value
		}
	}
	if from.Module == "" && t.Configs[settings] == before.Settings { // else they were set since
		from = before
	}
	if to == "" || from.Module == "" || to == from.Module || cf.o.Policies == nil {
		return ops
	}
	was, _, _ := strings.Cut(cf.o.Policies.Name(ctx, from.Module), "@")
	is, _, _ := strings.Cut(cf.o.Policies.Name(ctx, to), "@")
	if was == "" || is == "" || was == is {
		return ops
	}
	return append(ops, ConfigOp{Name: settings, Op: OpDelete})
}

// resolve replaces names of policies by their digests. It may ask the bucket.
func (cf *configurator) resolve(ctx context.Context, ops []ConfigOp) ([]ConfigOp, error) {
	out := slices.Clone(ops)
	for i, o := range ops {
		if !slices.Contains(policySettingNames(), o.Name) || o.Op != OpSet || o.Value == nil || *o.Value == "" || digestForm.MatchString(*o.Value) {
			continue
		}
		if cf.o.Policies == nil {
			return nil, errNoPolicies(*o.Value)
		}
		digest, err := cf.o.Policies.Resolve(ctx, *o.Value)
		if err != nil {
			return nil, err
		}
		out[i].Value = &digest
	}
	return out, nil
}

// forgive has the policy asked again that a change names although the topic has it, or has
// it beside its own: who takes it over was not tried anew.
func (cf *configurator) forgive(t control.Topic, ops []ConfigOp) {
	for _, o := range ops {
		if (o.Name == policyModule || o.Name == compactionModule) && o.Op == OpSet && o.Value != nil && *o.Value != "" && cf.o.Policies != nil &&
			(*o.Value == t.Configs[o.Name] || *o.Value == t.Configs[o.Name+".shadow"]) {
			cf.o.Policies.Forgive(*o.Value)
		}
	}
}

// resolveConfigs is resolve for the settings of a new topic.
func (cf *configurator) resolveConfigs(ctx context.Context, configs map[string]*string) (map[string]*string, error) {
	var ops []ConfigOp
	for _, name := range policySettingNames() {
		ops = append(ops, ConfigOp{Name: name, Value: configs[name]})
	}
	ops, err := cf.resolve(ctx, ops)
	if err != nil {
		return nil, err
	}
	out := maps.Clone(configs)
	for _, o := range ops {
		if o.Value != nil {
			out[o.Name] = o.Value
		}
	}
	return out, nil
}

func errNoPolicies(name string) error {
	return tiers.E(tiers.InvalidConfig, "attach policy", name, "this node runs no policies")
}

// try sees that a topic can have the policies that next means, but for those that it has.
func (cf *configurator) try(ctx context.Context, before, next map[string]string) (pair, error) {
	now := cf.settings.pairOf(next)
	for _, p := range cf.settings.brought(before, next) {
		if cf.o.Policies == nil {
			return now, errNoPolicies(p.Module)
		}
		if err := cf.o.Policies.Try(ctx, p); err != nil {
			return now, err
		}
	}
	return now, cf.tryCompaction(ctx, before, next)
}

// brought returns the policies that a change of settings brings to a topic.
func (s *topicSettings) brought(before, next map[string]string) []partition.Policy {
	now, was := s.pairOf(next), s.pairOf(before)
	return slices.DeleteFunc([]partition.Policy{now.policy, now.shadow}, func(p partition.Policy) bool {
		return p == (partition.Policy{}) || p == was.policy || p == was.shadow
	})
}

// RollbackPolicy gives a topic the policy back that it had before the present one, with
// its settings, and returns it. That makes the present one the one before: done twice it
// changes nothing.
func (b *Broker) RollbackPolicy(ctx context.Context, topic string) (partition.Policy, error) {
	const op = "roll back policy"
	t, ok := b.Catalog().Topic(topic)
	if !ok {
		return partition.Policy{}, tiers.E(tiers.UnknownTopicOrPartition, op, topic, "there is no such topic")
	}
	now, before := b.PolicyOf(t)
	if before == (partition.Policy{}) {
		return partition.Policy{}, tiers.E(tiers.Conflict, op, topic, "it had no other policy: unset %s to have retention.* decide", policyModule)
	}
	return before, b.goBack(ctx, op, topic, now, before)
}

// goBack gives a topic another policy if it still has the one that the caller has seen.
func (b *Broker) goBack(ctx context.Context, op, topic string, from, to partition.Policy) error {
	ops := []ConfigOp{{Name: policyModule, Value: &to.Module}, {Name: policySettings, Value: &to.Settings}}
	return b.alterConfigs(ctx, topic, ops, false, false, func(t control.Topic) error {
		if now, _ := b.PolicyOf(t); now != from {
			return tiers.E(tiers.Conflict, op, topic, "it was given another one meanwhile")
		}
		return nil
	})
}

// RevertPolicy gives a topic the policy back that it had before, if it still has from and
// the one before worked. It returns the zero Policy if it does nothing.
func (b *Broker) RevertPolicy(ctx context.Context, topic string, from partition.Policy, worked func(partition.Policy) bool) (to partition.Policy, err error) {
	t, _ := b.Catalog().Topic(topic)
	now, before := b.PolicyOf(t)
	if now != from || before == (partition.Policy{}) || !worked(before) {
		return to, nil
	}
	return before, b.goBack(ctx, "revert policy", topic, from, before)
}

// checkHold refuses to delete records of a topic on legal hold.
func (cf *configurator) checkHold(op string, set map[string]string, topic string) error {
	if v, _ := cf.settings.value(cf.settings.byName[legalHold], set); v != "true" {
		return nil
	}
	return tiers.E(tiers.PolicyViolation, op, topic, "the topic is on legal hold (%s): nothing was deleted", legalHold)
}
