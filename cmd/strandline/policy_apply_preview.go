package main

// With --dry-run, "policy apply" stores nothing, so the node cannot preview settings that name a new module or
// data set. A module can be lent to the preview of one kind of policy, but a data set cannot. The change is
// therefore previewed in parts: once without those policies, and once for each lent module.

import (
	"errors"
	"fmt"
	"maps"
	"strings"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/plugins"
)

// preview returns the effect of a topic's changes.
func (s *policySources) preview(d drift) (client.ConfigCheck, error) {
	var unstored []plugins.Kind
	for _, kind := range []plugins.Kind{plugins.Retention, plugins.Compaction} {
		setting := moduleSetting(string(kind))
		_, isFile := s.files[d.want[setting]]
		newModule := isFile && d.want[setting] != d.Configs[setting]
		if newModule || strings.HasPrefix(d.want[setting+".dataset"], newVersionOf) {
			unstored = append(unstored, kind)
		}
	}
	changesWith := func(only plugins.Kind) map[string]*string {
		changes := d.changes()
		for _, kind := range unstored {
			if kind != only {
				maps.Copy(changes, withoutPolicy(kind))
			}
		}
		return changes
	}
	out, err := s.node.PreviewConfigs(s.cmd.Context(), d.Name, changesWith(""))
	if err != nil {
		return out, err
	}
	for _, kind := range unstored {
		setting := moduleSetting(string(kind))
		file, isFile := s.files[d.want[setting]]
		if isFile {
			err := s.node.PreviewPushPolicy(s.cmd.Context(), file.module, file.signature, d.want[setting+".config"], false)
			if lacksPreview(err) {
				out.Warnings = append(out.Warnings, uncheckedText(err))
			} else if err != nil {
				return out, err
			}
		}
		if dataSet := d.want[setting+".dataset"]; strings.HasPrefix(dataSet, newVersionOf) {
			if kind == plugins.Compaction {
				out.Compaction = nil // the policy may keep what plain compaction removes
			}
			out.Warnings = append(out.Warnings, fmt.Sprintf("the %s policy of %s is not previewed, because it "+
				"reads %s, which a dry run does not upload; without --dry-run and --yes, the command uploads it and "+
				"shows the preview before it changes a topic", kind, d.Name, dataSet))
			continue
		}
		q := client.PreviewQuery{
			Kind: string(kind), Changes: changesWith(kind), Module: file.module, Signature: file.signature,
		}
		if err := s.addLent(&out, d.Name, q); err != nil {
			return out, err
		}
	}
	return out, nil
}

// withoutPolicy returns the changes that leave a topic without a policy of a kind.
func withoutPolicy(kind plugins.Kind) map[string]*string {
	setting := moduleSetting(string(kind))
	changes := map[string]*string{setting: new(""), setting + ".config": nil, setting + ".dataset": nil}
	if kind == plugins.Compaction {
		changes[rulesSetting] = nil
	} else { // the policy takes the place of these settings, so their effect must not show
		changes["retention.ms"], changes["retention.bytes"] = new("-1"), new("-1")
	}
	return changes
}

// addLent adds the effect of a lent module to a preview.
func (s *policySources) addLent(out *client.ConfigCheck, topic string, q client.PreviewQuery) error {
	lent, err := previewPolicy(s.cmd, s.admin, topic, q)
	switch {
	case err != nil:
		return err
	case lent.Refusal != "":
		return errors.New(lent.Refusal)
	case q.Kind == string(plugins.Retention):
		out.PolicyEffects = lent.check().PolicyEffects
	default:
		out.Compaction = lent.check().Compaction
	}
	out.Warnings = appendDistinct(out.Warnings, lent.Warnings)
	return lent.incomplete()
}
