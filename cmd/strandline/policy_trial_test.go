package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/cmd/strandline/internal/author"
	"github.com/strandline-io/strandline/gateway"
)

// TestMain lets the test binary compile policies for the commands that run them locally.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "policy-compile" {
		main()
		return
	}
	m.Run()
}

func cacheCodeInTempDir(t *testing.T) {
	t.Helper()
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	t.Setenv("HOME", t.TempDir())
}

func writeFile(t testing.TB, file, text string) string {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestPolicyTrialsTakeRecordsAndLimits(t *testing.T) {
	cacheCodeInTempDir(t)
	s, dir, module := newShell(t), t.TempDir(), faultyPolicyFile(t)
	trial := func(command, records string, more ...string) []string {
		file := writeFile(t, filepath.Join(dir, "records.json"), records)
		return append([]string{"policy", command, "--module", module, "--records", file}, more...)
	}
	const good = `{"key":"a","value":"1"}` + "\n\n" + `{"value":"2"}` + "\n" + `{"key":"b","value":null}`
	s.shows("2        keep", trial("test", good)...)
	s.shows("1        drop      no key", trial("test", good)...)
	if speeds := decode[[]author.Speed](t, s.must(trial("bench", good, "--json")...)); speeds[0].Items != 2 {
		t.Errorf("%+v", speeds)
	}
	s.stdin = strings.NewReader(good)
	s.shows("2        keep", "policy", "test", "--module", module, "--records", "-")
	s.rejected(1, "(at offset 0)", trial("test", `{"key":"!"}`)...)
	s.rejected(1, "line 2: expected one UTF-8 JSON object", trial("test", "{}\nplain text")...)
	s.rejected(1, "no record has a key", trial("test", "{}")...)
	s.rejected(1, "there are no records", trial("test", "")...)
	s.rejected(1, "must be a JSON object", trial("test", good, "--config", "@"+writeFile(t, dir+"/settings", "[1]"))...)

	s = newShellWith(t, func(c *gateway.Config, _ *gateway.Deps) { c.Policies.MemoryBytes = 1 << 20 })
	s.rejected(1, "policies.memory_bytes", trial("test", good)...)
	s.admin = ""
	s.must(trial("test", good)...)
	file := writeFile(t, dir+"/node.yaml", "policies: {fuel: 1, fuel_per_segment: 0, fuel_per_byte: 0}")
	s.rejected(1, "E_FUEL", trial("bench", good, "--node-config", file)...)
}
