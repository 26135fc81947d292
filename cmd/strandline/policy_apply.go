package main

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/cmd/strandline/internal/policyfile"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/plugins/rules"
)

const applyHelp = `Shows how the topics differ from the file, uploads the modules and data sets that the node
lacks, and runs a dry run for each topic. It changes the topics if no dry run has found a fault
and you have confirmed. Rules and modules that an entry omits are removed from its topics.
A new policy takes effect after its probation, which "strandline policy status" shows.
--dry-run stores nothing, so it cannot preview a policy that reads a new version of a data set.
A module from an HTTPS URL needs its digest in "sha256".

  datasets:
    tenants: {file: tenants.csv, column: tenant, value_column: age}
  topics:
    - name: users
      rules: users.yaml
    - prefix: events.
      compaction: {module: keep.wasm, config: '{"days": 30}', dataset: tenants}
      settings: {strandline.compaction.policy.uncompacted: true}`

func policyApplyCommand() *cobra.Command {
	var a adminFlags
	var check, uncounted bool
	cmd := &cobra.Command{
		Use:     "apply FILE",
		Short:   "Give topics the rules, modules, settings and data sets in a file",
		Long:    applyHelp,
		Example: "  strandline policy apply policies.yaml\n  strandline policy apply policies.yaml --check",
		Args:    exactly("the policy file"),
		RunE: func(c *cobra.Command, args []string) error {
			s := &policySources{cmd: c, admin: &a, node: a.client(), dir: filepath.Dir(args[0])}
			text, err := readText(args[0], policyfile.MaxBytes)
			if err == nil {
				s.File, err = policyfile.Parse(text)
			}
			if err != nil {
				return usageError{fmt.Errorf("%s: %w", args[0], rules.ExplainYAML(text, err))}
			}
			drifts, err := s.compare()
			if err != nil {
				return err
			}
			for _, d := range drifts {
				d.print(c.OutOrStdout())
			}
			switch {
			case len(drifts) == 0:
				_, err = fmt.Fprintln(c.OutOrStdout(), "all topics match the file")
				return err
			case check:
				return fmt.Errorf("the file differs from %s", human.Count(len(drifts), "topic"))
			}
			return s.apply(drifts, uncounted)
		},
	}
	a.addAddress(cmd)
	cmd.Flags().BoolVar(&check, "check", false, "change and upload nothing, and exit with 1 if a topic differs")
	addConsentFlags(cmd, "confirm a change that can delete records")
	cmd.Flags().BoolVar(&uncounted, "accept-uncounted", false,
		"continue if a dry run cannot count a partition, because it is too large or unavailable")
	return cmd
}

// drift is a topic whose settings differ from its entry.
type drift struct {
	client.Topic
	want map[string]string
}

func (d drift) differing() []string {
	same := func(name string) bool { return d.Configs[name] == d.want[name] }
	return slices.DeleteFunc(slices.Sorted(maps.Keys(d.want)), same)
}

// activates reports whether the topic gets a new or changed policy of a kind.
func (d drift) activates(kind string) bool {
	prefix := "strandline." + kind + "."
	selects := func(name string) bool { return strings.HasPrefix(name, prefix) && policyfile.SelectsPolicy(name) }
	return d.want[prefix+"rules"]+d.want[prefix+"policy"] != "" && slices.ContainsFunc(d.differing(), selects)
}

// changes includes the unchanged values, because a new module would otherwise clear its settings.
func (d drift) changes() map[string]*string {
	changes := map[string]*string{}
	for name, value := range d.want {
		// Unsetting a policy would activate the node's default in its place.
		if value != "" || d.Configs[name] != "" && policyfile.SelectsPolicy(name) {
			changes[name] = &value
		} else if d.Configs[name] != "" {
			changes[name] = nil
		}
	}
	return changes
}

func (d drift) print(w io.Writer) {
	for _, name := range d.differing() {
		human.Fprintf(w, "%s: %s differs\n", d.Name, name)
		if strings.HasSuffix(name, ".config") { // it may hold a secret, and this output ends up in the logs of CI
			continue
		}
		for _, side := range [][2]string{{"-", d.Configs[name]}, {"+", d.want[name]}} {
			for line := range strings.Lines(side[1]) {
				human.Fprintf(w, "  %s %s\n", side[0], strings.TrimRight(line, "\r\n"))
			}
		}
	}
}

