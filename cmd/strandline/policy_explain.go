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

// explainFlags select the subject. The topic, policy and partition flags are older alternatives to
// the positional arguments.
type explainFlags struct {
	proposalFlags
	partition int32

	key    string
	offset int64
	sample bool
	check  bool
	full   bool
	at     atFlag
}

func policyExplainCommand() *cobra.Command {
	var a adminFlags
	var f explainFlags
	cmd := &cobra.Command{
		Use:   "explain TOPIC[/PARTITION] [POLICY|FILE|DIR|URL]",
		Short: "Show what activating a policy would do with a topic's records (dry run)",
		Long: `Takes the arguments of "policy activate", and changes nothing. The policy defaults to the
topic's own. It covers all committed records of all partitions, unless you name one, and
counts what would go once probation and rate limits have passed.

FILE ends in .wasm or contains a slash, and DIR is the path of a project such as ./keep, which
is built first. The node runs such a module with the usual limits and does not store it. A
required signature is read from FILE.sig. A module from an HTTPS URL must match --sha256.

For retention it also lists the segments of partition 0, or of the one that you name, each
with the action of the next pass, the reason, and the safety limit that delays or blocks it.

For compaction, --key and --offset show the decisions for individual records, also on a topic
without a policy, and the content of a replaced record before and after. --offset searches
partition 0 unless you name another. --sample shows the first records that the policy drops or
replaces. --dataset alone tries the topic's policy with another data set.

--at judges today's records at the age that they will have at another time, such as 2027-03-31,
or 30d from now. It fails if a node that must answer runs an earlier release.

--json describes only the next pass and, without --rules, only one partition. Add --full or --at
for the whole preview.

A dry run exits with 0 even if it shows that the compaction pass would fail, for example by
exceeding the percentage limit. With --check it then exits with 1.`,
		Example: "  strandline policy explain orders\n" +
			"  strandline policy explain orders/3 ./keep --config '{\"expire_ms\": 2592000000}'\n" +
			"  strandline policy explain orders keep@0.1.0\n  strandline policy explain users --rules rules.yaml --sample",
		Args: cobra.ArbitraryArgs,
		RunE: func(c *cobra.Command, args []string) error {
			subject := f.topic
			if subject == "" && len(args) > 0 {
				subject = args[0]
			}
			if err := f.read(args); err != nil {
				return err
			}
			if c.Flags().Changed("partition") || c.Flags().Changed("offset") {
				subject = fmt.Sprintf("%s/%d", f.topic, f.partition)
			}
			return f.run(c, &a, subject)
		},
	}
	a.add(cmd)
	f.add(cmd)
	cmd.Flags().StringVar(&f.key, "key", "", "explain what compaction would do with the records of this key")
	cmd.Flags().Int64Var(&f.offset, "offset", 0, "explain what compaction would do with the record at this offset")
	cmd.Flags().BoolVar(&f.sample, "sample", false, "show up to ten records that the policy drops, and ten that it replaces")
	cmd.Flags().Var(&f.at, "at", "judge the records at this time, or after a duration such as 30d")
	cmd.Flags().BoolVar(&f.check, "check", false, "exit with 1 if the compaction pass would fail")
	cmd.Flags().BoolVar(&f.full, "full", false, "with --json, print the preview of all records")
	cmd.Flags().StringVar(&f.topic, "topic", "", "alternative to the TOPIC argument")
	cmd.Flags().Int32Var(&f.partition, "partition", 0, "alternative to the /PARTITION suffix of the TOPIC argument")
	cmd.Flags().StringVar(&f.policy, "policy", "", "alternative to the POLICY argument")
	cmd.Flags().StringVar(&f.config, "settings", "", "alias of --config")
	return cmd
}

func (f *explainFlags) run(c *cobra.Command, a *adminFlags, subject string) error {
	given := c.Flags().Changed
	f.full = f.full || given("at") // another time has no next pass
	one := given("key") || given("offset")
	if one || f.sample {
		if plugins.Kind(f.kind) == plugins.Retention {
			return usageError{errors.New("--key, --offset and --sample apply to compaction only")}
		}
		f.kind = kindFlag(plugins.Compaction)
	}
	q, err := f.resolve(c, a.client())
	retention := q.Kind == string(plugins.Retention)
	switch {
	case err != nil:
		return err
	case retention && f.check:
		return usageError{errors.New("--check applies to compaction only")}
	case a.json && !f.full && given("max-percent"):
		return usageError{errors.New("--max-percent with --json requires --full")}
	case a.json && !f.full:
		return f.explainNextPass(c, a, subject, retention)
	}
	q.Sample = f.sample
	if given("key") {
		q.Key = new([]byte(f.key))
	}
	if given("offset") {
		q.Offset = &f.offset
	}
	if given("at") {
		return f.explainAt(c, a, subject, q)
	}
	preview, err := previewPolicy(c, a, subject, q)
	switch {
	case lacksPreview(err) && !a.json:
		fmt.Fprintln(c.ErrOrStderr(), "warning: this shows only the next pass, and the activation may remove more; "+
			previewNeeds)
		return f.explainNextPass(c, a, subject, retention)
	case err != nil:
		return err
	case a.json:
		err = printJSON(c, preview)
	default:
		if retention {
			if err := f.explainNextPass(c, a, subject, true); err != nil {
				return err
			}
		}
		err = preview.print(c.OutOrStdout(), one)
		printNeededFlags(c.OutOrStdout(), preview)
	}
	return cmp.Or(err, preview.incomplete(), f.checkPasses(preview.Compaction...))
}

