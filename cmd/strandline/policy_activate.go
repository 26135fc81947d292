package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/wasm"
)

const activateHelp = `POLICY is a name, NAME@VERSION or digest, a module file, an HTTPS URL with --sha256, or the
path of a project such as ./keep. A project is built, and a module is pushed. If a policy was
quarantined (suspended after repeated failures), activating it again resumes it.

On a terminal, the command shows the preview of "policy explain" and asks before a change
that can remove records. Otherwise, or with --yes, it reads the topic for up to ten seconds.

The command sets strandline.retention.policy or strandline.compaction.policy and, with
--config, the matching .config setting. Without --config, settings carry over only to
another version of the same policy. --config '{}' clears them.

A retention policy expires nothing in its first three passes. A compaction policy that can
drop the latest record of a key, or replace records, needs --yes outside a terminal. It starts
doing so after strandline.compaction.policy.probation.ms, or when you run
"strandline topic compact".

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

// activation is a run of "policy activate".
type activation struct {
	proposalFlags
	admin   adminFlags
	replace bool
}

func policyActivateCommand() *cobra.Command {
	var f activation
	cmd := &cobra.Command{
		Use:   "activate TOPIC POLICY | TOPIC --rules FILE",
		Short: "Activate rules, or a retention or compaction policy, for a topic",
		Long:  activateHelp,
		Example: "  strandline policy activate orders ./keep --config '{\"expire_ms\": 2592000000}'\n" +
			"  strandline policy activate orders keep@1.1.0\n  strandline policy activate users --rules rules.yaml",
		Args: activateArgs,
		RunE: func(c *cobra.Command, args []string) error {
			f.topic = args[0]
			if len(args) > 1 {
				f.policy = args[1]
			}
			q, err := f.resolve(c, f.admin.client())
			if err != nil {
				return err
			}
			if len(args) > 1 && f.policy == "" { // an empty name removes the module
				q.Changes[moduleSetting(q.Kind)] = new("")
			}
			if err := f.prepare(c, q); err != nil {
				return err
			}
			return f.apply(c, q)
		},
	}
	f.admin.add(cmd)
	f.add(cmd)
	addConsentFlags(cmd, "confirm a change that can delete records")
	cmd.Flags().BoolVar(&f.replace, "replace", false, "reassign NAME@VERSION if a different module already has it")
	return cmd
}

// prepare previews the change, gets it confirmed and pushes its module.
func (f *activation) prepare(c *cobra.Command, q client.PreviewQuery) error {
	harm, err := f.harm(c.Context(), q)
	if err != nil {
		return err
	}
	risky := harm != ""
	if isDryRun(c) {
		return f.dryRun(c, q)
	}
	if asks(c) && f.policy+f.rules.file != "" {
		if err := f.explainAndAsk(c, q, risky); !lacksPreview(err) {
			return err
		}
		if q.Kind == string(plugins.Retention) { // the preview below may be empty although records will expire
			risky = true
			fmt.Fprintln(c.ErrOrStderr(), "warning: cannot count the records that the policy expires; "+previewNeeds)
		}
	}
	// The preview with a time limit runs on all leaders at once, which read the module from the bucket.
	if err := f.push(c, q); err != nil {
		return err
	}
	if harm != "" && !confirmed(c) && !asks(c) {
		return usageError{fmt.Errorf("nothing was changed: %s can permanently %s; "+
			"preview it with `strandline policy explain`, then add --yes", f.policy, harm)}
	}
	preview, err := f.admin.client().PreviewConfigs(c.Context(), f.topic, q.Changes)
	if err != nil {
		return err
	}
	if err := printPreview(c, f.topic, preview); err != nil {
		return err
	}
	return f.consent(c, q, preview, risky)
}

// dryRun shows what a terminal shows before the question, and pushes nothing.
func (f *activation) dryRun(c *cobra.Command, q client.PreviewQuery) error {
	if f.policy+f.rules.file == "" { // no policy is left to try
		return checkDeletion(c, &f.admin, f.topic, q.Changes)
	}
	q.Sample = true
	preview, err := previewPolicy(c, &f.admin, f.topic, q)
	if err != nil {
		return err
	}
	if preview.Refusal != "" {
		return errors.New(preview.Refusal)
	}
	if q.Module != nil {
		err := f.admin.client().PreviewPushPolicy(c.Context(), q.Module, q.Signature, f.config, f.replace)
		if lacksPreview(err) {
			preview.Warnings = append(preview.Warnings, uncheckedText(err))
		} else if err != nil {
			return err
		}
	}
	end := preview.endDryRun(c)
	if q.Changes[rulesSetting] != nil {
		return cmp.Or(checkRules(c, f.topic, preview.check(), q.Changes), end)
	}
	printNeededFlags(c.ErrOrStderr(), preview)
	return end
}

// explainAndAsk pushes the module only after a yes, so that a refusal leaves its name and version free.
func (f *activation) explainAndAsk(c *cobra.Command, q client.PreviewQuery, harmful bool) error {
	q.Sample = true
	preview, err := previewPolicy(c, &f.admin, f.topic, q)
	if err != nil {
		return err
	}
	if preview.Refusal != "" {
		return errors.New(preview.Refusal)
	}
	if err := preview.print(c.ErrOrStderr(), false); err != nil {
		return err
	}
	if err := f.consent(c, q, preview.check(), harmful || len(preview.Unread) > 0); err != nil {
		return err
	}
	return f.push(c, q)
}

// consent returns an error unless the change may proceed. risky means that it can remove more than the preview shows.
func (f *activation) consent(c *cobra.Command, q client.PreviewQuery, preview client.ConfigCheck, risky bool) error {
	if q.Changes[rulesSetting] != nil {
		if err := checkRules(c, f.topic, preview, q.Changes); err != nil {
			return err
		}
		return confirm(c, question{refusal: "nothing was changed: what rules drop or redact cannot be restored"})
	}
	if risky && asks(c) {
		return confirm(c, question{})
	}
	return confirmDeletion(c, preview)
}

// harm returns what a compaction module can do that plain compaction cannot, or "".
func (f *activation) harm(ctx context.Context, q client.PreviewQuery) (harm string, _ error) {
	node := f.admin.client()
	switch {
	case q.Kind != string(plugins.Compaction) || f.policy == "":
	case q.Module != nil:
		found, _ := wasm.Inspect(q.Module) // the node reports an invalid module
		harm = harmOf(found.Manifest.Capabilities)
	default:
		modules, err := modulesNamed(ctx, node, f.policy)
		if err != nil {
			return "", err
		}
		for _, m := range modules {
			harm = cmp.Or(harm, harmOf(m.Capabilities))
		}
	}
	if harm == "" {
		return "", nil
	}
	if p, err := node.TopicPolicy(ctx, f.topic); err == nil && p.Compaction != nil && p.Compaction.Digest != "" {
		harm += ", and would take the place of " + cmp.Or(p.Compaction.Name, p.Compaction.Digest)
	}
	return harm, nil
}

func harmOf[C ~string](capabilities []C) string {
	switch {
	case slices.Contains(capabilities, C(plugins.MayDropLatest)):
		return "drop the latest record of a key"
	case slices.Contains(capabilities, C(plugins.MayReplace)):
		return "replace the values and headers of records"
	}
	return ""
}

func (f *activation) push(c *cobra.Command, q client.PreviewQuery) error {
	if q.Module == nil {
		return nil
	}
	_, err := f.admin.client().PushPolicyWith(c.Context(), q.Module, q.Signature, f.config, f.replace)
	return err
}

func (f *activation) apply(c *cobra.Command, q client.PreviewQuery) error {
	alter := func(node *client.Client) error { return node.AlterConfigs(c.Context(), f.topic, q.Changes) }
	if q.Kind == string(plugins.Retention) {
		return changePolicy(c, &f.admin, f.topic, alter)
	}
	node := f.admin.client()
	change := func(ctx context.Context, topic string) (client.TopicPolicy, error) {
		if err := alter(node); err != nil {
			return client.TopicPolicy{}, err
		}
		return node.TopicPolicy(ctx, topic)
	}
	err := changeCompactionPolicy(c, &f.admin, f.topic, change)
	if err == nil && !f.admin.json && q.Changes[rulesSetting] != nil {
		human.Fprintf(c.OutOrStdout(), "to apply the rules now: strandline topic compact %s --now\n", f.topic)
	}
	return err
}
