package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/plugins"
)

// kindFlag is --kind of the commands that serve retention and compaction policies.
type kindFlag string

func (k *kindFlag) String() string { return string(*k) }
func (*kindFlag) Type() string     { return "string" }

func (k *kindFlag) Set(v string) error {
	if v != string(plugins.Retention) && v != string(plugins.Compaction) {
		return errors.New("the policy kind must be retention or compaction")
	}
	*k = kindFlag(v)
	return nil
}

func (k *kindFlag) add(cmd *cobra.Command) {
	cmd.Flags().Var(k, "kind", "kind of policy: retention or compaction (default: retention, unless the policy or topic has only compaction)")
}

// compaction reports whether a command concerns compaction.
func (k *kindFlag) compaction(ctx context.Context, node *client.Client, topic, policy string) bool {
	return k.only(ctx, node, topic, policy) == plugins.Compaction
}

// compactionWith is compaction, except that an ambiguous kind means compaction if that is preferred. It is
// preferred with the flags that applied only to compaction in earlier releases.
func (k *kindFlag) compactionWith(ctx context.Context, node *client.Client, topic, policy string, prefer bool) bool {
	kind := k.only(ctx, node, topic, policy)
	return kind == plugins.Compaction || prefer && kind == ""
}

// only returns the kind that the flag selects. Without the flag it returns the only kind of the policy or,
// if that is empty, of the topic's policies, and otherwise "". Lookup errors are left for the command's own
// request to report.
func (k *kindFlag) only(ctx context.Context, node *client.Client, topic, policy string) plugins.Kind {
	var retains, compacts bool
	switch {
	case *k != "":
		return plugins.Kind(*k)
	case policy == "":
		p, _ := node.TopicPolicy(ctx, topic)
		// A retention policy that was turned off must not return in place of the active rules' predecessor.
		retains = p.Digest != "" || p.Previous != "" && len(activeKinds(p, plugins.Compaction)) == 0
		compacts = p.Compaction != nil
	case isModuleFile(policy): // proposalFlags.resolve has set k, unless the module is of both kinds
	default:
		modules, _ := modulesNamed(ctx, node, policy)
		for _, m := range modules {
			retains = retains || slices.Contains(m.Kinds, string(plugins.Retention))
			compacts = compacts || slices.Contains(m.Kinds, string(plugins.Compaction))
		}
	}
	switch {
	case retains == compacts:
		return ""
	case retains:
		return plugins.Retention
	}
	return plugins.Compaction
}

func isModuleFile(policy string) bool {
	return strings.HasSuffix(policy, ".wasm") || strings.Contains(policy, "/") || policy == "."
}

func modulesNamed(ctx context.Context, node *client.Client, policy string) ([]client.PolicyModule, error) {
	all, err := node.Policies(ctx)
	return slices.DeleteFunc(all, func(m client.PolicyModule) bool {
		return policy != m.Name && policy != m.Name+"@"+m.Version && policy != m.Digest
	}), err
}

// supersededHint explains a count of superseded records that a policy keeps.
const supersededHint = `unless the policy keeps old versions on purpose, add "drop_superseded": true ` +
	`to its policy.json`

// printPolicyWarnings prints the partitions in which a policy would fail, and how many superseded
// records it would keep.
func printPolicyWarnings(w io.Writer, topic string, effects []client.CompactionEffect) {
	var kept int64
	for _, e := range effects {
		kept += e.SupersededKept
		if e.WouldFail != "" {
			human.Fprintf(w, "warning: compaction of %s/%d would fail and change nothing: %s\n",
				topic, e.Partition, e.WouldFail)
		}
	}
	if kept > 0 {
		human.Fprintf(w, "warning: the policy keeps %s; %s\n", human.Count(kept, "superseded record"), supersededHint)
	}
}

