package topicconfig

import (
	"context"
	"strings"

	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/internal/rules"
	"github.com/strandline-io/strandline/tiers/partition"
)

// The settings of a topic's rules.
const (
	Rules       = "strandline.compaction.rules"
	ValueFormat = "strandline.value.format"
)

func ruleSettings() []TopicSetting {
	text := TopicSetting{
		Name: Rules, Type: TypeString, Valid: "rules in YAML",
		Doc: "Rules that drop records and redact fields in every compaction pass, before strandline.compaction.policy " +
			"and within its limits. Set them with strandline policy activate --rules.",
		check: func(v string) (string, error) { // Validator.Try compiles them
			if strings.TrimSpace(v) == "" {
				return "", nil
			}
			return v, nil
		},
		apply: func(c *partition.Config, v string) { c.Compaction.Policy.Rules = v },
	}
	return []TopicSetting{
		text.since(format.Rules),
		oneOf(ValueFormat, "", "json", []string{"json", "avro", "protobuf"},
			"Format in which rules and erase requests read values. avro and protobuf need Confluent's framing and "+
				"the node setting schema_registry.url.",
			func(c *partition.Config, v string) { c.Compaction.Policy.Format = v }).since(format.Rules),
	}
}

// resolveRules reduces the policies to the parts that take effect. A shadow policy follows the same
// rules as the active one, so that it is compared on the same records.
func resolveRules(c *partition.Compaction) {
	p := &c.Policy
	if p.Module == "" {
		p.Settings = ""
	}
	if p.Rules == "" {
		p.Format = ""
	}
	if p.Module == "" && p.Rules == "" {
		*p = partition.Policy{}
	}
	c.Shadow.Rules, c.Shadow.Format = p.Rules, p.Format
	if c.Shadow.Module == "" {
		c.Shadow = partition.Policy{}
	} else if c.Shadow.DataSet == "" && RulesUseDataSet(*p) {
		c.Shadow.DataSet = p.DataSet
	}
}

// RulesUseDataSet reports whether the rules of p call listed().
func RulesUseDataSet(p partition.Policy) bool {
	if p.Rules == "" {
		return false
	}
	set, err := rules.Parse(p.Rules)
	return err == nil && set.NeedsDataSet()
}

// rollbackValue returns the stored form of a rollback target: "DIGEST[/DATASET] SETTINGS", followed by
// "\nFORMAT\nRULES" if it has rules. Canonical settings have no line break.
func rollbackValue(p partition.Policy) string {
	value := p.Module
	if p.DataSet != "" {
		value += "/" + p.DataSet
	}
	value += " " + p.Settings
	if p.Rules != "" {
		value += "\n" + p.Format + "\n" + p.Rules
	}
	return value
}

func parseRollback(value string) (p partition.Policy) {
	value, rest, _ := strings.Cut(value, "\n")
	p.Format, p.Rules, _ = strings.Cut(rest, "\n")
	p.Module, p.Settings, _ = strings.Cut(value, " ")
	p.Module, p.DataSet, _ = strings.Cut(p.Module, "/")
	return p
}

// RestoreCompaction returns the operations that give a topic the compaction policy p. Without rules they
// set nothing that needs format level 3.
func RestoreCompaction(p partition.Policy) []ConfigOp {
	ops := []ConfigOp{
		{Name: CompactionModule, Value: &p.Module},
		{Name: CompactionConfig, Value: &p.Settings},
		{Name: CompactionDataSet, Value: &p.DataSet},
	}
	if p.Rules == "" {
		return append(ops, ConfigOp{Name: Rules, Op: OpDelete})
	}
	return append(ops, ConfigOp{Name: Rules, Value: &p.Rules}, ConfigOp{Name: ValueFormat, Value: &p.Format})
}

// schemaChecker is the optional part of Policies that compares rules with a topic's schemas.
type schemaChecker interface {
	CheckSchemas(ctx context.Context, topic string, p partition.Policy) error
}

// checkSchemas checks the rules of next, if they or their format are new. Other changes of a topic
// therefore do not depend on the schema registry.
func (cf *Validator) checkSchemas(ctx context.Context, topic string, before, next map[string]string) error {
	was, now := cf.settings.Config(before).Compaction.Policy, cf.settings.Config(next).Compaction.Policy
	checker, ok := cf.o.Policies.(schemaChecker)
	if !ok || now.Rules == "" || now.Rules == was.Rules && now.Format == was.Format {
		return nil
	}
	return checker.CheckSchemas(ctx, topic, now)
}
