package main

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
)

func groupCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "group", Short: "Manage consumer groups and their offsets"}
	group(cmd)
	cmd.AddCommand(groupListCommand(), groupDescribeCommand(), groupResetCommand(), groupDeleteOffsetsCommand(), groupDeleteCommand())
	return cmd
}

func groupListCommand() *cobra.Command {
	var a adminFlags
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List consumer groups with their lag",
		Args:  exactly(),
		RunE: func(c *cobra.Command, _ []string) error {
			groups, err := a.client().GroupsWithLag(c.Context())
			if err != nil {
				return err
			}
			if a.json {
				return printJSON(c, groups)
			}
			tw := tabwriter.NewWriter(c.OutOrStdout(), 0, 0, 2, ' ', 0)
			fmt.Fprintln(tw, "GROUP\tTYPE\tSTATE\tMEMBERS\tPROTOCOL\tLAG")
			for _, g := range groups {
				human.Fprintf(tw, "%s\t%s\t%s\t%d\t%s\t%s\n", g.ID, g.Type, g.State, g.Members, orDash(g.ProtocolType), known(*cmp.Or(g.Lag, new(int64(-1)))))
			}
			return tw.Flush()
		},
	}
	a.add(cmd)
	return cmd
}

func orDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

func groupDescribeCommand() *cobra.Command {
	var a adminFlags
	cmd := &cobra.Command{
		Use:   "describe GROUP",
		Short: "Show a group's members, assignments and lag",
		Args:  exactly("the group ID"),
		RunE: func(c *cobra.Command, args []string) error {
			g, err := a.client().Group(c.Context(), args[0])
			if err != nil {
				return err
			}
			if a.json {
				return printJSON(c, g)
			}
			return printGroup(c, g)
		},
	}
	a.add(cmd)
	return cmd
}

func printGroup(c *cobra.Command, g client.GroupDetail) error {
	w := c.OutOrStdout()
	human.Fprintf(w, "group %s  %s  generation %d  assignor %s\n", g.ID, g.State, g.Generation, orDash(g.Assignor))
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	if len(g.Detail) > 0 {
		fmt.Fprintln(tw, "MEMBER\tINSTANCE\tHOST\tCLIENT\tREADS")
		for _, m := range g.Detail {
			human.Fprintf(tw, "%s\t%s\t%s\t%s\t%s\n", m.ID, orDash(m.Instance), m.Host, m.ClientID, orDash(strings.Join(m.Partitions, " ")))
		}
		if err := tw.Flush(); err != nil {
			return err
		}
	}
	fmt.Fprintln(tw, "PARTITION\tCOMMITTED\tLOG START\tEND\tLAG\tCOMMITTED AT\tMEMBER")
	for _, o := range g.Offsets {
		at := "-"
		if o.Committed >= 0 {
			at = timeText(o.At.UnixMilli())
		}
		human.Fprintf(tw, "%s/%d\t%s\t%s\t%s\t%s\t%s\t%s\n", o.Topic, o.Partition, known(o.Committed), known(o.LogStart), known(o.End), known(o.Lag), at, orDash(o.Member))
	}
	return tw.Flush()
}

// known formats n, or "-" if it is negative, which means unknown.
func known(n int64) string {
	if n < 0 {
		return "-"
	}
	return strconv.FormatInt(n, 10)
}

// resetFlags holds the flags of reset-offsets.
type resetFlags struct {
	topics    []string
	to, since string
	shift     int64
}

func groupResetCommand() *cobra.Command {
	var a adminFlags
	var f resetFlags
	cmd := &cobra.Command{
		Use:   "reset-offsets GROUP",
		Short: "Reset a group's committed offsets",
		Long: `Commits new offsets for a group. Stop its consumers first: a group with members is
rejected, because they would overwrite the offsets. Without --yes, this is a dry run.

Offsets outside the log are clamped to its start or end. Without --topic, every partition
with a committed offset is reset.

TIME is 2026-05-04T03:02:01Z (RFC 3339), 2026-05-04 (UTC), Unix milliseconds, or an age
such as 30d, 12h or 90m.`,
		Example: "  strandline group reset-offsets billing --to earliest\n" +
			"  strandline group reset-offsets billing --topic orders --since 2026-05-04 --yes\n" +
			"  strandline group reset-offsets billing --topic orders/3 --shift-by -100 --yes",
		Args: exactly("the group ID"),
		RunE: func(c *cobra.Command, args []string) error {
			req, err := f.request(c.Flags().Changed("shift-by"), confirmed(c))
			if err != nil {
				return err
			}
			done, err := a.client().Reset(c.Context(), args[0], req)
			if err != nil {
				return err
			}
			if a.json {
				return printJSON(c, done)
			}
			tw := tabwriter.NewWriter(c.OutOrStdout(), 0, 0, 2, ' ', 0)
			fmt.Fprintln(tw, "PARTITION\tWAS\tIS")
			for _, o := range done.Offsets {
				human.Fprintf(tw, "%s/%d\t%s\t%d\n", o.Topic, o.Partition, known(o.Was), o.Is)
			}
			if err := tw.Flush(); err != nil || done.Done {
				return err
			}
			_, err = fmt.Fprintln(c.OutOrStdout(), "dry run: nothing was changed; pass --yes to apply, without --dry-run")
			return err
		},
	}
	a.add(cmd)
	cmd.Flags().StringArrayVar(&f.topics, "topic", nil, "TOPIC or TOPIC/PARTITION whose offsets are affected; can be given several times")
	cmd.Flags().StringVar(&f.to, "to", "", "reset to this position: earliest, latest or an offset")
	cmd.Flags().StringVar(&f.since, "since", "", "reset to the first record at or after this time")
	cmd.Flags().Int64Var(&f.shift, "shift-by", 0, "move the offsets by this amount; negative moves back")
	addConsentFlags(cmd, "apply the reset")
	return cmd
}

