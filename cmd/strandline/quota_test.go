package main

import (
	"strings"
	"testing"
)

func TestQuotaCommands(t *testing.T) {
	s := newShell(t)
	table := func(command string) string {
		t.Helper()
		_, rows, _ := strings.Cut(s.must(strings.Fields(command)...), "\n")
		return strings.Join(strings.Fields(rows), " ")
	}
	s.must(strings.Fields("quota set --default-client-id --request-time 12.5% --topic-changes 0.5")...)
	s.must(strings.Fields("quota set --user User:ana --produce 2MiB/s --bucket-read 1KiB")...)
	want := "ana - 2.0 MiB/s - 1.0 KiB/s - - - <default> - - - 12.5% 0.5 partitions/s"
	if got := table("quota list"); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	s.rejected(2, "at least one quota", "quota", "set", "--user", "ana")
	s.rejected(2, "select the clients", "quota", "set", "--produce", "1")
	s.rejected(2, "must not be empty", "quota", "set", "--user", "", "--client-id", "a", "--produce", "1")
	s.rejected(2, "no wildcards", "quota", "set", "--user", "*", "--produce", "1")
	s.rejected(2, "not a number", "quota", "set", "--user", "ana", "--request-time", "NaN")
	s.rejected(1, "greater than 0", "quota", "set", "--user", "ana", "--produce", "0")
	s.rejected(1, "not both", "quota", "set", "--user", "ana", "--default-user", "--produce", "1")
	s.rejected(1, "no quota matches", "quota", "delete", "--user", "ana", "--consume")
	if got := table("quota delete --user ana --produce"); got != "ana - - - 1.0 KiB/s - -" {
		t.Errorf("after deleting one quota: %q", got)
	}
	s.must("quota", "delete", "--user", "ana")
	s.must("quota", "delete", "--default-client-id")
	if got := s.must("quota", "list", "--json"); strings.TrimSpace(got) != "[]" {
		t.Errorf("after deleting all: %q", got)
	}
}
