package main

import (
	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

func policyActivateCommand() *cobra.Command {
	var a adminFlags
	var kind kindFlag
	var config string
	var yes bool
	cmd := &cobra.Command{
		Use:   "activate TOPIC POLICY",
		Short: "Have a policy decide about a topic",
		Long: `Gives a topic a policy, by name, NAME@VERSION or digest: it is loaded and tried first,
and refused if it fails. In its first three passes nothing expires. For a policy that is
in quarantine it means to ask it again.

It sets strandline.retention.policy and, with --config, strandline.retention.policy.config.
Without --config another version of the same policy has the settings of the one before, and
a policy of another name has none; nor has any with --config '{}'.

A compaction policy sets strandline.compaction.policy instead. It applies from its first
pass, so one that can drop the latest record of a key needs --yes.`,
		Example: "  strandline policy activate orders keep --config '{\"expire_ms\": 2592000000}'\n  strandline policy activate orders keep@1.1.0",
		Args:    exactly("the name of the topic", "the policy"),
		RunE: func(c *cobra.Command, args []string) error {
			if kind.compaction(c.Context(), a.client(), args[0], args[1]) {
				return activateCompaction(c, &a, args[0], args[1], config, yes)
			}
			changes := map[string]*string{"strandline.retention.policy": &args[1]}
			if c.Flags().Changed("config") {
				changes["strandline.retention.policy.config"] = &config
			}
			if err := checkDeletion(c, &a, args[0], changes, yes); err != nil {
				return err
			}
			return changePolicy(c, &a, args[0], func(node *client.Client) error { return node.AlterConfigs(c.Context(), args[0], changes) })
		},
	}
	a.add(cmd)
	kind.add(cmd)
	cmd.Flags().StringVar(&config, "config", "", "settings of the policy, as a JSON object")
	cmd.Flags().BoolVar(&yes, "yes", false, "yes, also if that deletes records")
	return cmd
}
