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
		Short: "Activate a retention or compaction policy for a topic",
		Long: `POLICY is a name, NAME@VERSION or digest. The node loads and tests it first. If a policy
was quarantined (suspended after repeated failures), activating it again resumes it.

The command sets strandline.retention.policy or strandline.compaction.policy and, with
--config, the matching .config setting. Without --config, settings carry over only to
another version of the same policy. --config '{}' clears them.

A retention policy expires nothing in its first three passes. A compaction policy that can
drop the latest record of a key needs --yes. It starts dropping such records after
strandline.compaction.policy.probation.ms, or when you run "strandline topic compact".`,
		Example: "  strandline policy activate orders keep --config '{\"expire_ms\": 2592000000}'\n  strandline policy activate orders keep@1.1.0",
		Args:    exactly("the name of the topic", "the policy"),
		RunE: func(c *cobra.Command, args []string) error {
			config, err := readPolicyConfig(config)
			if err != nil {
				return err
			}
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
	cmd.Flags().StringVar(&config, "config", "", "settings of the policy, as a JSON object or @FILE")
	cmd.Flags().BoolVar(&yes, "yes", false, "confirm a change that can delete records")
	return cmd
}