// changeCompactionPolicy changes a topic's compaction policy and prints the old and the new one.
func changeCompactionPolicy(
	c *cobra.Command, a *adminFlags, topic string, change func(context.Context, string) (client.TopicPolicy, error),
) error {
	before, err := a.client().TopicPolicy(c.Context(), topic)
	if err != nil {
		return err
	}
	after, err := change(c.Context(), topic)
	if err != nil {
		return err
	}
	out, w := policyChange{after, compactionAttachedTo(before), compactionAttachedTo(after)}, c.OutOrStdout()
	if a.json {
		return printJSON(c, out)
	}
	replacesModule := out.From.Digest != "" && out.From != out.To
	if replacesModule {
		fmt.Fprintf(w, "topic %s no longer uses %v\n", topic, out.From)
	}
	replacesRules := rulesOf(before) != "" && rulesOf(before) != rulesOf(after)
	if replacesRules {
		fmt.Fprintf(w, "topic %s no longer uses its previous rules\n", topic)
	}
	if replacesModule || replacesRules {
		fmt.Fprintf(w, "to undo: strandline policy rollback %s --kind compaction\n", topic)
	}
	printCompactionPolicy(w, after)
	return nil
}

func rulesOf(t client.TopicPolicy) string {
	if t.Compaction == nil {
		return ""
	}
	return t.Compaction.Rules
}

func compactionAttachedTo(t client.TopicPolicy) attached {
	if t.Compaction == nil {
		return attached{}
	}
	return attached{Name: t.Compaction.Name, Digest: t.Compaction.Digest, Settings: t.Compaction.Settings}
}

func printCompactionPolicy(w io.Writer, t client.TopicPolicy) {
	policy := t.Compaction
	if policy == nil {
		return
	}
	name := strings.TrimSpace(cmp.Or(policy.Name, policy.Digest, "none") + " " + policy.Settings)
	if policy.Digest == "" && policy.Rules != "" {
		name = "only rules"
	}
	human.Fprintf(w, "%s compaction policy: %s\n", t.Topic, name)
	if policy.Rules != "" {
		printRules(w, policy.Format, policy.Rules)
	} else if policy.Format != "" {
		human.Fprintf(w, "  value format: %s\n", policy.Format)
	}
	if len(policy.Partitions) == 0 {
		fmt.Fprintln(w, "  the topic is not compacted")
	}
	if policy.DataSet != "" {
		human.Fprintf(w, "  data set: %s\n", policy.DataSet)
	}
	if policy.Shadow != "" {
		human.Fprintf(w, "  shadow policy (evaluated but not applied): %s\n", policy.Shadow)
	}
	if policy.Reverted != "" {
		human.Fprintf(w, "  rolled back to this policy automatically: %s\n", policy.Reverted)
	}
	printDeadline(w, policy.Deadline)
	keepsSuperseded := false
	for _, p := range policy.Partitions {
		text := p.State
		keepsSuperseded = keepsSuperseded || p.LastPass != nil && p.LastPass.SupersededKept > 0
		if !p.ProbationEnd.IsZero() && p.Error == "" {
			text += ", on probation until " + timeText(p.ProbationEnd.UnixMilli()) + " (until then, a background pass removes nothing if the policy would drop a key's latest record or replace a record)"
		}
		if last := p.LastPass; p.Error != "" {
			text += ": " + p.Error
		} else if last != nil && last.Error == "" {
			text += fmt.Sprintf("; last pass at %s: %s", timeText(last.At.UnixMilli()), countsText(last.CompactionCounts))
			if last.ShadowError != "" {
				text += "; the shadow policy failed: " + last.ShadowError
			}
		}
		human.Fprintf(w, "  %s/%d: %s\n", t.Topic, p.Partition, text)
	}
	if keepsSuperseded {
		fmt.Fprintf(w, "  superseded records stay: %s\n", supersededHint)
	}
}

// explainCompaction shows the next pass over one partition.
func (f *explainFlags) explainCompaction(c *cobra.Command, a *adminFlags) error {
	q := client.CompactionQuery{
		Policy: f.policy, Settings: f.config, DataSet: f.dataSet, Sample: f.sample, Format: f.rules.format,
	}
	if c.Flags().Changed("key") {
		q.Key = []byte(f.key)
	}
	if c.Flags().Changed("offset") {
		q.Offset = &f.offset
	}
	q.Module, q.Signature = f.module, f.signature
	pass, err := a.client().ExplainCompaction(c.Context(), f.topic, f.partition, q)
	switch {
	case err != nil:
		return err
	case a.json:
		return cmp.Or(printJSON(c, pass), f.checkPasses(pass))
	}
	one := q.Key != nil || q.Offset != nil
	if err := printDryRun(c.OutOrStdout(), f.topic, pass, one); err != nil || one {
		return cmp.Or(err, f.checkPasses(pass))
	}
	var totals ruleTotals
	totals.add(fmt.Sprintf("%s/%d", f.topic, f.partition), pass.RuleReport)
	return cmp.Or(totals.print(c.OutOrStdout()), f.checkPasses(pass))
}

