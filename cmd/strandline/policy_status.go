package main

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

func policyStatusCommand() *cobra.Command {
	var a adminFlags
	cmd := &cobra.Command{
		Use:   "status [TOPIC...]",
		Short: "Say how topics are with their policies: deciding, on probation, on hold",
		Long: `Without a name: all topics that have a policy.

deciding    the policy is asked with every retention pass
probation   it is asked, and nothing expires in the first passes after a change or a start
hold        it fails: nothing expires until it answers again
quarantine  it has failed five times in a row and is not asked any more: attach another version,
            roll back, or attach it again

What has expired stays in the bucket for strandline.retention.policy.grace.ms: the trash.`,
		Example: "  strandline policy status\n  strandline policy status orders --json",
		RunE: func(c *cobra.Command, args []string) error {
			all := len(args) == 0
			if all {
				topics, err := a.client().Topics(c.Context())
				if err != nil {
					return err
				}
				for _, t := range topics {
					args = append(args, t.Name)
				}
			}
			out := []client.TopicPolicy{}
			for _, name := range args {
				p, err := a.client().TopicPolicy(c.Context(), name)
				if err != nil {
					return err
				}
				if p.Digest != "" || p.Compaction != nil || !all {
					out = append(out, p)
				}
			}
			if a.json {
				return printJSON(c, out)
			}
			return printPolicies(c.OutOrStdout(), out)
		},
	}
	a.add(cmd)
	return cmd
}

func printPolicies(w io.Writer, all []client.TopicPolicy) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "PARTITION\tPOLICY\tSTATE\tLAST PASS\tEXPIRED\tFREED\tCUT\tWHY")
	for _, t := range all {
		name := t.Name
		switch {
		case t.Digest == "":
			fmt.Fprintf(tw, "%s\t-\tretention.* decides\t-\t-\t-\t-\t-\n", t.Topic)
		case name == "":
			name = t.Digest
		}
		for _, p := range t.Partitions {
			last := "-"
			if p.LastPass != nil {
				last = timeText(p.LastPass.UnixMilli())
			}
			why := p.Error
			switch {
			case p.Next != nil:
				why += "; asked again at " + timeText(p.Next.UnixMilli())
			case p.Probation > 0:
				why = fmt.Sprintf("nothing expires in the next passes: %d", p.Probation)
			}
			fmt.Fprintf(tw, "%s/%d\t%s\t%s\t%s\t%d\t%d\t%d\t%s\n", t.Topic, p.Partition, name, p.State, last, p.Expired, p.Freed, p.Cut, why)
		}
	}
	if err := tw.Flush(); err != nil {
		return err
	}
	for _, t := range all {
		printCompactionPolicy(w, t)
		if t.Reverted != "" {
			fmt.Fprintf(w, "%s has this policy again: %s\n", t.Topic, t.Reverted)
		}
		for _, p := range t.Partitions {
			if p.TrashSegments > 0 {
				until := "kept by the topic's legal hold"
				if p.TrashNext != nil {
					until = "deleted from " + timeText(p.TrashNext.UnixMilli()) + " on"
				}
				fmt.Fprintf(w, "%s/%d trash: %d segments, %s, %s\n", t.Topic, p.Partition, p.TrashSegments, humanBytes(p.TrashBytes), until)
			}
			if p.Shadow != nil {
				fmt.Fprintf(w, "%s/%d beside %s: %s\n", t.Topic, p.Partition, cmp.Or(t.ShadowName, t.Shadow), shadowText(*p.Shadow))
			}
		}
	}
	return nil
}

// shadowText says how a policy that only looks on compares.
func shadowText(x client.Shadow) string {
	const shown = 5
	parts := []string{fmt.Sprintf("%d of %d passes differ", x.Differs, x.Passes)}
	for _, d := range x.Differences[:min(shown, len(x.Differences))] {
		parts = append(parts, fmt.Sprintf("segment %d: %s instead of %s", d.Base, d.Shadow, d.Policy))
	}
	if more := len(x.Differences) - shown; more > 0 {
		parts = append(parts, fmt.Sprintf("and %d more", more))
	}
	if x.Error != "" {
		parts = append(parts, "it fails: "+x.Error)
	}
	return strings.Join(parts, "; ")
}
