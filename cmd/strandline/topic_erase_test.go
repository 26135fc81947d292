package main

import (
	"os"
	"path/filepath"
	"reflect"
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

	s.rejected(2, "either --status", erase()...)
	s.rejected(2, "either --status", erase("--keys-file", file, "--status")...)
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

// eraseShell returns a shell whose topic c has one record for each key, and a function that writes a file.
func eraseShell(t *testing.T, keys ...string) (_ *shell, write func(name, content string) string) {
	t.Helper()
	s, dir := newShell(t), t.TempDir()
	s.must("topic", "create", "c", "--set", "file.delete.delay.ms=0")
	var records []client.Record
	for _, key := range keys {
		records = append(records, client.Record{Key: []byte(key), Value: []byte(key)})
	}
	s.writeRecords(records...)
	return s, func(name, content string) string {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return filepath.Join(dir, name)
	}
}

func TestEraseTakesEveryFileAndPrefix(t *testing.T) {
	s, write := eraseShell(t, "1/a", "2/a", "33/a", "4/a", "x", "y", "z")
	first, second := write("first", "x\nnobody"), write("second", "\nnobody\ny\n")
	args := []string{
		"topic", "erase", "c", "--key-prefix", "1/", "--keys-file", first, "--key-prefix", "2/",
		"--keys-file", second, "--key-prefix", "33/", "--yes", "--wait",
	}
	s.rejected(1, "must have 1 to", append(args, "--key-prefix", "")...)
	s.rejected(1, "third: line 2 begins or ends", append(args, "--keys-file", write("third", "z\nz "))...)
	s.shows("has no erase requests", "topic", "erase", "c", "--status")

	got := decode[struct{ Requests []eraseResult }](t, s.must(append(args, "--json", "--list-unmatched")...)).Requests
	s.holds("3:4/a", "6:z")
	if len(got) != 4 || got[3].State != client.EraseComplete || *got[0].UnmatchedKeys != 1 ||
		!reflect.DeepEqual(got[0].UnmatchedLines, map[string][]int{first: {2}, second: {2}}) {
		t.Errorf("the requests: %+v", got)
	}
	s.shows("1 of 3 keys matched no record", "topic", "erase", "c", "--status")
}

func TestEraseFailsIfALineWasMeantAsCSV(t *testing.T) {
	s, write := eraseShell(t, "cust-1", "cust-2", "Smith, J", "Smith", "a,b", "a", "plain", "\u00e9")
	erase := func(content string, args ...string) []string {
		return append([]string{"topic", "erase", "c", "--keys-file", write("keys", content)}, args...)
	}
	for _, line := range []string{`"cust-1"`, "cust-1,2026-12-01", "cust-1;1,5", `"Smith, J"`, `"Smith, J",x`} {
		s.rejected(1, "keys:3) matches no record as written, but would match 1 record",
			erase("plain\n\n"+line, "--dry-run")...)
	}
	s.rejected(1, "convert the file to Unicode NFC", erase("e\u0301,x", "--dry-run", "--column", "1")...)
	s.must(erase("\u00e9", "--yes", "--wait")...)
	s.shows("1 of 1 key matched no record", erase(`"cust-1"`, "--dry-run", "--literal")...)
	s.shows("keys:2\n", erase("a,b\n\"nobody\",x", "--dry-run", "--list-unmatched")...)
	s.must(erase("cust-1\n\"cust-1\"", "--dry-run")...)
	s.must(erase(`"cust-1"`, "--dry-run", "--key-prefix", "cust-")...)

	s.rejected(1, "pass --column", erase("plain\na,b\n\"cust-1\"\ncust-2,2026-12-01\n", "--yes", "--wait")...)
	s.holds("0:cust-1", "1:cust-2", "2:Smith, J", "3:Smith", "5:a")
	const table = "Date;Customer\n2026-12-01;cust-1\n2026-12-02;Smith, J\n2026-12-03;Smith, K\n"
	s.shows("erased 2 records", erase(table, "--column", "customer", "--yes", "--wait")...)
	s.holds("1:cust-2", "3:Smith", "5:a")
	s.shows("erased 1 record", erase("a\n\"Smith\"", "--skip-count", "--yes", "--wait")...)

	push := []string{"policy", "dataset", "push", "erased", write("keys", table)}
	for flag, warns := range map[string]bool{"--json": true, "--literal": false, "--column=Customer": false} {
		_, errs, code := s.run(append(push, flag)...)
		if code != 0 || strings.Contains(errs, "keys:1 has quotes") != warns {
			t.Errorf("a push with %s: %d %s", flag, code, errs)
		}
	}
}

func TestEraseExplainsListsThatMayHideKeys(t *testing.T) {
	s, write := eraseShell(t, "a", "b", "c")
	for _, c := range []struct{ content, flag, want string }{
		{"a; b; c", "--json", "so put each key on a line of its own"},
		{"'a'\n'b'", "--column=1", "so put each key on a line of its own"},
		{"ticket,key\n7,a\n8,b", "--json", "keys:1 has quotes or several columns"},
		{"key,name\na,\"Al\nb,Bo\nc,Cy\"", "--column=key", "keys:2 continues on later lines"},
	} {
		_, errs, _ := s.run("topic", "erase", "c", "--keys-file", write("keys", c.content), "--dry-run", c.flag)
		if !strings.Contains(errs, c.want) {
			t.Errorf("%q: want %q in %q", c.content, c.want, errs)
		}
	}
}
