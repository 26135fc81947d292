package main

import (
	"cmp"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// currentFlagName accepts the earlier names of flags, which the help does not list.
func currentFlagName(_ *pflag.FlagSet, name string) pflag.NormalizedName {
	renamed := map[string]string{"check-only": "dry-run", "accept-undecoded": "accept-undecodable"}
	return pflag.NormalizedName(cmp.Or(renamed[name], name))
}

// acceptShortYes lets -y stand for --yes in a command tree.
func acceptShortYes(c *cobra.Command) {
	if yes := c.Flags().Lookup("yes"); yes != nil {
		short := *yes
		short.Name, short.Shorthand, short.Hidden = "y", "y", true
		c.Flags().AddFlag(&short)
	}
	for _, sub := range c.Commands() {
		acceptShortYes(sub)
	}
}

// addTask adds commands that the help lists under one heading.
func addTask(root *cobra.Command, heading string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: heading, Title: heading + ":"})
	for _, c := range commands {
		c.GroupID = heading
	}
	root.AddCommand(commands...)
}
