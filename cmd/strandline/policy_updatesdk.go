package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/cmd/strandline/internal/author"
	"github.com/strandline-io/strandline/gateway/human"
)

func policyUpdateSDKCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "update-sdk [DIR]",
		Short: "Replace a project's copy of the SDK with that of this release (runs locally)",
		Long: `Overwrites the SDK files that "policy new" created, and keeps each previous file as FILE.orig.
Your sources, policy.json and test cases do not change. The rebuilt module differs, so raise
the version in policy.json before you push it.`,
		Example: "  strandline policy update-sdk keep\n  strandline policy test keep",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			p, err := author.Open(projectDir(args))
			if err != nil {
				return usageError{err}
			}
			updated, err := p.UpdateSDK()
			for _, file := range updated {
				human.Fprintf(c.OutOrStdout(), "updated %s\n", file)
			}
			if err == nil && len(updated) == 0 {
				fmt.Fprintln(c.OutOrStdout(), "the SDK is up to date")
			}
			return err
		},
	}
}
