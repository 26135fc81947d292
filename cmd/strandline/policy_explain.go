package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
)

// explainFlags select the subject. The topic, policy and partition flags are older alternatives to
// the positional arguments.
type explainFlags struct {
	topic, policy, config string
	partition             int32

	kind    kindFlag
	key     string
	offset  int64
	dataSet string
	sample  bool
	check   bool
	rules   ruleFlags
}

func policyExplainCommand() *cobra.Command {
	var a adminFlags
	var f explainFlags
	cmd := &cobra.Command{
		Use:   "explain TOPIC[/PARTITION] [POLICY|FILE]",
		Short: "Show what a policy would do with a partition now (dry run)",
		Long: `Shows each segment with the proposed action, the reason, and the safety limit that would
block it. The partition defaults to 0 and the policy to the topic's own.

POLICY selects a pushed or built-in policy, and ignores the probation period in which a
new policy deletes nothing. FILE, a name that ends in .wasm or contains a slash, sends a
local module. The node runs it with the usual limits and does not store it. A required
signature is read from FILE.sig.

For compaction it counts the records that a pass would remove or replace. --key and --offset
show the decisions for individual records, also on a topic without a policy, and the content
of a replaced record before and after. --sample does that for the first records that the policy
drops or replaces. --dataset alone tries the topic's policy with another data set.

--rules tries a rule file in place of the topic's rules. It covers all committed records of
all partitions, unless you name one, and counts the records that each rule matches.

A dry run exits with 0 even if it shows that the compaction pass would fail, for example by
exceeding the percentage limit. With --check it then exits with 1.`,
		Example: "  strandline policy explain orders\n" +
			"  strandline policy explain orders/3 keep/keep.wasm --config '{\"expire_ms\": 2592000000}'\n" +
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
			withRules, err := selectsRules(c)
			if err != nil {
				return err
			}
			if withRules {
				return f.explainRules(c, &a, subject)
			}
			if f.config, err = readPolicyConfig(f.config); err != nil {
				return err
			}
			aboutRecords := c.Flags().Changed("key") || c.Flags().Changed("offset") || f.rules.format != "" || f.sample
			if aboutRecords || f.kind.compactionWith(c.Context(), a.client(), f.topic, f.policy, f.dataSet != "") {
				return f.explainCompaction(c, &a)
			}
			if f.check {
				return usageError{errors.New("--check applies to compaction only")}
			}
			out, err := f.query(c.Context(), a.client())
			if err != nil {
				return err
			}
			if a.json {
				return printJSON(c, out)
			}
			return printProposals(c.OutOrStdout(), out)
		},
	}
	a.add(cmd)
	f.kind.add(cmd)
	f.rules.add(cmd, "the topic's "+formatSetting)
	cmd.Flags().StringVar(&f.key, "key", "", "explain what compaction would do with the records of this key")
	cmd.Flags().Int64Var(&f.offset, "offset", 0, "explain what compaction would do with the record at this offset")
	cmd.Flags().BoolVar(&f.sample, "sample", false, "show up to ten records that the policy drops, and ten that it replaces")
	cmd.Flags().BoolVar(&f.check, "check", false, "exit with 1 if the compaction pass would fail")
	cmd.Flags().StringVar(&f.config, "config", "", "settings of POLICY or FILE, as a JSON object or @FILE")
	cmd.Flags().StringVar(&f.dataSet, "dataset", "", "data set of the policy, as NAME or NAME@VERSION")
	cmd.Flags().StringVar(&f.topic, "topic", "", "alternative to the TOPIC argument")
	cmd.Flags().Int32Var(&f.partition, "partition", 0, "alternative to the /PARTITION suffix of the TOPIC argument")
	cmd.Flags().StringVar(&f.policy, "policy", "", "alternative to the POLICY argument")
	cmd.Flags().StringVar(&f.config, "settings", "", "alias of --config")
	return cmd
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
	if isModuleFile(f.policy) {
		module, signature, err := readSigned(f.policy)
		if err != nil {
			return nil, err
		}
		q.Module, q.Signature = module, strings.TrimSpace(signature)
	}
	return node.ExplainRetention(ctx, f.topic, f.partition, q)
}

func printProposals(w io.Writer, all []client.Proposal) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "BASE\tNEXT\tWHERE\tSIZE\tNEWEST RECORD\tPROPOSES\tREASON\tWOULD BE DONE")
	for _, p := range all {
		done := "yes"
		switch {
		case p.Rule != "":
			done = "no: " + p.Because
		case p.Action == "keep" || p.Action == "pin-local":
			done = "-"
		case p.Action == "drop-local" && !p.OnDisk:
			done = "already evicted"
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
