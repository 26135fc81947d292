package author

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/strandline-io/strandline/wasm"
)

// MissingTool is the error for a compiler that is not installed.
type MissingTool struct {
	Name    string
	Install string // the command that installs it
}

// Error names the tool and its installation command.
func (m MissingTool) Error() string { return m.Name + " is missing; install it with: " + m.Install }

// Build compiles the policy, embeds its manifest, validates the module and writes it to p.Module().
func (p Project) Build(ctx context.Context) (module []byte, err error) {
	dir, err := os.MkdirTemp("", "policy-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	out := filepath.Join(dir, "policy.wasm")
	if err := p.compile(ctx, out); err != nil {
		return nil, err
	}
	return Attach(out, p.Draft, p.Module())
}

// Attach completes a manifest, embeds it in the module file from, validates the result and writes it to the
// file to. It writes nothing if the module is invalid.
func Attach(from string, draft Draft, to string) ([]byte, error) {
	module, err := os.ReadFile(from)
	if err != nil {
		return nil, err
	}
	uses, err := wasm.UsesOf(module)
	if err != nil {
		return nil, fmt.Errorf("the built WebAssembly module is invalid: %w", err)
	}
	manifest, err := draft.complete(uses)
	if err != nil {
		return nil, err
	}
	if module, err = wasm.SetManifest(module, manifest); err != nil {
		return nil, err
	}
	if _, err := wasm.Inspect(module); err != nil {
		return nil, fmt.Errorf("the built WebAssembly module is invalid: %w", err)
	}
	return module, os.WriteFile(to, module, 0o644)
}

func (p Project) compile(ctx context.Context, out string) error {
	switch p.Language.Name {
	case "go":
		return p.run(ctx, tool{names: []string{"go"}, install: "see https://go.dev/doc/install"}, []string{"GOOS=wasip1", "GOARCH=wasm", "GOFLAGS=", "GOWORK=off"},
			"build", "-trimpath", "-buildvcs=false", "-buildmode=c-shared", "-ldflags=-s -w", "-o", out, ".")
	case "c":
		// There is no -std flag, because the keywords of C23 would break existing policies that use them as names.
		return p.run(ctx, tool{names: []string{"clang"}, install: "apt-get install clang lld", also: []string{"wasm-ld"}}, nil,
			"--target=wasm32", "-mbulk-memory", "-O2", "-ffreestanding", "-nostdlib", "-Wall", "-Wl,--no-entry", "-o", out, p.Language.Source)
	case "as":
		local, err := filepath.Abs(filepath.Join(p.Dir, "node_modules", ".bin", "asc"))
		if err != nil {
			return err
		}
		return p.run(ctx, tool{names: []string{local, "asc"}, install: "npm install --global assemblyscript@0.28"}, nil,
			p.Language.Source, "-O3", "--runtime", "minimal", "--use", "abort=tlp/abort", "--outFile", out)
	default:
		return p.compileRust(ctx, out)
	}
}

// tool is a compiler.
type tool struct {
	names   []string // candidates; the first one found is used
	try     []string // arguments that make it print a directory that must exist
	also    []string // other programs that it runs
	install string
}

func (t tool) find(ctx context.Context, dir string) (string, error) {
	missing := MissingTool{filepath.Base(t.names[0]), t.install}
	for _, name := range t.also {
		if _, err := exec.LookPath(name); err != nil {
			return "", MissingTool{name, t.install}
		}
	}
	for _, name := range t.names {
		path, err := exec.LookPath(name)
		if err != nil {
			continue
		}
		if t.try == nil {
			return path, nil
		}
		probe := exec.CommandContext(ctx, path, t.try...)
		probe.Dir = dir // rustup selects the toolchain by directory
		libDir, err := probe.Output()
		if _, statErr := os.Stat(strings.TrimSpace(string(libDir))); err == nil && statErr == nil {
			return path, nil
		}
		missing.Name = name + " for WebAssembly"
	}
	return "", missing
}

// run invokes the compiler in the project directory. An error includes the compiler's output.
func (p Project) run(ctx context.Context, t tool, env []string, args ...string) error {
	path, err := t.find(ctx, p.Dir)
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Dir, cmd.Env = p.Dir, append(os.Environ(), env...)
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr = &output, &output
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %w\n%s", filepath.Base(path), err, strings.TrimSpace(output.String()))
	}
	return nil
}
