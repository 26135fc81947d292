package main

import (
	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/human"
)

func policyDeleteCommand() *cobra.Command {
	var a adminFlags
	cmd := &cobra.Command{
		Use:   "delete NAME@VERSION|DIGEST",
		Short: "Delete a policy module that no topic uses",
		Long: `Deletes a pushed module and its signature. The command fails, and lists the topics, if the
module is an active policy, a shadow policy or a rollback target. To clear the rollback
target of topic T:

  strandline topic config T --unset strandline.retention.policy.previous

A deleted module can be pushed again. To restore a deleted topic that used it, do that or
set another policy.`,
		Example: "  strandline policy delete keep@0.1.0",
		Args:    exactly("the policy, as NAME@VERSION or digest"),
		RunE: func(c *cobra.Command, args []string) error {
			if err := a.client().DeletePolicy(c.Context(), args[0]); err != nil {
				return err
			}
			_, err := human.Fprintf(c.OutOrStdout(), "deleted %s\n", args[0])
			return err
		},
	}
	a.addAddress(cmd)
	return cmd
}
