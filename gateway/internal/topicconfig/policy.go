package topicconfig

import (
	"cmp"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// The settings of the legal hold and of retention policies.
const (
	LegalHold      = "strandline.legal.hold"
	PolicyModule   = "strandline.retention.policy"
	PolicySettings = "strandline.retention.policy.config"
	ShadowModule   = "strandline.retention.policy.shadow"
	shadowSettings = "strandline.retention.policy.shadow.config"
	// PreviousPolicy is not a setting. It holds the rollback target as "DIGEST SETTINGS" or
	// "DIGEST/DATASET SETTINGS". It is stored with the settings, so that it survives a rebuild and can
	// be unset to release the module.
	PreviousPolicy = "strandline.retention.policy.previous"
)

// digestForm matches a stored policy: the digest of a module, or the name of a built-in.
var digestForm = regexp.MustCompile(`^(sha256:[0-9a-f]{64}|builtin:[a-z-]+)$`)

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
		policyName(PolicyModule, "Retention policy (a WebAssembly module) that replaces retention.* and "+
			"local.retention.*: a pushed or built-in module from strandline policy list, by name, NAME@VERSION or digest. "+
			"The digest is stored. Empty: none.",
			func(c *partition.Config, v string) { c.Retention.Policy.Module = v }),
		policyConfig(PolicySettings, "JSON settings passed to the policy in strandline.retention.policy. They are kept "+
			"when the topic moves to another version of the same policy, but not to a different policy.",
			func(c *partition.Config, v string) { c.Retention.Policy.Settings = cmp.Or(v, "{}") }),
		policyName(ShadowModule, "Retention policy to evaluate in every retention check without applying its decisions. "+
			"strandline policy status shows where they differ from the decisions in effect.",
			func(c *partition.Config, v string) { c.Retention.Shadow.Module = v }),
		policyConfig(shadowSettings, "JSON settings passed to the policy in strandline.retention.policy.shadow. Empty: the settings of strandline.retention.policy.",
			func(c *partition.Config, v string) { c.Retention.Shadow.Settings = v }),
		dataSetSetting(PolicyModule, func(c *partition.Config, v string) { c.Retention.Policy.DataSet = v }).
			since(format.DataSetValues),
		dataSetSetting(ShadowModule, func(c *partition.Config, v string) { c.Retention.Shadow.DataSet = v }).
			since(format.DataSetValues),
		groups,
		boolean(LegalHold, "", "false",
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
func (s *Table) policyOf(set map[string]string) partition.Policy {
	return s.Config(set).Retention.Policy
}

// PolicyOf returns a topic's current and previous retention policies.
func (cf *Validator) PolicyOf(t control.Topic) (now, before partition.Policy) {
	return cf.settings.policyOf(t.Configs), parseRollback(t.Configs[PreviousPolicy])
}

// SetOf returns the settings that were set explicitly on a topic.
func SetOf(t control.Topic) map[string]string {
	set := maps.Clone(t.Configs)
	delete(set, PreviousPolicy)
	delete(set, previousCompaction)
	delete(set, control.Rewritten)
	delete(set, inheritedDiskless)
	delete(set, spareAged)
	delete(set, activated)
	delete(set, ImportSource)
	delete(set, ImportSynced)
	return set
}

// Policies holds a topic's active and shadow policies of each kind.
type Policies struct{ policy, Shadow, compaction, compactionShadow partition.Policy }

// PairOf returns the policies that the settings select.
func (s *Table) PairOf(set map[string]string) Policies {
	c := s.Config(set)
	return Policies{c.Retention.Policy, c.Retention.Shadow, c.Compaction.Policy, c.Compaction.Shadow}
}

// remember records the topic's current policy in next as the rollback target, if the policy
// changes.
func (s *Table) remember(before, next map[string]string) {
	was, now := s.PairOf(before), s.PairOf(next)
	rememberUnder(PreviousPolicy, was.policy, now.policy, before, next)
	reformatted := was.compaction
	reformatted.Format = now.compaction.Format
	if reformatted == now.compaction && reformatted.Rules == "" { // the module may not read fields at all
		was.compaction = reformatted
	}
	rememberUnder(previousCompaction, was.compaction, now.compaction, before, next)
}

func rememberUnder(key string, was, now partition.Policy, before, next map[string]string) {
	switch {
	case was == now:
		if p, ok := before[key]; ok {
			next[key] = p
		}
	case was != (partition.Policy{}):
		next[key] = rollbackValue(was)
	}
}

// clearRollback clears the rollback target and unused policy settings. Expired records keep their grace
// period.
func (s *Table) clearRollback(next map[string]string, keepSettings bool) {
	if next[PreviousPolicy] != "" {
		next[PreviousPolicy] = " "
	}
	if s.policyOf(next) == (partition.Policy{}) && !keepSettings {
		delete(next, PolicySettings)
		delete(next, RetentionDataSet)
	}
}

// addedPolicies returns the retention policies that a change adds.
func (s *Table) addedPolicies(before, next map[string]string) []partition.Policy {
	now, was := s.PairOf(next), s.PairOf(before)
	return slices.DeleteFunc([]partition.Policy{now.policy, now.Shadow}, func(p partition.Policy) bool {
		return p == (partition.Policy{}) || p == was.policy || p == was.Shadow
	})
}

// CheckHold returns an error if the topic is on legal hold, which forbids deleting records.
func (cf *Validator) CheckHold(op string, set map[string]string, topic string) error {
	if v, _ := cf.settings.value(cf.settings.byName[LegalHold], set); v != "true" {
		return nil
	}
	return tiers.E(tiers.PolicyViolation, op, topic, "the topic is on legal hold (%s): nothing was deleted", LegalHold)
}
