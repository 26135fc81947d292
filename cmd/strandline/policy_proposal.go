package main

// "policy explain" and "policy activate" convert their arguments to the same change of settings.

import (
	"errors"
	"net/http"
	"os"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/cmd/strandline/internal/author"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/wasm"
)

// proposalFlags are the arguments that describe a policy for a topic.
type proposalFlags struct {
	topic, policy   string
	kind            kindFlag
	config, dataSet string
	pin             string
	rules           ruleFlags
	percent         int
	uncompacted     bool

	// A module file is read only once, because it may be a pipe such as /dev/stdin.
	module    []byte
	signature string
}

func (f *proposalFlags) add(cmd *cobra.Command) {
	f.kind.add(cmd)
	f.rules.add(cmd, "the topic's "+formatSetting)
	cmd.Flags().IntVar(&f.percent, "max-percent", 0,
		"share of a partition that the policy may change or expire in one pass")
	cmd.Flags().StringVar(&f.pin, "sha256", "", "expected digest of the module; required for a URL")
	cmd.Flags().StringVar(&f.config, "config", "", "settings of the policy, as a JSON object or @FILE")
	cmd.Flags().StringVar(&f.dataSet, "dataset", "", "data set of the policy, as NAME or NAME@VERSION")
	cmd.Flags().BoolVar(&f.uncompacted, "uncompacted", false, "run a compaction policy on a topic that is not compacted")
}

// resolve reads the files that the arguments name. It replaces f.config with its text, and a project's
// directory in f.policy with the module that it has built.
func (f *proposalFlags) resolve(c *cobra.Command, node *client.Client) (q client.PreviewQuery, _ error) {
	given := c.Flags().Changed
	withRules, err := selectsRules(c, "config")
	if err != nil {
		return q, err
	}
	if f.config, err = readPolicyConfig(f.config); err != nil {
		return q, err
	}
	q.Changes = map[string]*string{}
	if given("uncompacted") {
		q.Changes["strandline.compaction.policy.uncompacted"] = new(strconv.FormatBool(f.uncompacted))
	}
	if f.rules.format != "" {
		q.Changes[formatSetting] = &f.rules.format
	}
	if withRules {
		text, _, err := f.rules.read()
		if err != nil {
			return q, err
		}
		q.Changes[rulesSetting] = &text
	}
	module := f.policy
	if isModuleFile(f.policy) {
		if f.policy, err = moduleFileOf(c, f.policy); err != nil {
			return q, err
		}
		if f.module, f.signature, err = pushed(c.Context(), http.DefaultClient, f.policy, f.pin); err != nil {
			return q, err
		}
		q.Module, q.Signature = f.module, f.signature
		module = wasm.DigestOf(q.Module)
		found, _ := wasm.Inspect(q.Module) // the node reports an invalid module
		if kinds := found.Manifest.Kinds; f.kind == "" && len(kinds) == 1 {
			f.kind = kindFlag(kinds[0])
		}
	} else if f.pin != "" {
		return q, usageError{errors.New("--sha256 applies only to a module from a file or a URL")}
	}
	if len(q.Changes) > 0 && plugins.Kind(f.kind) == plugins.Retention {
		return q, usageError{errors.New("--uncompacted and --value-format apply to compaction only")}
	}
	q.Kind = string(plugins.Retention)
	preferred := given("dataset") || given("max-percent")
	if len(q.Changes) > 0 || f.kind.compactionWith(c.Context(), node, f.topic, f.policy, preferred) {
		q.Kind = string(plugins.Compaction)
	}
	setting := moduleSetting(q.Kind)
	if given("max-percent") {
		q.Changes[setting+".max.percent"] = new(strconv.Itoa(f.percent))
	}
	if module != "" {
		q.Changes[setting] = &module
	}
	if f.config != "" || module != "" && given("config") {
		q.Changes[setting+".config"] = &f.config
	}
	if given("dataset") {
		q.Changes[setting+".dataset"] = &f.dataSet
	}
	return q, nil
}

func moduleSetting(kind string) string { return "strandline." + kind + ".policy" }

// moduleFileOf returns the module at a path, which may be a project's directory. The project is always given
// to its build tool, because only that knows all the files on which the module depends.
func moduleFileOf(c *cobra.Command, path string) (string, error) {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		if _, err := buildPolicy(c, []string{path}); err != nil {
			return "", err
		}
		project, err := author.Open(path)
		return project.Module(), err
	}
	if source := author.NewerSource(path); source != "" {
		human.Fprintf(c.ErrOrStderr(), "warning: %s is older than %s; name the project's directory to build it again\n",
			path, source)
	}
	return path, nil
}
