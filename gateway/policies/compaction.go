package policies

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/field"
	"github.com/strandline-io/strandline/plugins/rules"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/wasm"
)

var _ partition.CompactionPolicies = (*Catalog)(nil)

// TryCompaction is Try for a compaction policy.
func (c *Catalog) TryCompaction(ctx context.Context, p partition.Policy) error {
	module, err := c.tryRules(ctx, p)
	if err != nil || p.Module == "" {
		return err
	}
	if err := c.try(ctx, module, plugins.Compaction); err != nil {
		return err
	}
	m, err := c.ManifestOf(ctx, module, false)
	if err != nil {
		return err
	}
	if _, err := c.pathsOf(m, p); err != nil {
		return tiers.E(tiers.InvalidConfig, "attach policy", p.Module, "%w", err)
	}
	set, err := c.compileRules(p)
	if err == nil {
		err = cmp.Or(set.AddModule(m), set.CheckEditedFields(m))
	}
	if err != nil {
		return tiers.E(tiers.InvalidConfig, "attach policy", p.Module, "invalid rules: %w", err)
	}
	return nil
}

// OpenCompactor implements partition.CompactionPolicies.
func (c *Catalog) OpenCompactor(ctx context.Context, p partition.Policy, name tiers.TopicPartition, role partition.PolicyRole) (partition.Compactor, error) {
	set, err := c.compileRules(p)
	if err != nil {
		return nil, err
	}
	out := &ruleCompactor{catalog: c, caller: invocation{p, name, plugins.Compaction, role}}
	in := rules.Inputs{Decoder: c.newDecoder(ctx, name.Topic, p)}
	if set.NeedsDataSet() {
		if in.DataSet, err = c.readDataSet(ctx, p.DataSet, set.NeedsValues()); err != nil {
			return nil, err
		}
	}
	if p.Module != "" {
		if out.module, err = c.openModule(ctx, out.caller); err != nil {
			return nil, err
		}
		in.Module = out.module
		paths, err := c.pathsOf(out.module.Manifest(), p)
		if err == nil {
			err = set.AddModule(out.module.Manifest())
		}
		switch {
		case err != nil:
			out.module.Close()
			return nil, err
		case len(paths) > 0:
			in.Fields = paths.Codec(in.Decoder).For(out.module.Manifest())
			out.module.UseFields(in.Fields)
		case p.Rules == "" && out.module.Manifest().ABIMinor < plugins.ThinningMinor:
			return out.module, nil
		}
	}
	out.Stage = set.Begin(ctx, in)
	return out, nil
}

func (c *Catalog) openModule(ctx context.Context, caller invocation) (*compactor, error) {
	out := &compactor{catalog: c, task: ctx, caller: caller}
	p, dryRun := moduleOf(caller.Policy), caller.role == partition.RoleDryRun
	if !dryRun {
		if err := c.checkQuarantine(out.caller, nil); err != nil {
			return nil, err
		}
	}
	// A run that has begun keeps its module alive, even if the catalog unloads it.
	err := c.with(ctx, p, !dryRun, func(policy *wasm.Policy) error {
		if err := checkKind(policy, plugins.Compaction); err != nil {
			return err
		}
		if caller.Rules != "" && !policy.Manifest.Needs.DataSet { // the data set is that of the rules
			p.DataSet = ""
		}
		set, err := c.loadDataSet(ctx, policy.Manifest, plugins.Compaction, p)
		if err != nil {
			return err
		}
		if out.Run, err = policy.Begin(ctx); err == nil {
			out.UseDataSet(set)
		}
		return err
	})
	switch {
	case err == nil:
		return out, nil
	case dryRun:
		return nil, err
	}
	return nil, c.recordResult(out.caller, nil, err)
}

// compactor adds metrics and quarantine to a run.
type compactor struct {
	*wasm.Run
	catalog *Catalog
	task    context.Context
	caller  invocation
	invoked bool
	took    time.Duration
	err     error // of the last call
}

func (r *compactor) Compact(b *plugins.Batch) ([]plugins.Verdict, error) {
	return r.measure(r.Run.Compact, b)
}

func (r *compactor) Repeat(b *plugins.Batch) ([]plugins.Verdict, error) {
	return r.measure(r.Run.Repeat, b)
}

func (r *compactor) measure(
	call func(*plugins.Batch) ([]plugins.Verdict, error), b *plugins.Batch,
) (verdicts []plugins.Verdict, _ error) {
	began := time.Now()
	verdicts, r.err = call(b)
	r.invoked, r.took = true, r.took+time.Since(began)
	return verdicts, r.err
}

func (r *compactor) Close() {
	used := r.Run.Close()
	if !r.invoked || r.caller.role == partition.RoleDryRun {
		return
	}
	interrupted := r.task.Err() != nil || errors.Is(r.err, field.ErrUnavailable)
	if interrupted && !plugins.ClassOf(r.err).OwnFault() { // the policy has neither succeeded nor failed
		r.catalog.metrics.addUsage(r.Manifest(), r.took, used)
		return
	}
	r.catalog.metrics.observe(r.Manifest(), r.took, used, r.err)
	_ = r.catalog.recordResult(r.caller, nil, r.err) // the next OpenCompactor reports a quarantine
}

// NoteCompaction implements partition.CompactionPolicies. The journal gets counts but no keys, so it
// retains nothing of an erased record.
func (c *Catalog) NoteCompaction(name tiers.TopicPartition, config partition.Compaction, r partition.CompactionResult) {
	note := func(p partition.Policy, shadow bool, err error) {
		if p == (partition.Policy{}) || plugins.ClassOf(err) == plugins.Quarantine {
			return
		}
		c.note(Entry{
			Version: journalVersion, At: r.At.UTC(), Topic: name.Topic, Partition: name.Partition,
			Module: p.Module, Settings: json.RawMessage(cmp.Or(p.Settings, "{}")), Rules: p.Rules,
			Compaction: &r.CompactionCounts, Shadow: shadow, Class: plugins.ClassOf(err), Error: errorText(err),
			DataSet: p.DataSet,
		})
	}
	if report := r.RuleReport; report != nil && report.Undecoded > 0 {
		c.metrics.undecoded.Add(float64(report.Undecoded))
		c.o.Log.Warn("compaction policy skipped records that could not be decoded", "partition", name.String(),
			"records", report.Undecoded, "first_offset", report.UndecodedOffset, "cause", report.UndecodedCause)
	}
	if r.Written > 0 || r.Probation || r.Err != nil {
		note(config.Policy, false, r.Err)
	}
	if r.ShadowDifferences > 0 || r.ShadowErr != nil {
		note(config.Shadow, true, r.ShadowErr)
	}
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}