func (f resetFlags) request(shift, apply bool) (client.Reset, error) {
	out := client.Reset{Topics: f.topics, DryRun: !apply, Confirm: apply}
	if shift {
		out.ShiftBy = &f.shift
	}
	if f.since != "" {
		at, err := parseInstant("--since", f.since)
		if err != nil {
			return out, err
		}
		out.Since = &at
	}
	switch n, err := human.Int(f.to); {
	case f.to == "":
	case keyword(f.to) == "earliest":
		out.To = new(client.Position(0))
	case keyword(f.to) == "latest":
		out.To = new(client.Latest)
	case err != nil || n < 0:
		return out, usageError{fmt.Errorf("--to %s: give earliest, latest or an offset", f.to)}
	default:
		out.To = new(client.Position(n))
	}
	given := 0
	for _, set := range []bool{out.To != nil, out.Since != nil, out.ShiftBy != nil} {
		if set {
			given++
		}
	}
	if given != 1 {
		return out, usageError{errors.New("specify exactly one of --to earliest, --to latest, --to OFFSET, --since TIME or --shift-by N")}
	}
	return out, nil
}

func groupDeleteOffsetsCommand() *cobra.Command {
	var a adminFlags
	var topics []string
	cmd := &cobra.Command{
		Use:     "delete-offsets GROUP",
		Short:   "Delete a group's offsets for topics that it no longer subscribes to",
		Example: "  strandline group delete-offsets billing --topic orders --yes",
		Args:    exactly("the group ID"),
		RunE: func(c *cobra.Command, args []string) error {
			if len(topics) == 0 {
				return usageError{errors.New("specify --topic TOPIC or --topic TOPIC/PARTITION")}
			}
			effect := fmt.Sprintf("this deletes the committed offsets of group %q for %s", args[0], strings.Join(topics, ", "))
			refusal := func() error { return a.client().PreviewDeleteOffsets(c.Context(), args[0], topics...) }
			if err := confirmPossible(c, effect, refusal); err != nil {
				return err
			}
			if err := a.client().DeleteOffsets(c.Context(), args[0], topics...); err != nil {
				return err
			}
			_, err := human.Fprintf(c.OutOrStdout(), "deleted the offsets of group %s for %s\n", args[0], strings.Join(topics, ", "))
			return err
		},
	}
	a.add(cmd)
	cmd.Flags().StringArrayVar(&topics, "topic", nil, "TOPIC or TOPIC/PARTITION whose offsets are affected; can be given several times")
	addConsentFlags(cmd, "confirm the deletion")
	return cmd
}

func groupDeleteCommand() *cobra.Command {
	var a adminFlags
	cmd := &cobra.Command{
		Use:   "delete GROUP",
		Short: "Delete an empty group and its offsets",
		Args:  exactly("the group ID"),
		RunE: func(c *cobra.Command, args []string) error {
			effect := fmt.Sprintf("this deletes group %q and all its committed offsets", args[0])
			refusal := func() error { return a.client().PreviewDeleteGroup(c.Context(), args[0]) }
			if err := confirmPossible(c, effect, refusal); err != nil {
				return err
			}
			if err := a.client().DeleteGroup(c.Context(), args[0]); err != nil {
				return err
			}
			_, err := human.Fprintf(c.OutOrStdout(), "deleted group %s\n", args[0])
			return err
		},
	}
	a.add(cmd)
	addConsentFlags(cmd, "confirm the deletion")
	return cmd
}
