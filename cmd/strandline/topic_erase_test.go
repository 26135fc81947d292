package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

func TestTopicErase(t *testing.T) {
	s := newShell(t)
	s.must("topic", "create", "c", "--set", "file.delete.delay.ms=0")
	var records []client.Record
	for _, key := range []string{"ada/1", "bob/1", "ada/2", "eve/1", "\xff\n", "bob/1"} {
		records = append(records, client.Record{Key: []byte(key), Value: []byte("v")})
	}
	s.writeRecords(records...)
	file := filepath.Join(t.TempDir(), "keys.txt")
	if err := os.WriteFile(file, []byte("\ufeffbob/1\r\nnobody\r\n\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	erase := func(args ...string) []string { return append([]string{"topic", "erase", "c"}, args...) }

	s.rejected(2, "exactly one of", erase()...)
	s.rejected(2, "exactly one of", erase("--keys-file", file, "--key-prefix", "a")...)
	s.rejected(1, "must have 1 to", erase("--key-prefix", "", "--yes")...)
	s.rejected(2, "pass --yes", erase("--keys-file", file)...)
	s.shows("erasing 2 keys would remove 2 records", erase("--keys-file", file, "--dry-run")...)
	s.must("topic", "config", "c", "--set", "strandline.legal.hold=true")
	s.rejected(1, "legal hold", erase("--keys-file", file, "--yes")...)
	s.must("topic", "config", "c", "--unset", "strandline.legal.hold", "--yes")
	s.shows("has no erase requests", erase("--status")...)
	s.holds("0:v", "1:v", "2:v", "3:v", "4:v", "5:v")

	s.shows("erased 2 records from c", erase("--keys-file", file, "--yes", "--wait")...)
	s.shows("not removed: old versions", erase("--key-prefix", "ada/", "--yes", "--wait")...)
	s.holds("3:v", "4:v")
	if got := s.must("topic", "consume", "c", "--from", "-2", "--json"); strings.Count(got, "\n") != 2 {
		t.Errorf("the last two records: %s", got)
	}
	s.with("ff0a").must(erase("--keys-file", "-", "--key-encoding", "hex", "--yes")...)
	if got := s.must(erase("--status", "--wait")...); strings.Count(got, "is complete") != 3 {
		t.Errorf("the status: %s", got)
	}
	s.holds("3:v")
	if got := s.must("topic", "config", "c"); strings.Contains(got, "rewritten") {
		t.Errorf("the mark is shown as a setting: %s", got)
	}

	// This request waits for an hour, which delays no other. Deleting its topic ends it.
	s.must("topic", "create", "slow", "--set", "file.delete.delay.ms=3600000")
	if _, err := client.New(s.admin, nil).ProduceTo(t.Context(), "slow", 0, records...); err != nil {
		t.Fatal(err)
	}
	s.must("topic", "erase", "slow", "--keys-file", file, "--yes")
	s.shows("erased 1 record from c", erase("--key-prefix", "eve", "--yes", "--wait")...)
	s.must("topic", "delete", "slow", "--yes")
	for range 2 { // while it ends, and afterwards
		s.rejected(1, "abandoned", "topic", "erase", "slow", "--status", "--wait")
	}
}
