package main

import (
	"slices"
	"strings"
	"testing"
)

func TestEarlierFlagNamesStillSetTheirFlags(t *testing.T) {
	for line, flag := range map[string]string{
		"topic create --check-only": "dry-run", "topic compact --accept-undecoded": "accept-undecodable",
		"import -y": "yes", "topic delete -y": "yes",
	} {
		c, args, _ := root().Find(strings.Fields(line))
		if err := c.ParseFlags(args); err != nil || c.Flags().Lookup(flag).Value.String() != "true" {
			t.Errorf("%s did not set --%s: %v", line, flag, err)
		}
		if slices.Contains(strings.Fields(strings.ReplaceAll(c.Flags().FlagUsages(), ",", "")), args[0]) {
			t.Errorf("%s: the help lists the earlier name", line)
		}
	}
}