// checkPasses implements --check. Without it, a dry run that predicts a failure has itself succeeded.
func (f *explainFlags) checkPasses(passes ...client.CompactionPass) error {
	for _, pass := range passes {
		if f.check && pass.Error+pass.WouldFail != "" {
			return fmt.Errorf("the compaction of %s/%d would fail", f.topic, pass.Partition)
		}
	}
	return nil
}

// printDryRun prints the dry run of a partition, or of one key or offset in it.
func printDryRun(w io.Writer, topic string, pass client.CompactionPass, one bool) error {
	if pass.Error != "" {
		human.Fprintf(w, "the compaction pass would fail: %s\n", pass.Error)
	}
	switch {
	case !one:
		human.Fprintf(w, "%s/%d dry run: %s\n", topic, pass.Partition, countsText(pass.CompactionCounts))
	case len(pass.Records) == 0:
		human.Fprintf(w, "%s/%d has no matching record below offset %d, where compaction would stop; "+
			"other partitions were not searched\n", topic, pass.Partition, pass.End)
	}
	err := printDecisions(w, pass)
	causes := "they are in the active segment, not uploaded yet or newer than min.compaction.lag.ms, " +
		"or cleaner.map_bytes is too small for their keys"
	if pass.RuleReport != nil && len(pass.RuleReport.Rules) > 0 {
		causes = "they were not committed yet"
	}
	fmt.Fprint(w, unexaminedText(pass, causes))
	return err
}

// printDecisions prints the records that a dry run lists.
func printDecisions(out io.Writer, pass client.CompactionPass) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	if len(pass.Records) > 0 {
		fmt.Fprintln(w, "OFFSET\tTIME\tRESULT\tCAUSE\tPOLICY'S REASON")
	}
	for _, r := range pass.Records {
		result, cause := "keep", r.Cause
		if r.Drop {
			result = "drop"
		} else if r.Replace {
			result, cause = "replace", "replaced by the policy" // r.Cause only explains why the record stays
		}
		human.Fprintf(w, "%d\t%s\t%s\t%s\t%s\n", r.Offset, timeText(r.Timestamp), result, cause, cmp.Or(r.Reason, "-"))
	}
	for _, r := range pass.Records {
		if r.Before != nil && r.After != nil {
			printChange(w, recordWith(r.Offset, r.Before), recordWith(r.Offset, r.After))
		}
	}
	if pass.SupersededKept > 0 {
		fmt.Fprintf(w, "  superseded records stay: %s\n", supersededHint)
	}
	return w.Flush()
}

// printCompactionJournal prints the compaction passes among all and returns the other entries.
func printCompactionJournal(w io.Writer, all []client.PolicyDecision) (rest []client.PolicyDecision, _ error) {
	tw, header := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0), "TIME\tPARTITION\tPOLICY\tSETTINGS\tCOMPACTION\n"
	var replay string // the same explanation for every entry
	for _, d := range all {
		if d.Compaction == nil {
			rest = append(rest, d)
			continue
		}
		if d.Rules != "" && d.Digest != "" {
			d.Policy = "rules and " + d.Policy
		}
		if d.DataSet != "" {
			d.Policy += " with " + d.DataSet
		}
		if d.Shadow {
			d.Policy += " (shadow)"
		}
		fmt.Fprint(tw, header)
		human.Fprintf(tw, "%s\t%s/%d\t%s\t%s\t%s\n", timeText(d.At.UnixMilli()), d.Topic, d.Partition, d.Policy, d.Settings, cmp.Or(d.Error, countsText(*d.Compaction)))
		header, replay = "", d.Replay
	}
	if replay != "" {
		human.Fprintf(tw, "%s\n", replay)
	}
	return rest, tw.Flush()
}
