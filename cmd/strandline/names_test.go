package main

import (
	"cmp"
	"go/scanner"
	"go/token"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/testenv"
)

// userTexts returns the lines of the manual and the string literals of the product, by file.
func userTexts(t *testing.T) map[string][]string {
	t.Helper()
	repo, texts := os.DirFS("../.."), map[string][]string{}
	page := regexp.MustCompile(`^(README|docs/(guide|operate|reference)/.*)\.md$`)
	err := fs.WalkDir(repo, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() && slices.Contains([]string{".git", "testenv", "testdata", "node_modules"}, d.Name()) {
			return cmp.Or(err, fs.SkipDir)
		}
		source := strings.HasSuffix(name, ".go") && !strings.HasSuffix(name, "_test.go")
		if !source && !page.MatchString(name) {
			return nil
		}
		content, err := fs.ReadFile(repo, name)
		if !source {
			texts[name] = strings.Split(string(content), "\n")
			return err
		}
		var s scanner.Scanner
		s.Init(token.NewFileSet().AddFile(name, -1, len(content)), content, nil, 0)
		for _, kind, literal := s.Scan(); kind != token.EOF; _, kind, literal = s.Scan() {
			if text, _ := strconv.Unquote(literal); kind == token.STRING && strings.Contains(text, " ") {
				texts[name] = append(texts[name], strings.Split(text, "\n")...)
			}
		}
		return err
	})
	if err != nil || len(texts) < 100 {
		t.Fatal(len(texts), err)
	}
	return texts
}

// foreignNames belong to other programs, or only look like a flag or a setting.
var foreignNames = strings.Fields(`
	--add-config --address --alter --bootstrap-server --build --build-context --cert --clear-soft-delete
	--command-config --console-address --delete --describe --entity-type --files --for --from-env-file --from-file
	--global --memory --name --oauth --restart --stop-timeout
	--port --print-data-log --pull-never --release --rm --shell --system --target --timeout --ulimit --user-group
	--values strandline.audit strandline.retention.policy.previous strandline.compaction.policy.previous
`)

func knownNames(t *testing.T) map[string]bool {
	t.Helper()
	known := map[string]bool{"--help": true, "--version": true}
	var addFlags func(*cobra.Command)
	addFlags = func(c *cobra.Command) {
		c.Flags().VisitAll(func(f *pflag.Flag) { known["--"+f.Name] = true })
		for _, sub := range c.Commands() {
			addFlags(sub)
		}
	}
	addFlags(root())
	for _, e := range (&gateway.Loaded{Config: gateway.DefaultConfig()}).Entries() {
		known[e.Key] = true
	}
	n := testenv.Start(t)
	n.CreateTopic("t", 1, nil)
	settings, _ := n.Admin().Configs(t.Context(), "t")
	for _, s := range settings {
		known[s.Name], known["topics.defaults."+strings.ReplaceAll(s.Name, ".", "_")] = true, true
	}
	return known
}

func TestManualAndMessagesNameOnlyExistingFlagsAndSettings(t *testing.T) {
	t.Parallel()
	known, commands, sections := knownNames(t), root(), map[string]bool{}
	for name := range known {
		section, _, _ := strings.Cut(name, ".")
		sections[section] = true
	}
	flags := regexp.MustCompile(`\B--[a-z][a-z0-9-]*[a-z0-9]\b`)
	diagram := regexp.MustCompile(`--+>`)
	dotted := regexp.MustCompile("(?:^|[ `(])(([a-z0-9_]+)(?:\\.[a-z0-9_]+)+)(?:$|[ `=,;:)]|\\.$|\\. )")
	commandLine := regexp.MustCompile("(?:^ *|\\./|[`\"]|\\| )strandline ([a-z][^`\"|&;#]*)")
	for file, lines := range userTexts(t) {
		for _, line := range lines {
			if diagram.MatchString(line) {
				continue
			}
			names := flags.FindAllString(line, -1)
			for _, m := range dotted.FindAllStringSubmatch(line, -1) {
				if m[2] == "strandline" || sections[m[2]] && strings.Contains(m[1], "_") { // unlike those of Kafka
					names = append(names, m[1])
				}
			}
			for _, name := range names {
				if !known[name] && !slices.Contains(foreignNames, name) {
					t.Errorf("%s names %s, which does not exist", file, name)
				}
			}
			for _, m := range commandLine.FindAllStringSubmatch(line, -1) {
				c, _, _ := commands.Find(strings.Fields(m[1]))
				for _, name := range flags.FindAllString(m[1], -1) {
					if name != "--help" && c.Flags().Lookup(name[2:]) == nil {
						t.Errorf("%s: %s has no flag %s", file, c.CommandPath(), name)
					}
				}
			}
		}
	}
}
