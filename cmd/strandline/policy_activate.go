package main

import (
	"errors"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/plugins"
)

const activateHelp = `POLICY is a name, NAME@VERSION, digest or module file, which is then pushed.
The node loads and tests it first. If a policy
was quarantined (suspended after repeated failures), activating it again resumes it.

The command sets strandline.retention.policy or strandline.compaction.policy and, with
--config, the matching .config setting. Without --config, settings carry over only to
another version of the same policy. --config '{}' clears them.

A retention policy expires nothing in its first three passes. A compaction policy that can
drop the latest record of a key, or replace records, needs --yes. It starts doing so after
strandline.compaction.policy.probation.ms, or when you run "strandline topic compact".

--dataset pins a version of a data set, by default the newest. Like the settings, it carries
over to another version of the same policy. --uncompacted lets a compaction policy run on a
topic whose cleanup.policy lacks compact.

--rules replaces the topic's rules, which run before its compaction policy, if it has one.
The command first tries them on the topic's records, and needs --yes outside a terminal. If
they change more records than a pass may, it offers to raise that limit.`

func activateArgs(c *cobra.Command, args []string) error {
	if c.Flags().Changed("rules") {
		return exactly("the name of the topic")(c, args)
	}
	return exactly("the name of the topic", "the policy")(c, args)
}

func policyActivateCommand() *cobra.Command {
	var a adminFlags
	var kind kindFlag
	var config, dataSet string
	var yes, uncompacted bool
	var ruleFile ruleFlags
	var percent int
	cmd := &cobra.Command{
		Use:   "activate TOPIC POLICY | TOPIC --rules FILE",
		Short: "Activate rules, or a retention or compaction policy, for a topic",
		Long:  activateHelp,
		Example: "  strandline policy activate orders keep --config '{\"expire_ms\": 2592000000}'\n" +
			"  strandline policy activate orders keep@1.1.0\n  strandline policy activate users --rules rules.yaml",
		Args: activateArgs,
		RunE: func(c *cobra.Command, args []string) error {
			config, err := readPolicyConfig(config)
			if err != nil {
				return err
			}
			changes, withDataSet := map[string]*string{}, c.Flags().Changed("dataset")
			if c.Flags().Changed("uncompacted") {
				changes["strandline.compaction.policy.uncompacted"] = new(strconv.FormatBool(uncompacted))
			}
			if c.Flags().Changed("max-percent") {
				changes[percentSetting] = new(strconv.Itoa(percent))
			}
			if ruleFile.format != "" {
				changes[formatSetting] = &ruleFile.format
			}
			withRules, err := selectsRules(c, "config")
			if err != nil {
				return err
			}
			if len(changes) > 0 && plugins.Kind(kind) == plugins.Retention {
				return usageError{errors.New("--uncompacted, --max-percent and --value-format apply to compaction only")}
			}
			if !withRules && isModuleFile(args[1]) {
				if args[1], err = pushModuleFile(c, a.client(), args[1], config); err != nil {
					return err
				}
			}
			if withRules || len(changes) > 0 || kind.compactionWith(c.Context(), a.client(), args[0], args[1], withDataSet) {
				if withDataSet {
					changes["strandline.compaction.policy.dataset"] = &dataSet
				}
				if c.Flags().Changed("config") {
					changes["strandline.compaction.policy.config"] = &config
				}
				if withRules {
					return activateRules(c, &a, args[0], ruleFile, changes, yes)
				}
				return activateCompaction(c, &a, args[0], args[1], changes, yes)
			}
			changes["strandline.retention.policy"] = &args[1]
			if withDataSet {
				changes["strandline.retention.policy.dataset"] = &dataSet
			}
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
	ruleFile.add(cmd, "the topic's "+formatSetting)
	cmd.Flags().IntVar(&percent, "max-percent", 0, "share of the live records that compaction may change in one pass")
	cmd.Flags().StringVar(&config, "config", "", "settings of the policy, as a JSON object or @FILE")
	cmd.Flags().StringVar(&dataSet, "dataset", "", "data set of the policy, as NAME or NAME@VERSION")
	cmd.Flags().BoolVar(&uncompacted, "uncompacted", false, "run a compaction policy on a topic that is not compacted")
	cmd.Flags().BoolVar(&yes, "yes", false, "confirm a change that can delete records")
	return cmd
}
