package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/tiers/batch"
)

func TestImportOfAnIncompleteDirectoryNeedsConfirmation(t *testing.T) {
	s, dir := newShell(t), t.TempDir()
	records, err := batch.Builder{ProducerID: -1}.Build([]batch.Record{{
		Offset: 3000, Timestamp: 1,
		Value: []byte("kept"),
	}})
	if err == nil {
		err = os.Mkdir(filepath.Join(dir, "old-1"), 0o700)
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "old-1", "00000000000000003000.log"), records, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		args, want string
		code       int
	}{
		{"old", "exactly one of --from and --log-dir", 2},
		{"old --follow --log-dir DIR", "needs a running cluster", 2},
		{"new --log-dir DIR", "no partition of topic new", 1},
		{"old --dry-run --log-dir DIR", "old/1: offsets [3000,3001)", 0},
		{"old --log-dir DIR", "problem: old: partitions [0] are missing", 2},
		{"old --yes --set diskless.enable=true --log-dir DIR", "switch it after", 1},
		{"--all --yes --set segment.ms=900000 --log-dir DIR", "old: create, 2 partitions", 0},
		{"old --yes --log-dir DIR", "already imported", 1},
	} {
		args := strings.Fields("import " + c.args)
		if args[len(args)-1] == "DIR" {
			args[len(args)-1] = dir
		}
		if out, errs, code := s.run(args...); code != c.code || !strings.Contains(out+errs, c.want) {
			t.Errorf("import %s: exit code %d, want %d and %q:\n%s%s", c.args, code, c.code, c.want, out, errs)
		}
	}
	if out := s.must("topic", "consume", "old", "--json"); !strings.Contains(out, `"offset":3000`) {
		t.Errorf("the topic has %s", out)
	}
}
