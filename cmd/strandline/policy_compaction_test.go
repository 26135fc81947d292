package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/wasm"
)

// writeKeys writes one closed, uploaded segment to a partition of the topic "c".
func (s *shell) writeKeys(p int32, keys ...string) {
	s.t.Helper()
	for _, key := range keys {
		if _, err := client.New(s.admin, nil).ProduceTo(s.t.Context(), "c", p, client.Record{Key: []byte(key), Value: []byte("v")}); err != nil {
			s.t.Fatal(err)
		}
	}
	s.must("topic", "roll", "c")
	s.must("topic", "copy", "c")
}

// manualCompaction creates the topic "c" with a dirty ratio that never starts a pass.
func manualCompaction(t *testing.T, partitions string) *shell {
	t.Helper()
	s := newShell(t)
	s.must("topic", "create", "c", "--partitions", partitions, "--set", "cleanup.policy=compact", "--set", "min.cleanable.dirty.ratio=1")
	return s
}

func TestCompactionPolicyCommands(t *testing.T) {
	const erase = `{"prefixes":["42/"]}`
	s := manualCompaction(t, "1")
	s.writeKeys(0, "42/email", "7/email", "42/email", "42/city")
	s.shows("1 record kept, 1 superseded, 2 dropped by the policy", "policy", "explain", "c", "key-prefix", "--config", erase)
	s.shows("key has an erased prefix", "policy", "explain", "c", "key-prefix", "--config", erase, "--key", "42/city")
	s.shows("drop    superseded", "policy", "explain", "c", "--offset", "0")
	s.shows("no matching record", "policy", "explain", "c", "--key", "")
	s.shows("max.percent", "policy", "explain", "c", "key-prefix", "--config", `{"prefixes":["4","7"]}`)

	s.rejected(1, "either a key or an offset", "policy", "explain", "c", "--offset", "0", "--key", "k")
	s.rejected(1, "does not include compact", "topic", "compact", "orders")
	s.rejected(1, "to include compact", "policy", "activate", "orders", "keep-latest")
	s.rejected(1, "is not a compaction policy", "policy", "activate", "c", "time-size", "--kind", "compaction")
	s.rejected(1, "is not a retention policy", "policy", "activate", "orders", "keep-latest", "--kind", "retention")
	s.rejected(1, "E_CONFIG", "policy", "activate", "c", "key-prefix", "--config", `{"prefixes":[""]}`, "--yes")
	s.rejected(2, "add --yes", "policy", "activate", "c", "key-prefix", "--config", erase)
	s.rejected(1, "header:NAME", "topic", "config", "c", "--set", "strandline.compaction.survivor=header:")
	s.rejected(1, "no previous compaction policy", "policy", "rollback", "c", "--kind", "compaction")

	s.must("topic", "config", "c", "--set", "strandline.compaction.policy.shadow=key-prefix", "--set", "strandline.compaction.policy.shadow.config="+erase)
	s.shows("3 records kept, 1 superseded, 2 decided differently", "topic", "compact", "c")
	s.shows("2 decided differently", "policy", "status")
	s.must("policy", "activate", "c", "key-prefix", "--config", erase, "--yes")
	s.shows("1 record kept, 0 superseded, 2 dropped by the policy;", "topic", "compact", "c")
	s.shows("no matching record", "policy", "explain", "c", "--offset", "2")
	s.shows("2 dropped by the policy", "policy", "journal", "c")
	s.shows("(shadow)", "policy", "journal", "c")
	s.shows("would retain deleted records", "policy", "journal", "c", "--replay")
	s.shows("keep-latest@1.0.0 {}", "policy", "activate", "c", "keep-latest")
	s.shows("key-prefix@1.0.0 "+erase, "policy", "rollback", "c")
}

func faultyPolicyFile(t *testing.T) string {
	t.Helper()
	module, err := os.ReadFile("testdata/faulty.wasm")
	if err == nil {
		module, err = wasm.Attach(module, plugins.Manifest{Name: "faulty", Version: "1", Kinds: []plugins.Kind{plugins.Compaction}})
	}
	file := filepath.Join(t.TempDir(), "faulty.wasm")
	if err := errors.Join(err, os.WriteFile(file, module, 0o600)); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestCompactionPolicyRollsBackAutomatically(t *testing.T) {
	s := manualCompaction(t, "1")
	s.writeKeys(0, "!")
	s.shows("on probation until", "policy", "activate", "c", "keep-latest")
	s.must("topic", "compact", "c")
	s.must("policy", "push", faultyPolicyFile(t))
	s.must("policy", "activate", "c", "faulty")
	for range 3 {
		s.rejected(1, "E_TRAP", "topic", "compact", "c")
	}
	s.shows("compaction policy: faulty@1", "policy", "status", "c")
	s.run("topic", "compact", "c") // fails, or is repeated with the restored policy
	for deadline := time.Now().Add(time.Minute); !strings.Contains(s.must("policy", "status", "c"), "rolled back to this policy automatically"); <-time.After(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the policy was not rolled back")
		}
	}
	s.shows("compaction policy: keep-latest", "policy", "status", "c")
	s.shows("rolled back to builtin:keep-latest", "policy", "journal", "c")
	s.shows("1 record kept", "topic", "compact", "c")
}

func TestFaultyCompactionPolicyDropsNothing(t *testing.T) {
	file, s := faultyPolicyFile(t), manualCompaction(t, "5")
	for p, key := range []string{"!", "@", "#", "$", "healthy"} {
		s.writeKeys(int32(p), "$a", "$a") // the policy drops the first record before it fails
		s.writeKeys(int32(p), key)
	}
	s.rejected(1, "E_TRAP", "policy", "explain", "c", file)
	s.must("policy", "push", file)
	s.must("policy", "activate", "c", "faulty")
	s.rejected(1, "uses it for compaction", "policy", "delete", "faulty")
	if out, _, code := s.run("topic", "compact", "c"); code != 1 || !strings.HasPrefix(out, "c/4: 2 records kept, 1 superseded") {
		t.Errorf("exit %d: %s", code, out)
	}
	for p, class := range []string{"E_TRAP", "E_", "E_OUTPUT", "E_OUTPUT"} { // the loop runs out of fuel or time
		s.shows(fmt.Sprintf("for c-%d: %s", p, class), "policy", "status", "c")
		s.shows("2 records kept, 1 superseded", "policy", "explain", fmt.Sprint("c/", p), "keep-latest")
	}
	s.shows("E_TRAP", "policy", "journal", "c")
	for range 4 {
		s.rejected(1, "E_TRAP", "topic", "compact", "c/0")
	}
	s.rejected(1, "E_QUARANTINE", "topic", "compact", "c/0")
	if out := s.must("policy", "journal", "c"); strings.Count(out, "E_TRAP") != 5 {
		t.Errorf("want the five failures in:\n%s", out)
	}
	s.must("topic", "config", "c", "--unset", "strandline.compaction.policy", "--set", "strandline.compaction.policy.shadow=faulty")
	s.shows("2 records kept, 1 superseded", "topic", "compact", "c/2")
	s.shows("the shadow policy failed: run policy faulty", "policy", "status", "c")
}
