package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/cmd/strandline/internal/author"
	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/wasm"
)

// cargoTarget is shared by the tests that build Rust examples, so that serde is compiled once. They
// must not run in parallel.
var cargoTarget string

// useDebianCrates makes cargo work offline, and build quickly except for a benchmark.
func useDebianCrates(t testing.TB, root string) {
	t.Helper()
	const registry = "/usr/share/cargo/registry"
	if found, _ := filepath.Glob(registry + "/serde_json-1*"); len(found) == 0 {
		testenv.Missing(t, "serde_json", "apt-get install librust-serde-json-dev")
	}
	config := fmt.Sprintf("source.crates-io.replace-with = \"debian\"\nsource.debian.directory = %q\n", registry)
	if _, isTest := t.(*testing.T); isTest {
		config += fmt.Sprintf("profile.release = {opt-level = 1, lto = false}\nbuild.target-dir = %q", cargoTarget)
	}
	writeFile(t, filepath.Join(root, ".cargo", "config.toml"), config)
}

// buildExample builds a copy of an example, and returns the project's directory and module.
func buildExample(t testing.TB, name, language string) (dir, module string) {
	t.Helper()
	root, example := t.TempDir(), filepath.Join("plugins", "examples", name, language)
	for _, part := range []string{example, filepath.Join("plugins", "sdk")} {
		if err := os.CopyFS(filepath.Join(root, part), os.DirFS(filepath.Join("..", "..", part))); err != nil {
			t.Fatal(err)
		}
	}
	dir = filepath.Join(root, example)
	writeFile(t, filepath.Join(root, "go.mod"), "module github.com/strandline-io/strandline\n\ngo 1.24\n")
	if language == "rust" {
		useDebianCrates(t, root)
		_ = os.Remove(filepath.Join(dir, "Cargo.lock")) // an author's own build may have left one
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

// TestDropDeletedExample runs the example's cases, and compacts with it on a node with default settings.
func TestDropDeletedExample(t *testing.T) {
	for _, language := range []string{"go", "rust"} {
		t.Run(language, func(t *testing.T) {
			dir, module := buildExample(t, "drop-deleted", language)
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
			s.shows("3        drop      the value is marked as deleted", "policy", "test", "--module", module, "--records", records)

			s.must("policy", "push", module)
			s.must("policy", "activate", "c", "drop-deleted-"+language, "--yes")
			s.shows("4 records kept, 0 superseded, 3 dropped by the policy", "topic", "compact", "c")
			left := s.must("topic", "consume", "c")
			if strings.Contains(left, `"deleted":true`) || strings.Count(left, `"deleted":false`) != 3 {
				t.Errorf("the wrong records are left: %.200s", left)
			}
		})
	}
}
