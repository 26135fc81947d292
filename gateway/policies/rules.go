package policies

// A topic's rules are part of its compaction policy, so they share its probation, limits, journal and
// rollback. They run as a rules.Stage around the policy's module, if it has one.

import (
	"context"
	"errors"
	"slices"

	"github.com/strandline-io/strandline/internal/field"
	"github.com/strandline-io/strandline/internal/rules"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// compileRules returns the rules of p, if this node may and can run them.
func (c *Catalog) compileRules(p partition.Policy) (*rules.Set, error) {
	if c.o.RequireSignature && !c.o.AllowUnsignedRules {
		return nil, plugins.Fail(plugins.Signature, "this node runs only signed policies, and rules cannot be signed; "+
			"set policies.allow_unsigned_rules to accept them")
	}
	set, err := rules.Parse(p.Rules)
	if err != nil {
		return nil, plugins.Fail(plugins.Config, "invalid rules: %w", err)
	}
	if _, err := c.o.Grant.Settle(plugins.Manifest{Capabilities: set.Capabilities()}); err != nil {
		return nil, err
	}
	switch {
	case !slices.Contains([]field.Format{field.JSON, field.Avro, field.Protobuf}, field.Format(p.Format)):
		return nil, plugins.Fail(plugins.Config, "unknown value format %q: use json, avro or protobuf", p.Format)
	case needsSchemas(set, p) && c.o.Registry == nil:
		return nil, plugins.Fail(plugins.Missing, "rules for %s values need the node setting schema_registry.url", p.Format)
	case set.NeedsDataSet() && p.DataSet == "":
		return nil, plugins.Fail(plugins.Config, "the rules call listed(), which needs a data set; name one with --dataset, "+
			"or in the topic setting strandline.compaction.policy.dataset (.shadow.dataset for a shadow policy)")
	}
	return set, nil
}

func needsSchemas(set *rules.Set, p partition.Policy) bool {
	return field.Format(p.Format) != field.JSON && slices.Contains(set.Capabilities(), plugins.MayReadValues)
}

// tryRules is TryCompaction for a policy with rules.
func (c *Catalog) tryRules(ctx context.Context, p partition.Policy) error {
	const op = "attach rules"
	set, err := c.compileRules(p)
	if err != nil {
		return tiers.E(tiers.InvalidConfig, op, "", "%w", err)
	}
	module := moduleOf(p)
	if set.NeedsDataSet() && (p.Module == "" || !c.Inspect(ctx, p.Module).Manifest.Needs.DataSet) {
		module.DataSet = ""
	}
	switch {
	case p.Module != "":
		return c.try(ctx, module, plugins.Compaction)
	case module.DataSet != "":
		return tiers.E(tiers.InvalidConfig, op, "", "no rule calls listed(), but the topic would have the data set %s; "+
			"remove it with --dataset ''", p.DataSet)
	}
	return nil
}

// moduleOf returns a policy without its rules.
func moduleOf(p partition.Policy) partition.Policy {
	p.Rules, p.Format = "", ""
	return p
}

// CheckSchemas rejects rules that do not fit the schemas of the subject TOPIC-value, if it exists.
func (c *Catalog) CheckSchemas(ctx context.Context, topic string, p partition.Policy) error {
	const op = "check rules"
	set, err := c.compileRules(p)
	if err != nil {
		return tiers.E(tiers.InvalidConfig, op, topic, "%w", err)
	}
	if !needsSchemas(set, p) {
		return nil
	}
	all, err := c.o.Registry.Versions(ctx, topic+"-value")
	if err != nil {
		return tiers.E(tiers.RemoteUnavailable, op, topic, "%w", err)
	}
	fitting := slices.DeleteFunc(slices.Clone(all), func(s *field.Schema) bool { return string(s.Format()) != p.Format })
	if len(fitting) == 0 && len(all) > 0 {
		return tiers.E(tiers.InvalidConfig, op, topic, "the value format is %s, but the schemas of %s-value are %s",
			p.Format, topic, all[0].Format())
	}
	if err := set.CheckSchemas(fitting); err != nil {
		return tiers.E(tiers.InvalidConfig, op, topic, "invalid rules: %w", err)
	}
	return nil
}

// openRules is OpenCompactor for a policy with rules.
func (c *Catalog) openRules(ctx context.Context, caller invocation) (partition.Compactor, error) {
	set, err := c.compileRules(caller.Policy)
	if err != nil {
		return nil, err
	}
	in := rules.Inputs{Decoder: field.NewDecoder(field.Format(caller.Format), func(id field.ID) (*field.Schema, error) {
		return c.o.Registry.Schema(ctx, id)
	})}
	if set.NeedsDataSet() {
		if in.DataSet, err = c.readDataSet(ctx, caller.DataSet); err != nil {
			return nil, err
		}
	}
	out := &ruleCompactor{catalog: c, caller: caller}
	if caller.Module != "" {
		if out.module, err = c.openModule(ctx, caller); err != nil {
			return nil, err
		}
		in.Module = out.module
	}
	out.Stage = set.Begin(ctx, in)
	return out, nil
}

// ruleCompactor runs rules. They never fail by their own fault, so only a module can be quarantined.
type ruleCompactor struct {
	*rules.Stage
	catalog *Catalog
	caller  invocation
	module  *compactor // may be nil
	worked  bool       // the last call succeeded
}

func (r *ruleCompactor) Compact(b *plugins.Batch) ([]plugins.Verdict, error) {
	verdicts, err := r.Stage.Compact(b)
	r.worked = err == nil
	if errors.Is(err, field.ErrUnavailable) {
		err = tiers.E(tiers.RemoteUnavailable, "apply rules", r.caller.TopicPartition.String(), "%w", err)
	}
	return verdicts, err
}

func (r *ruleCompactor) Close() {
	if r.module != nil {
		r.module.Close()
	} else if r.worked && r.caller.role != partition.RoleDryRun {
		_ = r.catalog.recordResult(r.caller, nil, nil) // it makes the rules a target for an automatic rollback
	}
}
