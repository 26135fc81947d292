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
		Short: "Give a topic the policy back that it had before, with its settings",
		Long: `A topic remembers one policy, the one before the present one. A rollback makes them change
places: a second one undoes the first. To go further back name the policy, with "policy
activate"; "policy list" has them all.`,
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
