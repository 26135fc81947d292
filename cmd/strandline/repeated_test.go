package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestNoSelectingFlagReplacesAnEarlierOne(t *testing.T) {
	parse := func(line string) error {
		c, args, err := root().Find(strings.Fields(line))
		if err != nil {
			t.Fatal(err)
		}
		return c.ParseFlags(args)
	}
	for _, line := range []string{
		"topic trim t --to 5 --to 9",
		"topic trim t --before 1d --before=2d",
		"topic switch t --reseal 5 --partition 0 --partition 1",
		"topic erase t --key-encoding hex --key-encoding base64",
		"group reset-offsets g --shift-by 1 --shift-by 2",
		"policy activate t p --dataset a --dataset b",
		`policy activate t p --config {"prefixes":["1/"]} --config {"prefixes":["2/"]}`,
	} {
		if err := parse(line); err == nil || !strings.Contains(err.Error(), "takes one value") {
			t.Errorf("%s: got %v", line, err)
		}
	}
	for _, line := range []string{
		"topic trim t --to 5 --to 5 --yes --yes=false --admin a:1 --admin b:1",
		"group delete-offsets g --topic a --topic b",
		"serve --log-level info --log-level debug",
		"topic consume t -n 1 -n 2",
	} {
		if err := parse(line); err != nil {
			t.Errorf("%s: %v", line, err)
		}
	}

	var visit func(c *cobra.Command)
	visit = func(c *cobra.Command) {
		// An import and a rebuild ask too, but none of their single-valued flags selects what to delete.
		if lastFlagWins(c) && c.Flags().Lookup("yes") != nil && c.Name() != "import" && c.Name() != "rebuild" {
			t.Errorf("%s asks for confirmation, but lets a flag replace an earlier one", c.CommandPath())
		}
		for _, sub := range c.Commands() {
			visit(sub)
		}
	}
	visit(root())
}
