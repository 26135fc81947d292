package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// lastFlagWins reports whether a command lets a flag override an earlier one, which scripts use to change their
// defaults. None of these commands has a flag that selects what to delete. A new command is strict until it is listed.
func lastFlagWins(c *cobra.Command) bool {
	return slices.Contains([]string{
		"bench", "config", "control", "demo", "doctor", "import", "rebuild", "serve", "user",
		"topic add-partitions", "topic consume", "topic create", "topic produce",
		"policy attach", "policy bench", "policy build", "policy explain", "policy journal", "policy new",
		"policy push", "policy sign", "policy status", "policy test", "policy verify",
	}, strings.TrimPrefix(c.CommandPath(), c.Root().Name()+" "))
}

// rejectRepeatedFlags makes it an error to give two different values to a flag that holds one. Otherwise a command
// such as `topic trim --to 5 --to 9` would report success for only a part of what it was given. Switches and the
// settings of a connection select nothing, so they can be overridden.
func rejectRepeatedFlags(c *cobra.Command) {
	if lastFlagWins(c) {
		return
	}
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if _, list := f.Value.(pflag.SliceValue); !list && f.Value.Type() != "bool" && !connects(f) {
			f.Value = &singleValue{Value: f.Value}
		}
	})
	for _, sub := range c.Commands() {
		rejectRepeatedFlags(sub)
	}
}

func connects(f *pflag.Flag) bool {
	family, _, _ := strings.Cut(f.Name, "-")
	return slices.Contains([]string{"admin", "oauth", "sasl", "tls"}, family)
}

// singleValue is a flag value that cannot be changed once it is set.
type singleValue struct {
	pflag.Value
	given *string
}

func (v *singleValue) Set(s string) error {
	if v.given != nil && *v.given != s {
		return fmt.Errorf("the flag takes one value, and was already given %q", *v.given)
	}
	v.given = &s
	return v.Value.Set(s)
}
