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
	// previousPolicy is not a setting. It holds the rollback target as "DIGEST SETTINGS" or
	// "DIGEST/DATASET SETTINGS". It is stored with the settings, so that it survives a rebuild and can
	// be unset to release the module.
	previousPolicy = "strandline.retention.policy.previous"
)

// digestForm matches a stored policy: the digest of a module, or the name of a built-in.
var digestForm = regexp.MustCompile(`^(sha256:[0-9a-f]{64}|builtin:[a-z-]+)$`)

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

// policyName returns a setting that names a policy.
func policyName(name, doc string, apply func(*partition.Config, string)) TopicSetting {
	return TopicSetting{
		Name: name, Type: TypeString, Valid: "name or digest of a policy", Doc: doc, apply: apply,
		check: func(v string) (string, error) {
			if v = strings.TrimSpace(v); v != "" && !digestForm.MatchString(v) {
				return "", invalidValue("not a valid policy module digest: expected sha256: and 64 hexadecimal digits")
			}
			return v, nil
		},
	}
}

// policyConfig returns a setting that holds a policy's JSON settings.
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
		"Consumer groups that must consume a record before a limit or policy can expire it. A group without committed offsets protects all records. Manual deletions ignore this setting.")
	groups.apply = func(c *partition.Config, v string) { c.Retention.Groups = v }
	return []TopicSetting{
		policyName(policyModule, "Retention policy (a WebAssembly module) that replaces retention.* and local.retention.*: a pushed or built-in module from strandline policy list, by name, NAME@VERSION or digest. The digest is stored. Empty: none.",
			func(c *partition.Config, v string) { c.Retention.Policy.Module = v }),
		policyConfig(policySettings, "JSON settings passed to the policy in strandline.retention.policy. They are kept when the topic moves to another version of the same policy, but not to a different policy.",
			func(c *partition.Config, v string) { c.Retention.Policy.Settings = cmp.Or(v, "{}") }),
		policyName(shadowModule, "Retention policy to evaluate in every retention check without applying its decisions. strandline policy status shows where they differ from the decisions in effect.",
			func(c *partition.Config, v string) { c.Retention.Shadow.Module = v }),
		policyConfig(shadowSettings, "JSON settings passed to the policy in strandline.retention.policy.shadow. Empty: the settings of strandline.retention.policy.",
			func(c *partition.Config, v string) { c.Retention.Shadow.Settings = v }),
		groups,
		boolean(legalHold, "", "false",
			"Whether the topic is on legal hold. No record expires, and DeleteRecords, purges and topic deletion fail with POLICY_VIOLATION.",
			func(c *partition.Config, on bool) { c.Retention.LegalHold = on }),
		integer("strandline.retention.policy.min.ms", "", TypeLong, "0", 0, math.MaxInt64,
			"Age in milliseconds below which a retention policy cannot expire records.",
			func(c *partition.Config, n int64) { c.Retention.Envelope.MinAge = millis(n) }),
		integer("strandline.retention.policy.min.bytes", "", TypeLong, "0", 0, math.MaxInt64,
			"Size in bytes below which a retention policy cannot shrink a partition.",
			func(c *partition.Config, n int64) { c.Retention.Envelope.MinBytes = n }),
		integer("strandline.retention.policy.max.percent", "", TypeInt, "10", 0, 100,
			"Maximum percentage of a partition's segments and bytes that a retention policy may expire in one retention check. The limit per hour is three times this value. Expiring one segment is always allowed.",
			func(c *partition.Config, n int64) { c.Retention.Envelope.Percent = int(n) }),
		integer("strandline.retention.policy.grace.ms", "", TypeLong, "86400000", 0, math.MaxInt64,
			"Milliseconds for which the bucket keeps segments that a retention policy has expired. Consumers lose access at once. 0 deletes them immediately.",
			func(c *partition.Config, n int64) { c.Retention.Envelope.Grace = millis(n) }),
	}
}