func (s *policySources) compare() (drifts []drift, _ error) {
	topics, err := s.node.Topics(s.cmd.Context())
	if err != nil {
		return nil, err
	}
	s.versions = map[string]string{}
	s.files = map[string]signedModule{}
	byEntry := map[int][]client.Topic{}
	for _, t := range topics {
		i := s.EntryOf(t.Name)
		byEntry[i] = append(byEntry[i], t)
	}
	for i, e := range s.Topics {
		want, err := s.settingsOf(e)
		switch {
		case err != nil:
			return nil, fmt.Errorf("%s: %w", e.Name+e.Prefix, err)
		case len(byEntry[i]) > 0:
		case e.Name != "":
			return nil, fmt.Errorf("the topic %s does not exist; create it first", e.Name)
		case !s.upload:
			human.Fprintf(s.cmd.ErrOrStderr(), "warning: the prefix %s selects no topic\n", e.Prefix)
		}
		for _, t := range byEntry[i] {
			if err := s.addDefaults(t); err != nil {
				return nil, err
			}
			if d := (drift{t, want}); len(d.differing()) > 0 {
				drifts = append(drifts, d)
			}
		}
	}
	return drifts, nil
}

// addDefaults adds the policies that a topic inherits from the node to its own settings.
func (s *policySources) addDefaults(t client.Topic) error {
	settings, err := s.node.Configs(s.cmd.Context(), t.Name)
	for _, c := range settings {
		if policyfile.SelectsPolicy(c.Name) {
			t.Configs[c.Name] = c.Value
		}
	}
	return err
}

func (s *policySources) apply(drifts []drift, acceptUncounted bool) (err error) {
	if !isDryRun(s.cmd) {
		s.upload = true
		if drifts, err = s.compare(); err != nil { // the uploads number the new versions of data sets
			return err
		}
	}
	for _, d := range drifts {
		if err := s.dryRun(d, acceptUncounted); err != nil {
			return fmt.Errorf("no topic was changed: %s: %w", d.Name, err)
		}
	}
	if err := confirm(s.cmd, question{refusal: "no topic was changed"}); err != nil {
		return err
	}
	for i, d := range drifts {
		if err := s.node.AlterConfigs(s.cmd.Context(), d.Name, d.changes()); err != nil {
			return fmt.Errorf("change %s, after %d of %d topics: %w", d.Name, i, len(drifts), err)
		}
		human.Fprintf(s.cmd.OutOrStdout(), "changed %s\n", d.Name)
	}
	if slices.ContainsFunc(drifts, func(d drift) bool { return d.activates("compaction") }) {
		fmt.Fprintln(s.cmd.OutOrStdout(), "new rules and compaction policies change no records during their probation "+
			"(15 minutes by default); `strandline topic compact TOPIC --now` applies them at once")
	}
	if slices.ContainsFunc(drifts, func(d drift) bool { return d.activates("retention") }) {
		fmt.Fprintln(s.cmd.OutOrStdout(), "new retention policies expire nothing during their probation (three runs)")
	}
	return nil
}

func (s *policySources) dryRun(d drift, acceptUncounted bool) error {
	preview, err := s.preview(d)
	if err != nil {
		return err
	}
	human.Fprintf(s.cmd.ErrOrStderr(), "dry run of %s\n", d.Name)
	switch err := printPreview(s.cmd, d.Name, preview); {
	case err != nil:
		return err
	case decodesNothing(preview.Compaction):
		return errors.New("no record could be decoded; add " + formatSetting + " to the settings")
	case slices.ContainsFunc(preview.Compaction, func(e client.CompactionEffect) bool { return e.WouldFail != "" }):
		return errors.New("compaction would fail")
	case !acceptUncounted && hasUncounted(preview):
		return errors.New("the dry run could not count all partitions; try again, or check the policy with " +
			"`strandline policy explain` and pass --accept-uncounted")
	}
	return nil
}

func hasUncounted(preview client.ConfigCheck) bool {
	return slices.ContainsFunc(preview.Effects, func(e client.Effect) bool { return e.Unknown != "" }) ||
		slices.ContainsFunc(preview.Compaction, func(e client.CompactionEffect) bool { return e.Unknown != "" })
}
