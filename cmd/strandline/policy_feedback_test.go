package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/wasm"
)

// moduleFile writes a copy of a module with a manifest.
func moduleFile(t *testing.T, from string, m plugins.Manifest) string {
	t.Helper()
	m.Version = "1"
	module, err := os.ReadFile(from)
	if err == nil {
		module, err = wasm.SetManifest(module, m)
	}
	if err != nil {
		t.Fatal(err)
	}
	return writeFile(t, filepath.Join(t.TempDir(), m.Name+".wasm"), string(module))
}

func TestFailingCompactionIsAHealthWarning(t *testing.T) {
	s := manualCompaction(t, "2")
	s.writeKeys(0, "!")
	s.writeKeys(1, "!")
	warnings := func() string {
		s.must("policy", "status", "c") // passes through each partition's loop, which has then published its view
		h, err := client.New(s.admin, nil).Ready(t.Context())
		if err != nil || h.Status != "ok" {
			t.Fatalf("%+v, %v", h, err)
		}
		return strings.Join(h.Warnings, "\n")
	}
	s.must("policy", "push", faultyPolicyFile(t))
	s.must("policy", "activate", "c", "faulty")
	s.rejected(1, "E_TRAP", "topic", "compact", "c")
	if got := warnings(); !strings.Contains(got, "compaction is failing in 2 of") || !strings.Contains(got, "E_TRAP") {
		t.Errorf("warnings: %q", got)
	}
	s.must("topic", "config", "c", "--unset", "strandline.compaction.policy")
	if got := warnings(); got != "" {
		t.Errorf("warnings without the policy: %q", got)
	}
}

func TestLargePolicySettings(t *testing.T) {
	s := manualCompaction(t, "1")
	s.writeKeys(0, "1000/email", "kept")
	var prefixes []string
	for i := range 7500 {
		prefixes = append(prefixes, fmt.Sprintf(`"%d/"`, 1000+i))
	}
	settings := `{"prefixes": [` + strings.Join(prefixes, ",\n    ") + "]}" // 60 KB without the white space
	file := "@" + writeFile(t, filepath.Join(t.TempDir(), "settings.json"), settings)
	for _, config := range []string{settings, file} {
		s.shows("1 dropped by the policy", "policy", "explain", "c", "key-prefix", "--config", config)
	}
	s.must("policy", "activate", "c", "key-prefix", "--config", file, "--yes")
	s.shows("1 dropped by the policy", "topic", "compact", "c")

	broken := strings.Join(prefixes, ",")
	for want, args := range map[string][]string{
		"JSON object":   {"topic", "config", "c", "--set", "strandline.compaction.policy.config=" + broken},
		"NAME=VALUE":    {"topic", "config", "c", "--set", broken},
		"limited to":    {"policy", "explain", "c", "key-prefix", "--config", broken + broken},
		"no such file":  {"policy", "explain", "c", "key-prefix", "--config", file + ".missing"},
		"no such topic": {"policy", "explain", "missing", "key-prefix", "--config", settings},
	} {
		_, errs, code := s.run(args...)
		if text := errorText(fmt.Errorf("%s", errs)); code == 0 || len(text) > 1000 || !strings.Contains(text, want) {
			t.Errorf("exit %d with %d bytes: %.1000s, want %s", code, len(text), text, want)
		}
	}
	err := client.New(s.admin, nil).AlterConfigs(t.Context(), "c", map[string]*string{"retention.ms": &broken})
	if err == nil || len(err.Error()) > 1000 {
		t.Errorf("the API echoed its input: %.1000v", err)
	}
}

func TestPushRunsTheSelfTest(t *testing.T) {
	s := newShell(t)
	hostile := func(name string) string {
		m := plugins.Manifest{Name: name, Kinds: []plugins.Kind{plugins.Retention}}
		return moduleFile(t, "../../wasm/testdata/hostile/"+name+".wasm", m)
	}
	s.rejected(1, "E_SELFTEST", "policy", "push", hostile("forgetful"))
	s.rejected(1, "E_CONFIG", "policy", "push", moodyFile(t, "1", "by rule"), "--config", `{"days":3}`)
	if out := s.must("policy", "list"); strings.Contains(out, "forgetful") || strings.Contains(out, "moody") {
		t.Errorf("a rejected module was stored: %s", out)
	}
	s.must("policy", "push", hostile("badconfig")) // it might work with settings
}

func TestPolicyTestWarns(t *testing.T) {
	cacheCodeInTempDir(t)
	s, dir := newShell(t), t.TempDir()
	module := moduleFile(t, "../../plugins/builtin/c/tiered-age.wasm", plugins.Manifest{
		Name: "ages", Kinds: []plugins.Kind{plugins.Retention}, Capabilities: []plugins.Capability{plugins.MayExpire},
		Reasons: slices.Repeat([]string{"a reason"}, 16),
	})
	const held = "segments: [{age: 900d}, {age: 900d, with: [held]}, {age: 900d}]\nexpect: {expire: 0..2}\n"
	cases := writeFile(t, filepath.Join(dir, "cases", "case.yaml"), held)
	s.shows("warning: a node will not carry out expire for segments 1, 2, because", "policy", "test", dir, "--module", module)
	writeFile(t, cases, held+"envelope: {cut: {ER2: 1..2}}")
	if out := s.must("policy", "test", dir, "--module", module); strings.Contains(out, "warning") {
		t.Errorf("the case expects the limit: %s", out)
	}
	writeFile(t, cases, "records: [{key: a, value: secret, headers: {h: v}}]\nexpect: {drop: 0}")
	const advice = `if the policy reads headers, it sees none, because policy.json lacks the capability "read_headers"`
	out, _, code := s.run("policy", "test", dir, "--module", faultyPolicyFile(t)) // it reads no values
	if code != 1 || !strings.Contains(out, advice+"\n") || strings.Contains(out, "read_values") {
		t.Errorf("exit %d: %s", code, out)
	}
}

func TestPinnedRecordsAreNotBlamedOnReplicas(t *testing.T) {
	s := manualCompaction(t, "1")
	s.writeKeys(0, "other", "$a") // the policy drops only the first record of a segment
	s.writeKeys(0, "$a")
	s.must("policy", "push", moduleFile(t, "testdata/faulty.wasm", plugins.Manifest{
		Name: "faulty", Kinds: []plugins.Kind{plugins.Compaction}, Capabilities: []plugins.Capability{plugins.MayDropLatest},
	}))
	s.must("policy", "activate", "c", "faulty", "--yes")
	out := s.must("topic", "compact", "c")
	if !strings.Contains(out, "1 kept so as not to expose") || strings.Contains(out, "replicas") || strings.Contains(out, "deferred") {
		t.Error(out)
	}
	var text strings.Builder
	printPass(&text, "c", client.CompactionPass{Deferred: 3, Pinned: 2})
	if !strings.Contains(text.String(), "1 deferred") || !strings.Contains(text.String(), "replicas are in sync") {
		t.Error(&text)
	}
}