// policyOf returns the policy that the given settings select.
func (s *topicSettings) policyOf(set map[string]string) partition.Policy {
	return s.config(set).Retention.Policy
}

// PolicyOf returns a topic's current and previous retention policies.
func (b *Broker) PolicyOf(t control.Topic) (now, before partition.Policy) {
	return b.configs.policyOf(t)
}

func (cf *configurator) policyOf(t control.Topic) (now, before partition.Policy) {
	before.Module, before.Settings, _ = strings.Cut(t.Configs[previousPolicy], " ")
	return cf.settings.policyOf(t.Configs), before
}

// ShadowOf returns a topic's shadow retention policy.
func (b *Broker) ShadowOf(t control.Topic) partition.Policy {
	return b.settings.pairOf(t.Configs).shadow
}

// SetOf returns the settings that were set explicitly on a topic.
func SetOf(t control.Topic) map[string]string {
	set := maps.Clone(t.Configs)
	delete(set, previousPolicy)
	delete(set, previousCompaction)
	delete(set, control.Rewritten)
	delete(set, inheritedDiskless)
	delete(set, importSource)
	delete(set, importSynced)
	return set
}

// pair holds a topic's active and shadow policies of each kind.
type pair struct{ policy, shadow, compaction, compactionShadow partition.Policy }

func (s *topicSettings) pairOf(set map[string]string) pair {
	c := s.config(set)
	return pair{c.Retention.Policy, c.Retention.Shadow, c.Compaction.Policy, c.Compaction.Shadow}
}

// remember records the topic's current policy in next as the rollback target, if the policy
// changes.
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
	case was.DataSet != "":
		next[key] = was.Module + "/" + was.DataSet + " " + was.Settings
	case was != (partition.Policy{}):
		next[key] = was.Module + " " + was.Settings
	}
}

// clearRollback clears the rollback target and unused policy settings. Expired records keep their grace
// period.
func (s *topicSettings) clearRollback(next map[string]string, keepSettings bool) {
	if next[previousPolicy] != "" {
		next[previousPolicy] = " "
	}
	if s.policyOf(next) == (partition.Policy{}) && !keepSettings {
		delete(next, policySettings)
	}
}

// ownSettings also unsets the policy settings and the data set when a change selects a policy of
// another name without new ones. If a name cannot be read, the settings stay, so that validation fails instead
// of applying defaults.
func (cf *configurator) ownSettings(ctx context.Context, t control.Topic, ops []ConfigOp) []ConfigOp {
	from, before := cf.policyOf(t)
	ops = cf.dropSettings(ctx, t, ops, policyModule, policySettings, from, before)
	from, _, before = cf.compactionPolicyOf(t)
	ops = cf.dropSettings(ctx, t, ops, compactionModule, compactionConfig, from, before)
	return cf.dropSettings(ctx, t, ops, compactionModule, compactionDataSet, from, before)
}

