package main

import (
	"strings"
	"testing"
)

func TestSwitchCommand(t *testing.T) {
	s := newShell(t)
	for _, c := range []struct {
		flags string
		code  int
		want  string
	}{
		{"--dry-run --abort", 2, "cannot be combined"},
		{"--dry-run --wait", 2, "cannot be combined"},
		{"--reseal 0", 2, "need --partition"},
		{"--partition 1", 2, "apply only to"},
		{"--dry-run", 0, "can be switched to object-first storage; nothing was changed"},
		{"--status --wait", 1, "never started"},
		{"--wait", 0, "orders now uses object-first storage"},
		{"--wait --json", 0, `"phase-2"`},
		{"--abort", 1, "no partition is in the pending phase"},
		{"--reseal 0 --partition 0 --accept-loss", 1, "only in phase 1"},
		{"--force-phase2 --partition 9", 1, "partition 9"},
	} {
		stdout, stderr, code := s.run(append([]string{"topic", "switch", "orders"}, strings.Fields(c.flags)...)...)
		if code != c.code || !strings.Contains(stdout+stderr, c.want) {
			t.Errorf("%s: exit code %d\n%s%s", c.flags, code, stdout, stderr)
		}
	}
}
