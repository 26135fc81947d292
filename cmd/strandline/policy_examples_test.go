package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/cmd/strandline/internal/author"
	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/wasm"
)

// useDebianCrates makes cargo work offline, and build quickly except for a benchmark.
func useDebianCrates(t testing.TB, root string) {
	t.Helper()
	const registry = "/usr/share/cargo/registry"
	if found, _ := filepath.Glob(registry + "/serde_json-1*"); len(found) == 0 {
		testenv.Missing(t, "serde_json", "apt-get install librust-serde-json-dev")
	}
	config := fmt.Sprintf("source.crates-io.replace-with = \"debian\"\nsource.debian.directory = %q\n", registry)
	if _, isTest := t.(*testing.T); isTest {
		config += "profile.release = {opt-level = 1, lto = false}\n"
	}
	writeFile(t, filepath.Join(root, ".cargo", "config.toml"), config)
}

// buildExample builds an example as the manual says: unchanged, in a new project. It returns the project's
// directory and module.
func buildExample(t testing.TB, name, language string) (dir, module string) {
	t.Helper()
	root, example := t.TempDir(), os.DirFS(filepath.Join("..", "..", "plugins", "examples", name, language))
	dir = filepath.Join(root, "mine")
	if _, err := author.Create(language, plugins.Compaction, dir); err != nil {
		t.Fatal(err)
	}
	os.RemoveAll(filepath.Join(dir, "cases"))
	for _, pattern := range []string{"main.go", "policy.*", "Cargo.toml", "cases/*"} {
		files, _ := fs.Glob(example, pattern)
		for _, file := range files {
			text, _ := fs.ReadFile(example, file)
			writeFile(t, filepath.Join(dir, file), string(text))
		}
	}
	if language == "rust" {
		useDebianCrates(t, root)
	}
	p, err := author.Open(dir)
	if err == nil {
		_, err = p.Build(t.Context())
	}
	if missing, ok := errors.AsType[author.MissingTool](err); ok {
		testenv.Missing(t, missing.Name, missing.Install)
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir, p.Module()
}

// TestParseJSONExample runs the example's cases, and compacts with it on a node with default settings.
func TestParseJSONExample(t *testing.T) {
	dir, module := buildExample(t, "parse-json", "rust")
	cacheCodeInTempDir(t)
	s := newShellWith(t, func(c *gateway.Config, d *gateway.Deps) {
		c.DataDir, d.FS, d.Compiler = t.TempDir(), nil, wasm.InProcess{}
	})
	s.must("topic", "create", "c", "--set", "cleanup.policy=compact", "--set", "min.cleanable.dirty.ratio=1")
	s.shows("ok    deleted: everything else is kept", "policy", "test", dir, "--module", module)
	for _, size := range []int{0, 1 << 10, 1<<20 - 200} {
		for _, deleted := range []bool{true, false} {
			r := client.Record{
				Key:   fmt.Appendf(nil, "%d-%t", size, deleted),
				Value: fmt.Appendf(nil, `{"text":%q,"deleted":%t}`, strings.Repeat("x", size), deleted),
			}
			if _, err := client.New(s.admin, nil).ProduceTo(t.Context(), "c", 0, r); err != nil {
				t.Fatal(err)
			}
		}
	}
	s.writeKeys(0, "not JSON")
	records := writeFile(t, filepath.Join(dir, "records.json"), s.must("topic", "consume", "c", "--json"))
	s.shows("3        drop      the value is marked as deleted",
		"policy", "test", "--module", module, "--records", records)

	s.must("policy", "push", module)
	s.must("policy", "activate", "c", "parse-json", "--yes")
	s.shows("4 records kept, 0 superseded, 3 dropped by the policy", "topic", "compact", "c")
	left := s.must("topic", "consume", "c")
	if strings.Contains(left, `"deleted":true`) || strings.Count(left, `"deleted":false`) != 3 {
		t.Errorf("the wrong records are left: %.200s", left)
	}
}
