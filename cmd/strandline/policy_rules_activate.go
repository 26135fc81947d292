package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/plugins"
)

// activateRules previews a rule file on the topic's records, and stores it once that is confirmed.
func activateRules(
	c *cobra.Command, a *adminFlags, topic string, f ruleFlags, changes map[string]*string, yes bool,
) error {
	text, _, err := f.read()
	if err != nil {
		return err
	}
	changes[rulesSetting] = &text
	node := a.client()
	preview, err := node.PreviewConfigs(c.Context(), topic, changes)
	if err != nil {
		return err
	}
	exceeds := slices.IndexFunc(preview.Compaction, exceedsLimit)
	if err := printPreview(c, topic, preview); err != nil {
		return err
	}
	if decodesNothing(preview.Compaction) {
		return usageError{errors.New("nothing was changed: the rules could not decode any record; " +
			"pass the format of the values with --value-format")}
	}
	if exceeds >= 0 {
		if yes || !interactive(c) {
			return usageError{fmt.Errorf("nothing was changed: the rules change more records of %s/%d than a pass may; "+
				"if that is intended, add --max-percent 100", topic, preview.Compaction[exceeds].Partition)}
		}
		if err := confirmQuestion(c, "Raise "+percentSetting+" to 100?"); err != nil {
			return err
		}
		changes[percentSetting] = new("100")
	}
	if !yes && !interactive(c) {
		return usageError{errors.New("nothing was changed: what rules drop or redact cannot be restored; " +
			"pass --yes to confirm")}
	}
	if !yes {
		if err := confirm(c); err != nil {
			return err
		}
	}
	err = changeCompactionPolicy(c, a, topic, func(ctx context.Context, topic string) (client.TopicPolicy, error) {
		if err := node.AlterConfigs(ctx, topic, changes); err != nil {
			return client.TopicPolicy{}, err
		}
		return node.TopicPolicy(ctx, topic)
	})
	if err == nil && !a.json {
		human.Fprintf(c.OutOrStdout(), "to apply the rules now: strandline topic compact %s --now\n", topic)
	}
	return err
}

func exceedsLimit(e client.CompactionEffect) bool {
	return strings.HasPrefix(e.WouldFail, plugins.ErrDropLimit.Error())
}

// decodesNothing reports whether every record of a dry run has another format than the topic's setting.
func decodesNothing(effects []client.CompactionEffect) bool {
	var undecoded, examined int64
	for _, e := range effects {
		examined += e.Kept + e.PolicyDropped
		if r := e.RuleReport; r != nil && strings.Contains(r.UndecodedCause, formatSetting) {
			undecoded += r.Undecoded
		}
	}
	return undecoded > 0 && undecoded >= examined
}