// printNeededFlags names what an activation needs in addition to the arguments of its preview.
func printNeededFlags(w io.Writer, preview topicPreview) {
	if preview.Refusal != "" {
		human.Fprintf(w, "note: the activation would be refused: %s\n", preview.Refusal)
	}
	if slices.ContainsFunc(preview.check().Compaction, exceedsLimit) {
		fmt.Fprintln(w, "note: if these changes are intended, activate the policy with --max-percent 100")
	}
}

// explainNextPass shows what a pass would do now, which every release can report.
func (f *explainFlags) explainNextPass(c *cobra.Command, a *adminFlags, subject string, retention bool) error {
	if c.Flags().Changed("config") && f.policy != "" {
		f.config = cmp.Or(f.config, "{}") // on these routes, empty settings select those of the topic
	}
	switch {
	case f.rules.file != "":
		return f.explainRules(c, a, subject)
	case !retention:
		return f.explainCompaction(c, a)
	}
	out, err := f.query(c.Context(), a.client())
	if err != nil {
		return err
	}
	if a.json {
		return printJSON(c, out)
	}
	human.Fprintf(c.OutOrStdout(), "the next pass over %s/%d:\n", f.topic, f.partition)
	limited := func(p client.Proposal) bool {
		return plugins.Rule(p.Rule) == plugins.Radius || plugins.Rule(p.Rule) == plugins.Hourly
	}
	if c.Flags().Changed("max-percent") { // the node has applied the topic's present limit
		for i := range out {
			if limited(out[i]) {
				out[i].Because = fmt.Sprintf("under the topic's present limit, which the activation sets to %d%%", f.percent)
			}
		}
	}
	err = printProposals(c.OutOrStdout(), out)
	if !c.Flags().Changed("max-percent") && f.policy != "" && slices.ContainsFunc(out, limited) {
		flags := "--max-percent 100"
		if f.kind.compactionWith(c.Context(), a.client(), f.topic, f.policy, true) { // a module of both kinds
			flags += " --kind retention"
		}
		fmt.Fprintln(c.OutOrStdout(), "note: to expire these segments sooner, activate the policy with", flags)
	}
	return err
}

// onlyDelays reports whether a safety limit lets an action happen later without anybody's help.
func onlyDelays(rule string) bool {
	return slices.Contains([]plugins.Rule{plugins.Radius, plugins.Hourly, plugins.Probation}, plugins.Rule(rule))
}

// read assigns the positional arguments to the fields that no flag has set.
func (f *explainFlags) read(args []string) (err error) {
	if f.topic == "" {
		if len(args) == 0 || strings.HasSuffix(args[0], ".wasm") {
			return usageError{errors.New("missing topic; usage: strandline policy explain TOPIC[/PARTITION] [POLICY|FILE]")}
		}
		f.topic, args = args[0], args[1:]
	}
	if f.policy == "" && len(args) > 0 {
		f.policy, args = args[0], args[1:]
	}
	switch {
	case len(args) > 0:
		return usageError{fmt.Errorf("unexpected argument %q: the topic and the policy are already given", args[0])}
	case f.rules.file != "" && f.policy != "":
		return usageError{errors.New("--rules run with the topic's own policy; remove the POLICY or FILE argument")}
	case f.config != "" && f.policy == "":
		return usageError{errors.New("--config requires a POLICY or FILE")}
	case strings.Contains(f.topic, "/") && f.partition != 0:
		return usageError{fmt.Errorf("both %s and --partition %d select a partition; use only one", f.topic, f.partition)}
	case strings.Contains(f.topic, "/"):
		f.topic, f.partition, err = parsePartition(f.topic)
	}
	return err
}

func (f *explainFlags) query(ctx context.Context, node *client.Client) ([]client.Proposal, error) {
	q := client.RetentionQuery{Policy: f.policy, Settings: f.config, DataSet: f.dataSet}
	q.Module, q.Signature = f.module, f.signature
	return node.ExplainRetention(ctx, f.topic, f.partition, q)
}

func printProposals(w io.Writer, all []client.Proposal) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "BASE\tNEXT\tWHERE\tSIZE\tNEWEST RECORD\tPROPOSES\tREASON\tWOULD BE DONE")
	for _, p := range all {
		done := "yes"
		switch {
		case onlyDelays(p.Rule):
			done = "later: " + p.Because
		case p.Rule != "":
			done = "no: " + p.Because
		case p.Action == "keep" || p.Action == "pin-local":
			done = "-"
		case p.Action == "drop-local" && !p.OnDisk:
			done = "already evicted"
		}
		if p.Arg != 0 {
			p.Reason += fmt.Sprintf(" (%d)", p.Arg)
		}
		human.Fprintf(tw, "%d\t%d\t%s\t%s\t%s\t%s\t%s\t%s\n", p.Base, p.Next, whereOf(p), humanBytes(p.Bytes), timeText(p.MaxTimestamp), p.Action, p.Reason, done)
	}
	return tw.Flush()
}

func whereOf(p client.Proposal) string {
	switch {
	case p.Active:
		return "active"
	case p.OnDisk && p.InBucket:
		return "both"
	case p.InBucket:
		return "bucket"
	}
	return "disk"
}
