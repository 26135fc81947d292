package main

// This file converts the entries of a policy file to topic settings.

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/cmd/strandline/internal/policyfile"
	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/wasm"
)

// policySources reads the files that a policy file names.
type policySources struct {
	policyfile.File
	cmd      *cobra.Command
	admin    *adminFlags
	node     *client.Client
	dir      string
	upload   bool                    // push the modules and data sets that the node lacks
	versions map[string]string       // NAME@VERSION of the data sets that have been compared
	files    map[string]signedModule // by digest, the modules that a dry run has read
}

type signedModule struct {
	module    []byte
	signature string
}

// newVersionOf starts the stand-in for a version of a data set that has not been uploaded.
const newVersionOf = "a new version of "

func (s *policySources) path(name string) string {
	if filepath.IsAbs(name) || policyfile.IsURL(name) {
		return name
	}
	return filepath.Join(s.dir, name)
}

// settingsOf returns the settings that an entry determines, as the node stores them. "" means unset.
func (s *policySources) settingsOf(e policyfile.Entry) (_ map[string]string, err error) {
	want := map[string]string{rulesSetting: ""}
	for name, value := range e.Settings {
		if want[name], err = storedValue(name, value); err != nil {
			return nil, fmt.Errorf("invalid value for setting %s: %w", name, err)
		}
	}
	if e.Rules != "" {
		if want[rulesSetting], _, err = (&ruleFlags{file: s.path(string(e.Rules))}).read(); err != nil {
			return nil, err
		}
	}
	for kind, p := range map[string]policyfile.Policy{"compaction": e.Compaction, "retention": e.Retention} {
		name := "strandline." + kind + ".policy"
		if want[name+".config"], err = s.config(string(p.Config)); err != nil {
			return nil, err
		}
		if want[name], err = s.module(p, want[name+".config"]); err != nil {
			return nil, err
		}
		if want[name+".dataset"], err = s.dataSet(p.DataSet); err != nil {
			return nil, fmt.Errorf("data set %s: %w", p.DataSet, err)
		}
	}
	return want, nil
}

// storedValue returns what a topic stores for `topic config --set NAME=VALUE`.
func storedValue(name, value string) (string, error) {
	if value == "" {
		return "", nil
	}
	value, err := gateway.ParseTopicValue(name, value)
	for _, setting := range broker.TopicSettings(true) {
		if setting.Name == name {
			value = setting.Canonical(value)
		}
	}
	return value, err
}

func (s *policySources) config(text string) (string, error) {
	if name, isFile := strings.CutPrefix(text, "@"); isFile {
		text = "@" + s.path(name)
	}
	text, err := readPolicyConfig(text)
	if err != nil || text == "" {
		return "", err
	}
	canonical, err := plugins.Canonical([]byte(text), plugins.DefaultLimits().ConfigBytes)
	return string(canonical), err
}

func (s *policySources) module(p policyfile.Policy, config string) (digest string, _ error) {
	name := p.Module
	switch {
	case isModuleFile(name):
		return s.moduleFile(p, config)
	case p.SHA256 != "":
		return "", usageError{errors.New("sha256 applies only to a module from a file or a URL")}
	case name == "":
		return "", nil
	}
	found, err := modulesNamed(s.cmd.Context(), s.node, name)
	if err != nil {
		return "", err
	}
	if len(found) != 1 {
		return "", fmt.Errorf("the node has %d modules named %s; give a file, NAME@VERSION or a digest", len(found), name)
	}
	return found[0].Digest, nil
}

// moduleFile reads a module with its signature from a file or a URL, and returns its digest.
func (s *policySources) moduleFile(p policyfile.Policy, config string) (digest string, _ error) {
	module, signature, err := pushed(s.cmd.Context(), http.DefaultClient, s.path(p.Module), p.SHA256)
	if err != nil {
		return "", err
	}
	digest = wasm.DigestOf(module)
	if s.upload {
		_, err = s.node.PushPolicyWith(s.cmd.Context(), module, signature, config, false)
	} else if isDryRun(s.cmd) {
		s.files[digest] = signedModule{module, signature}
	}
	return digest, err
}

// dataSet returns the version of a data set that has the content of its file.
func (s *policySources) dataSet(name string) (string, error) {
	if name == "" || s.versions[name] != "" {
		return s.versions[name], nil
	}
	ctx, d := s.cmd.Context(), s.DataSets[name]
	lines, err := s.lines(d)
	if err != nil {
		return "", err
	}
	version, err := s.node.MatchDataSet(ctx, name, strings.NewReader(lines), d.KeyEncoding, d.ValueColumn != "")
	switch {
	case err != nil || version != "":
	case s.upload:
		var stored client.DataSet
		push := s.node.PushDataSet
		if d.ValueColumn != "" {
			push = s.node.PushDataSetValues
		}
		stored, err = push(ctx, name, strings.NewReader(lines), d.KeyEncoding)
		version = fmt.Sprintf("%s@%d", name, stored.Version)
	default:
		version = newVersionOf + name
	}
	s.versions[name] = version
	return version, err
}

// lines returns a data set as the node takes it.
func (s *policySources) lines(d policyfile.DataSet) (string, error) {
	format := keyFileFlags{encoding: d.KeyEncoding, column: d.Column}
	var text strings.Builder
	if d.ValueColumn != "" {
		rows, err := format.readValues(s.cmd, s.path(d.File), d.ValueColumn)
		if err == nil {
			_, err = io.Copy(&text, rows)
		}
		return text.String(), err
	}
	keys, err := format.read(s.cmd, s.path(d.File))
	if err == nil {
		format.warnOfOtherReadings(s.cmd, keys)
		_, err = io.Copy(&text, keys.Body())
	}
	return text.String(), err
}
