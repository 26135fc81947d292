package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway"
)

// endErrorsWithNextCommand makes each error of serve end with the command to run next.
func endErrorsWithNextCommand(serve *cobra.Command) *cobra.Command {
	run := serve.RunE
	serve.RunE = func(c *cobra.Command, args []string) error {
		err := run(c, args)
		if err == nil || c.Context().Err() != nil { // the operator has stopped the node
			return err
		}
		return fmt.Errorf("%w\nnext: strandline %s", err, nextCommand(c, err))
	}
	return serve
}

// placeholder matches what the configuration shows in place of a secret.
var placeholder = regexp.MustCompile(`\(secret\)|xxxxx`)

// nextCommand repeats the flags that configured the node. The environment and the file apply again by themselves.
func nextCommand(c *cobra.Command, refusal error) string {
	l, err := loadConfig(c)
	if err != nil {
		return "config reference"
	}
	words := []string{gateway.NextCommand(refusal)}
	for _, name := range []string{"config", "backup"} {
		if f := c.Flags().Lookup(name); f != nil && f.Changed {
			words = append(words, "--"+name+"="+shellWord(f.Value.String()))
		}
	}
	var local bool
	if c.Name() == "serve" { // a cluster's recover uses no directory
		local, _ = l.UseLocalDefaults()
	}
	dashes := strings.NewReplacer("_", "-", ".", "-")
	var hidden []string
	for _, e := range l.Entries() { // these hide the secrets, and the error may reach a log
		name := dashes.Replace(e.Key)
		switch given := c.Flags().Changed(name); {
		case strings.Contains(words[0], " --"+name+"="):
			if placeholder.MatchString(words[0]) {
				hidden = append(hidden, "password")
			}
		case given && e.Value != c.Flags().Lookup(name).Value.String() && placeholder.MatchString(e.Value):
			hidden = append(hidden, "--"+name)
		case given, local && slices.Contains([]string{"data-dir", "bucket"}, name):
			words = append(words, "--"+name+"="+shellWord(e.Value))
		}
	}
	if len(hidden) > 0 {
		words = append(words, " # add your", strings.Join(hidden, " and "))
	}
	return strings.Join(words, " ")
}

func shellWord(text string) string {
	if regexp.MustCompile(`^[\w./:@=+,-]+$`).MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}