// dropSettings is ownSettings for one setting of the policy in the setting module.
func (cf *configurator) dropSettings(
	ctx context.Context, t control.Topic, ops []ConfigOp, module, settings string, from, before partition.Policy,
) []ConfigOp {
	to, kept := "", before.Settings
	if settings == compactionDataSet {
		kept = before.DataSet
	}
	for _, o := range ops {
		switch {
		case o.Name == settings:
			return ops
		case o.Name == module && o.Op == OpSet && o.Value != nil:
			to = *o.Value
		}
	}
	if from.Module == "" && t.Configs[settings] == kept { // otherwise they were set afterwards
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

// resolve replaces policy names with their digests, and pins data sets to a version. It may read from the bucket.
func (cf *configurator) resolve(ctx context.Context, ops []ConfigOp) ([]ConfigOp, error) {
	out := slices.Clone(ops)
	for i, o := range ops {
		if !slices.Contains(policySettingNames(), o.Name) || o.Op != OpSet || o.Value == nil {
			continue
		}
		var err error
		if o.Name == compactionDataSet || o.Name == shadowDataSet {
			out[i], err = cf.resolveDataSet(ctx, o)
		} else {
			out[i], err = cf.resolveModule(ctx, o)
		}
		if err != nil {
			return nil, err
		}
	}
	return out, nil
}

func (cf *configurator) resolveModule(ctx context.Context, o ConfigOp) (ConfigOp, error) {
	if *o.Value == "" || digestForm.MatchString(*o.Value) {
		return o, nil
	}
	if cf.o.Policies == nil {
		return o, errNoPolicies(*o.Value)
	}
	digest, err := cf.o.Policies.Resolve(ctx, *o.Value)
	o.Value = &digest
	return o, err
}

// liftQuarantine releases a policy from quarantine when a change sets it again or promotes it from shadow.
func (cf *configurator) liftQuarantine(t control.Topic, ops []ConfigOp) {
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
		} else if o.Op == OpDelete {
			delete(out, o.Name)
		}
	}
	return out, nil
}

func errNoPolicies(name string) error {
	return tiers.E(tiers.InvalidConfig, "attach policy", name, "policy modules are not enabled on this node")
}

// try loads the policies that next adds, to validate them.
func (cf *configurator) try(ctx context.Context, before, next map[string]string) (pair, error) {
	now := cf.settings.pairOf(next)
	for _, p := range cf.settings.addedPolicies(before, next) {
		if cf.o.Policies == nil {
			return now, errNoPolicies(p.Module)
		}
		if err := cf.o.Policies.Try(ctx, p); err != nil {
			return now, err
		}
	}
	return now, cf.tryCompaction(ctx, before, next)
}

// addedPolicies returns the retention policies that a change adds.
func (s *topicSettings) addedPolicies(before, next map[string]string) []partition.Policy {
	now, was := s.pairOf(next), s.pairOf(before)
	return slices.DeleteFunc([]partition.Policy{now.policy, now.shadow}, func(p partition.Policy) bool {
		return p == (partition.Policy{}) || p == was.policy || p == was.shadow
	})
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
		return partition.Policy{}, tiers.E(tiers.Conflict, op, topic, "the topic has no previous retention policy to roll back to: unset %s to use retention.* instead", policyModule)
	}
	return before, b.restorePolicy(ctx, op, topic, now, before)
}

// restorePolicy replaces the topic's policy if it is still from.
func (b *Broker) restorePolicy(ctx context.Context, op, topic string, from, to partition.Policy) error {
	ops := []ConfigOp{{Name: policyModule, Value: &to.Module}, {Name: policySettings, Value: &to.Settings}}
	return b.alterConfigs(ctx, topic, ops, false, false, func(t control.Topic, _ map[string]string) error {
		if now, _ := b.PolicyOf(t); now != from {
			return tiers.E(tiers.Conflict, op, topic, "another request changed the topic's retention policy concurrently")
		}
		return nil
	})
}

// RevertPolicy restores the previous policy if the topic still has from and the previous one
// worked. Otherwise it returns the zero Policy.
func (b *Broker) RevertPolicy(ctx context.Context, topic string, from partition.Policy, worked func(partition.Policy) bool) (to partition.Policy, err error) {
	t, _ := b.Catalog().Topic(topic)
	now, before := b.PolicyOf(t)
	if now != from || before == (partition.Policy{}) || !worked(before) {
		return to, nil
	}
	return before, b.restorePolicy(ctx, "revert policy", topic, from, before)
}

// checkHold returns an error if the topic is on legal hold, which forbids deleting records.
func (cf *configurator) checkHold(op string, set map[string]string, topic string) error {
	if v, _ := cf.settings.value(cf.settings.byName[legalHold], set); v != "true" {
		return nil
	}
	return tiers.E(tiers.PolicyViolation, op, topic, "the topic is on legal hold (%s): nothing was deleted", legalHold)
}
