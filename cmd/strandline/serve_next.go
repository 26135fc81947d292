package main

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/cmd/strandline/internal/doctor"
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
		if finding, command := ownershipAdvice(c, err); command != "" {
			return fmt.Errorf("%w\n%s\nnext: %s", err, finding, command)
		}
		return fmt.Errorf("%w\nnext: strandline %s", err, nextCommand(c, err))
	}
	return serve
}

// ownershipAdvice explains a refusal that another user's directory has caused. Otherwise it returns empty strings.
func ownershipAdvice(c *cobra.Command, refusal error) (finding, command string) {
	l, err := loadConfig(c)
	if err != nil {
		return "", ""
	}
	_, _ = l.UseLocalDefaults() // without them, no directory matches
	o, ok := doctor.FindOwnership(l.Config, refusal)
	if !ok {
		return "", ""
	}
	user, dir := fmt.Sprintf("%d:%d", os.Geteuid(), os.Getegid()), shellWord(o.Dir)
	condition := o.Dir + " is only for this node"
	switch o.Scope {
	case doctor.WholeTree:
		command = fmt.Sprintf("chown -R %s %s", user, dir)
	case doctor.EmptyParent:
		command = fmt.Sprintf("chown %s %s", user, dir)
	case doctor.NewDirectory:
		command = fmt.Sprintf("mkdir -p %s && chown %s %[1]s", dir, user)
	case doctor.UnreadableParent: // only root can see whether it has other uses
		command = fmt.Sprintf("find -H %s -maxdepth 0 -empty -exec chown %s {} +", dir, user)
		condition = o.Dir + " has contents, open it to that user or choose another directory; if it is empty"
	}
	return fmt.Sprintf("the node runs as user %d, but %s belongs to user %d; if %s, "+
		"run the following as root (for a container, on the host and with the path that is mounted there)",
		os.Geteuid(), o.Obstacle, o.Owner, condition), command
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
	repeated := []string{"config", "backup"}
	if strings.HasPrefix(words[0], "rebuild ") {
		repeated = repeated[:1]
	}
	for _, name := range repeated {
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
	if placeholder.MatchString(words[0]) {
		hidden = append(hidden, "password")
	}
	for _, e := range l.Entries() { // these hide the secrets, and the error may reach a log
		name := dashes.Replace(e.Key)
		switch given := c.Flags().Changed(name); {
		case strings.Contains(words[0], " --"+name+"="): // the advice has its own value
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
