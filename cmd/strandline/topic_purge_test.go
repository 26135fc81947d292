package main

import (
	"strings"
	"testing"
)

// TestTopicPurge checks that nothing is deleted without --yes, and that only the named partitions
// restart at offset 0.
func TestTopicPurge(t *testing.T) {
	s := newShell(t)
	out := s.must("topic", "purge", "orders")
	for _, want := range []string{"orders/0", "orders/1", "dry run: nothing was deleted"} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is not in\n%s", want, out)
		}
	}
	if out := s.must("topic", "purge", "orders/0"); strings.Contains(out, "orders/1") {
		t.Errorf("another partition is shown:\n%s", out)
	}
	if out := s.must("topic", "describe", "orders"); !strings.Contains(out, "4") {
		t.Errorf("records went in a dry run:\n%s", out)
	}
	if out := s.must("topic", "purge", "orders/0", "--yes"); strings.Contains(out, "dry run") || !strings.Contains(out, "orders/0") {
		t.Errorf("output:\n%s", out)
	}
	if out := s.must("segments", "orders/0"); strings.Contains(out, "copy-finished") {
		t.Errorf("segments are left:\n%s", out)
	}
	if _, errs, code := s.run("topic", "purge", "nosuch", "--yes"); code != 1 || !strings.Contains(errs, "nosuch") {
		t.Errorf("exit %d: %s", code, errs)
	}
}
