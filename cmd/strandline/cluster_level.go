package main

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
)

func raiseLevelCommand() *cobra.Command {
	var a adminFlags
	cmd := &cobra.Command{
		Use:   "raise-level LEVEL",
		Short: "Raise the format level, after which older releases cannot start",
		Long: "Raise the format level of a cluster or a single node. This cannot be undone: releases that do not\n" +
			"support the level can no longer start or rebuild. Without this command, the level rises when a\n" +
			"feature first needs it.",
		Example: "  strandline cluster raise-level 2 --yes",
		Args:    exactly("the format level"),
		RunE: func(c *cobra.Command, args []string) error {
			level, err := strconv.Atoi(args[0])
			if err != nil || level < 1 {
				return usageError{fmt.Errorf("%q is not a format level: see `strandline cluster status`", args[0])}
			}
			effect := fmt.Sprintf("this permanently locks out releases that do not support format level %d", level)
			api := a.client()
			refusal := func() error { return api.PreviewRaiseFormatLevel(c.Context(), level) }
			if err := confirmPossible(c, effect, refusal); err != nil {
				return err
			}
			status, err := api.Cluster(c.Context())
			if err != nil {
				return err
			}
			if status.FormatLevel == 0 {
				return errNoLevels(status)
			}
			before := status.FormatLevel
			if status, err = api.RaiseFormatLevel(c.Context(), level); err != nil {
				return err
			}
			result := fmt.Sprintf("raised the format level from %d to %d", before, status.FormatLevel)
			if status.FormatLevel == before {
				result = fmt.Sprintf("the format level is already %d", before)
			}
			_, err = fmt.Fprintln(c.OutOrStdout(), result)
			return err
		},
	}
	a.addAddress(cmd)
	addConsentFlags(cmd, "confirm the raise, which cannot be undone")
	return cmd
}

func errNoLevels(c client.Cluster) error {
	return fmt.Errorf("node %d runs a release without format levels: upgrade every node first", c.NodeID)
}

// describeLevel returns the format level, and the nodes that hold back the newest one.
func describeLevel(c client.Cluster) string {
	if c.FormatLevel == 0 { // release 0.2.0 has none
		return fmt.Sprintf("unknown (node %d runs a release that is too old to report it)", c.NodeID)
	}
	newest := c.NewestFormatLevel
	for _, n := range c.Nodes {
		newest = max(newest, n.NewestFormatLevel)
	}
	var old []string
	for _, n := range c.Nodes {
		if n.NewestFormatLevel < newest {
			old = append(old, fmt.Sprint(n.ID))
		}
	}
	switch {
	case len(old) > 0:
		return fmt.Sprintf("%d (level %d is held back by %s %s)",
			c.FormatLevel, newest, human.Plural(len(old), "node", "nodes"), strings.Join(old, ", "))
	case newest > c.FormatLevel:
		return fmt.Sprintf("%d (every node supports level %d)", c.FormatLevel, newest)
	}
	return fmt.Sprint(c.FormatLevel)
}
