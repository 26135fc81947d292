package author

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/plugins/sdk"
	"github.com/strandline-io/strandline/testenv"
)

// earlierCargoManifest is the Cargo.toml that releases generated before edition 2024, without the SDK's line.
const earlierCargoManifest = `[package]
name = "policy"
version = "0.0.0" # The name and version of the policy are in policy.json.
edition = "2021"
publish = false

[lib]
path = "policy.rs"
crate-type = ["cdylib"]

[profile.release]
lto = true
panic = "abort"
strip = "debuginfo"

# Remove this table to make the policy a member of an enclosing workspace.
[workspace]

[dependencies]
`

// TestRustToolchains builds projects of earlier releases, which have the current SDK, with Debian's old compiler.
// It also checks that a build without cargo uses the project's edition.
func TestRustToolchains(t *testing.T) {
	const (
		installDebian = "apt-get install cargo libstd-rust-dev-wasm32 lld"
		only2021      = "\n#[allow(dead_code)] fn gen() {}\n" // a keyword since edition 2024
		only2024      = "\n#[allow(dead_code)] fn chain(n: Option<u8>) { if let Some(n) = n && n > 0 {} }\n"
	)
	template := sdk.Language{Name: "rust", Source: "policy.rs"}
	current := template.Project("keep")[cargoManifest]
	for _, c := range []struct {
		name, manifest, source string
		debian, cargo          bool
	}{
		{"earlier with cargo", earlierCargoManifest + sdkDependency, only2021, true, true},
		{"earlier without cargo", earlierCargoManifest + sdkDependency, only2021, true, false},
		{"earliest without cargo", earlierCargoManifest, only2021, true, false},
		{"current without cargo", current, only2024, false, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			rustc, install := "rustc", installRust
			if c.debian {
				rustc, install = "/usr/bin/rustc", installDebian
			}
			libraries, _ := exec.Command(rustc, "--print", "target-libdir", "--target", rustTarget).Output()
			if _, err := os.Stat(strings.TrimSpace(string(libraries))); err != nil {
				testenv.Missing(t, rustc+" for WebAssembly", install)
			}
			tools := []string{rustc}
			if c.debian {
				tools = append(tools, "wasm-ld")
			}
			if c.cargo {
				tools = append(tools, "/usr/bin/cargo")
			}
			bin := t.TempDir()
			for _, name := range tools {
				path := testenv.Tool(t, name, installDebian)
				if err := os.Symlink(path, filepath.Join(bin, filepath.Base(name))); err != nil {
					t.Fatal(err)
				}
			}
			t.Setenv("PATH", bin+":/usr/bin")

			dir, files := t.TempDir(), template.Project("keep")
			files[cargoManifest] = c.manifest
			files[template.Source] += c.source
			writeFiles(t, dir, files)
			passesCases(t, dir)
		})
	}
}
