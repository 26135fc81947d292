package policies

// A topic's rules are part of its compaction policy, so they share its probation, limits, journal and
// rollback. They run as a rules.Stage around the policy's module, if it has one.

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/field"
	"github.com/strandline-io/strandline/plugins/rules"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// compileRules returns the rules of p, which may be none, if this node may and can run them.
func (c *Catalog) compileRules(p partition.Policy) (*rules.Set, error) {
	if p.Rules == "" {
		return rules.None(), nil
	}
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
	case set.NeedsDataSet() && p.DataSet == "":
		return nil, plugins.Fail(plugins.Config, "the rules call listed() or lookup(), which needs a data set; name one "+
			"with --dataset, or in the topic setting strandline.compaction.policy.dataset (.shadow.dataset for a shadow policy)")
	case readsValues(set):
		return set, c.checkFormat(p)
	}
	return set, nil
}

func readsValues(set *rules.Set) bool {
	return slices.Contains(set.Capabilities(), plugins.MayReadValues)
}

// tryRules checks the rules of a policy, and returns its module with the data set that the module must read.
func (c *Catalog) tryRules(ctx context.Context, p partition.Policy) (module partition.Policy, _ error) {
	const op = "attach rules"
	module = moduleOf(p)
	set, err := c.compileRules(p)
	if err != nil {
		return module, tiers.E(tiers.InvalidConfig, op, "", "%w", err)
	}
	if set.NeedsDataSet() && (p.Module == "" || !c.Inspect(ctx, p.Module).Manifest.Needs.DataSet) {
		module.DataSet = ""
	}
	switch {
	case set.NeedsValues():
		return module, c.checkValues(ctx, p.DataSet)
	case p.Module == "" && module.DataSet != "":
		return module, tiers.E(tiers.InvalidConfig, op, "", "no rule calls listed() or lookup(), but the topic would "+
			"have the data set %s; remove it with --dataset ''", p.DataSet)
	}
	return module, nil
}

// Thins reports whether the rules or the module of a policy divide records into groups.
func (c *Catalog) Thins(ctx context.Context, p partition.Policy) bool {
	set, err := c.compileRules(p)
	return err == nil && set.Thins() || p.Module != "" && c.Inspect(ctx, p.Module).Manifest.Thin != nil
}

// moduleOf returns a policy without its rules.
func moduleOf(p partition.Policy) partition.Policy {
	p.Rules, p.Format = "", ""
	return p
}

// ruleCompactor runs rules, a module with fields or of ABI 1.4, or rules and any module. Rules never fail by
// their own fault, so only a module can be quarantined.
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
	return verdicts, r.classify(err)
}

func (r *ruleCompactor) Group(level int, rec *plugins.Record, now int64) ([]byte, error) {
	group, err := r.Stage.Group(level, rec, now)
	return group, r.classify(err)
}

func (r *ruleCompactor) classify(err error) error {
	if errors.Is(err, field.ErrUnavailable) {
		err = tiers.Unlabeled(tiers.RemoteUnavailable, fmt.Errorf("read the values of %s: %w", r.caller.TopicPartition, err))
	}
	return err
}

func (r *ruleCompactor) Close() {
	if r.module != nil {
		r.module.Close()
	} else if r.worked && r.caller.role != partition.RoleDryRun {
		_ = r.catalog.recordResult(r.caller, nil, nil) // it makes the rules a target for an automatic rollback
	}
}
