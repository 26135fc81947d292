package author

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

const (
	cargoManifest = "Cargo.toml"
	sdkCrate      = "sdk/lib.rs"
	sdkDependency = `strandline-tlp = { path = "sdk" }` + "\n"
	rustTarget    = "wasm32-unknown-unknown"
	installRust   = "rustup update && rustup target add " + rustTarget

	// The SDK and the projects of earlier releases stay on this edition, so that their compilers still work.
	firstEdition   = "2021"
	currentEdition = "2024"
	currentRust    = `edition = "` + currentEdition + `"` + "\n" + `rust-version = "1.100"` + "\n"
)

// compileRust builds with cargo. It falls back to rustc if the project has no Cargo.toml, or if
// cargo is not installed and Cargo.toml is still the generated one.
func (p Project) compileRust(ctx context.Context, out string) error {
	manifest, err := os.ReadFile(filepath.Join(p.Dir, cargoManifest))
	if err != nil && p.has(cargoManifest) {
		return err
	}
	edition := firstEdition
	if bytes.Contains(manifest, []byte(currentRust)) {
		edition = currentEdition
	}
	// A rustup toolchain may be first in PATH and lack the target that the system's has. The system's may be too
	// old for the edition.
	rustc := tool{
		names:   []string{"rustc", "/usr/bin/rustc"},
		try:     []string{"--print", "target-libdir", "--target", rustTarget, "--edition", edition},
		install: installRust,
	}
	compiler, err := rustc.find(ctx, p.Dir)
	if err != nil {
		return err
	}
	if p.has(cargoManifest) {
		// The cargo of another toolchain may pass flags that this compiler does not know.
		if cargo, err := exec.LookPath(filepath.Join(filepath.Dir(compiler), "cargo")); err == nil {
			return p.cargoBuild(ctx, cargo, compiler, out)
		}
		if !slices.Contains(p.generatedManifests(), string(manifest)) {
			return MissingTool{"cargo", installRust}
		}
	}
	compile := func(edition string, args ...string) error {
		common := []string{"--target", rustTarget, "--edition", edition, "-O", "-C", "panic=abort"}
		return p.run(ctx, rustc, nil, append(common, args...)...)
	}
	args := []string{
		"--crate-type", "cdylib", "-C", "strip=debuginfo", "-C", "link-arg=-zstack-size=65536",
		"-o", out, p.Language.Source,
	}
	if !p.hasRustLinker(ctx, compiler) {
		rustc.also, rustc.install = []string{"wasm-ld"}, "apt-get install lld"
		args = append(args, "-C", "linker=wasm-ld")
	}
	if p.has(sdkCrate) {
		relative, err := p.relativePathsFlag()
		if err != nil {
			return err
		}
		library := filepath.Join(filepath.Dir(out), "libtlp.rlib")
		err = compile(firstEdition, "--crate-type", "rlib", "--crate-name", "tlp", relative, "-o", library, sdkCrate)
		if err != nil {
			return err
		}
		args = append(args, "--extern", "tlp="+library)
	}
	return compile(edition, args...)
}

// hasRustLinker reports whether the toolchain includes a linker, as those of rustup do. The system's wasm-ld may be
// too old for their standard library.
func (p Project) hasRustLinker(ctx context.Context, rustc string) bool {
	probe := exec.CommandContext(ctx, rustc, "--print", "target-libdir")
	probe.Dir = p.Dir
	libraries, err := probe.Output()
	if err == nil {
		_, err = exec.LookPath(filepath.Join(strings.TrimSpace(string(libraries)), "..", "bin", "rust-lld"))
	}
	return err == nil
}

// generatedManifests returns each Cargo.toml that this release or an earlier one has generated.
func (p Project) generatedManifests() []string {
	current := p.Language.Project(p.Manifest.Name)[cargoManifest]
	earlier := strings.Replace(current, currentRust, `edition = "`+firstEdition+`"`+"\n", 1)
	return []string{current, earlier, strings.TrimSuffix(earlier, sdkDependency)}
}

// relativePathsFlag returns the flag of rustc that keeps the project's directory out of the SDK's panic messages.
// Otherwise the module's digest, and so its signature, would depend on where it was built.
func (p Project) relativePathsFlag() (string, error) {
	dir, err := filepath.Abs(p.Dir)
	if err == nil {
		dir, err = filepath.EvalSymlinks(dir)
	}
	return "--remap-path-prefix=" + dir + "=", err
}

func (p Project) cargoBuild(ctx context.Context, cargo, rustc, out string) error {
	env := append(os.Environ(), "RUSTC="+cmp.Or(os.Getenv("RUSTC"), rustc))
	args := []string{"build", "--lib", "--release", "--target", rustTarget, "--message-format=json-render-diagnostics"}
	if p.has(sdkCrate) {
		relative, err := p.relativePathsFlag()
		if err != nil {
			return err
		}
		// Unlike RUSTFLAGS, this adds to the flags in the project's configuration.
		args = append(args, "--config", fmt.Sprintf("target.%s.rustflags=[%q]", rustTarget, relative))
	}
	// The examples in this repository have the dependency without a copy. Cargo reports an unreadable file.
	if text, _ := os.ReadFile(filepath.Join(p.Dir, cargoManifest)); bytes.Contains(text, []byte("strandline-tlp")) {
		// Until Cargo.lock has a dependency on the SDK's version, cargo asks crates.io about it despite the patch.
		// This locks it without the network. It fails if a crate must be downloaded, which the build then does.
		lock := exec.CommandContext(ctx, cargo, "fetch", "--offline", "--target", rustTarget)
		lock.Dir, lock.Env = p.Dir, env
		_ = lock.Run()
	}
	cmd := exec.CommandContext(ctx, cargo, args...)
	var diagnostics bytes.Buffer
	cmd.Dir, cmd.Stderr = p.Dir, &diagnostics
	cmd.Env = env
	messages, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("cargo: %w\n%s", err, bytes.TrimSpace(diagnostics.Bytes()))
	}
	artifact := p.cargoArtifact(messages)
	if artifact == "" {
		return fmt.Errorf(`cargo built no WebAssembly module: set crate-type = ["cdylib"] under [lib] in %s`, filepath.Join(p.Dir, cargoManifest))
	}
	module, err := os.ReadFile(artifact)
	if err != nil {
		return err
	}
	return os.WriteFile(out, module, 0o600)
}

// cargoArtifact finds the project's module in cargo's messages. Its path depends on the crate
// name, the workspace and cargo's configuration, and dependencies may build modules too.
func (p Project) cargoArtifact(messages []byte) string {
	for line := range bytes.Lines(messages) {
		var m struct {
			Manifest  string   `json:"manifest_path"`
			Filenames []string `json:"filenames"`
		}
		if json.Unmarshal(line, &m) != nil || !sameFile(m.Manifest, filepath.Join(p.Dir, cargoManifest)) {
			continue
		}
		for _, name := range m.Filenames {
			if filepath.Ext(name) == ".wasm" {
				return name
			}
		}
	}
	return ""
}

func sameFile(a, b string) bool {
	statA, errA := os.Stat(a)
	statB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(statA, statB)
}
