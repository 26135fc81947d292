package main

import (
	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

func policyRollbackCommand() *cobra.Command {
	var a adminFlags
	var kind kindFlag
	cmd := &cobra.Command{
		Use:   "rollback TOPIC",
		Short: "Restore a topic's previous policy and its settings",
		Long: `Swaps the current and the previous policy, so a second rollback undoes the first. To restore
an older policy, find it with "policy list" and use "policy activate".`,
		Example: "  strandline policy rollback orders",
		Args:    exactly("the name of the topic"),
		RunE: func(c *cobra.Command, args []string) error {
			if kind.compaction(c.Context(), a.client(), args[0], "") {
				return showCompactionPolicy(c, &a, args[0], a.client().RollbackCompactionPolicy)
			}
			return changePolicy(c, &a, args[0], func(node *client.Client) error {
				_, err := node.RollbackPolicy(c.Context(), args[0])
				return err
			})
		},
	}
	a.add(cmd)
	kind.add(cmd)
	return cmd
}
