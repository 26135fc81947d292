package mutants

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// grace is the time after its timeout in which a test binary can print its stacks.
const grace = 10 * time.Second

// Runner builds and runs the tests of mutants. It is safe for concurrent use.
type Runner struct {
	Root string // root directory of the module
	Temp string // directory for binaries and patched files
	Runs int    // number of consecutive runs that must detect a mutant; at least one is made

	mu    sync.Mutex
	plain map[string]*plain // by package
}

// plain is the test binary of a package without a mutant.
type plain struct {
	sync.Mutex

	binary string
	flags  []string         // additional flags for the package's test binaries
	runs   map[string]error // by regular expression: nil if the tests pass
}

// Outcome is the result of running a mutant.
type Outcome struct {
	Killed bool
	How    string // the first line of the failure, or a note that the mutant survived
	Output string // of the tests
}

// Run builds and runs the tests of m with the mutant applied. An error means that there is no
// result: m does not apply, does not build, or its tests also fail without it.
func (r *Runner) Run(ctx context.Context, m Mutant) (Outcome, error) {
	flags, err := r.passes(ctx, m)
	if err != nil {
		return Outcome{}, err
	}
	dir, err := os.MkdirTemp(r.Temp, "mutant")
	if err != nil {
		return Outcome{}, err
	}
	defer func() { _ = os.RemoveAll(dir) }() // the test removes the parent directory
	overlay, err := r.overlay(dir, m)
	if err != nil {
		return Outcome{}, err
	}
	binary, err := r.build(ctx, dir, m.Package, "-overlay="+overlay)
	if err != nil {
		return Outcome{}, fmt.Errorf("%s: the mutant does not compile: %w", m.Name, err)
	}
	for run := 1; ; run++ {
		o, err := r.outcome(ctx, binary, m, flags)
		if err == nil && !o.Killed && run > 1 {
			o.How += fmt.Sprintf(" in run %d, so they detect it only by chance", run)
		}
		if !o.Killed || run >= r.Runs {
			return o, err
		}
	}
}

// outcome runs the tests of m once, in a binary that contains the mutant.
func (r *Runner) outcome(ctx context.Context, binary string, m Mutant, flags []string) (Outcome, error) {
	out, hung, err := r.test(ctx, binary, m, flags)
	if hung {
		return Outcome{Killed: m.HangKills, How: fmt.Sprintf("its tests did not end within %s", m.Limit), Output: out}, nil
	}
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) && exit.Exited() {
		return Outcome{Killed: true, How: verdict(out), Output: out}, nil
	}
	if err != nil {
		return Outcome{}, fmt.Errorf("%s: run its tests: %w\n%s", m.Name, err, out)
	}
	return Outcome{How: "its tests passed", Output: out}, nil
}

// passes checks, once per package and pattern, that the tests exist and pass without a mutant. It
// returns the flags to run them with.
func (r *Runner) passes(ctx context.Context, m Mutant) ([]string, error) {
	r.mu.Lock()
	if r.plain == nil {
		r.plain = map[string]*plain{}
	}
	p := r.plain[m.Package]
	if p == nil {
		p = &plain{runs: map[string]error{}}
		r.plain[m.Package] = p
	}
	r.mu.Unlock()

	p.Lock()
	defer p.Unlock()
	if err, known := p.runs[m.Run]; known {
		return p.flags, err
	}
	err := r.pass(ctx, p, m)
	if err != nil {
		err = fmt.Errorf("go test -run '%s' %s, without a mutant: %w", m.Run, m.Package, err)
	}
	p.runs[m.Run] = err
	return p.flags, err
}

func (r *Runner) pass(ctx context.Context, p *plain, m Mutant) error {
	if p.binary == "" {
		dir, err := os.MkdirTemp(r.Temp, "plain")
		if err != nil {
			return err
		}
		if p.flags, err = r.rapidFlags(ctx, m.Package); err != nil {
			return err
		}
		if p.binary, err = r.build(ctx, dir, m.Package); err != nil {
			return err
		}
	}
	out, hung, err := r.test(ctx, p.binary, m, p.flags)
	switch {
	case hung:
		return fmt.Errorf("the tests did not end within %s\n%s", m.Limit, out)
	case err != nil:
		return fmt.Errorf("%w\n%s", err, out)
	case !strings.Contains(out, "\n--- PASS: ") && !strings.HasPrefix(out, "--- PASS: "):
		return fmt.Errorf("there is no such test\n%s", out)
	case strings.Contains(out, "--- SKIP: "):
		return fmt.Errorf("a test is skipped on this machine, so it cannot detect the mutant\n%s", out)
	}
	return nil
}

// overlay writes the files that m changes, and the list that go build reads.
func (r *Runner) overlay(dir string, m Mutant) (string, error) {
	changed, err := m.Apply(r.read)
	if err != nil {
		return "", err
	}
	replace := map[string]string{}
	for i, file := range files(changed) {
		patched := filepath.Join(dir, fmt.Sprintf("%d-%s", i, filepath.Base(file)))
		if err := os.WriteFile(patched, []byte(changed[file]), 0o600); err != nil {
			return "", err
		}
		replace[filepath.Join(r.Root, filepath.FromSlash(file))] = patched
	}
	list, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	name := filepath.Join(dir, "overlay.json")
	return name, os.WriteFile(name, list, 0o600)
}

func (r *Runner) read(file string) (string, error) {
	b, err := os.ReadFile(filepath.Join(r.Root, filepath.FromSlash(file)))
	return string(b), err
}

// build compiles a test binary without debug information, because linking takes most of the time.
func (r *Runner) build(ctx context.Context, dir, pkg string, flags ...string) (string, error) {
	binary := filepath.Join(dir, "tests.exe")
	args := slices.Concat([]string{"test", "-c", "-ldflags=-s -w", "-o", binary}, flags, []string{pkg})
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir = r.Root
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("go test -c %s: %w\n%s", pkg, err, out)
	}
	return binary, nil
}

// rapidFlags returns flags that fix the seed of a package's property tests and keep them from
// writing failure files. Only binaries that link rapid accept these flags.
func (r *Runner) rapidFlags(ctx context.Context, pkg string) ([]string, error) {
	cmd := exec.CommandContext(ctx, "go", "list", "-deps", "-test", pkg)
	cmd.Dir = r.Root
	out, err := cmd.CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("go list %s: %w\n%s", pkg, err, out)
	}
	if !slices.Contains(strings.Fields(string(out)), "pgregory.net/rapid") {
		return nil, nil
	}
	return []string{"-rapid.seed=1", "-rapid.nofailfile"}, nil
}

// test runs the tests of m in their package's directory. hung reports that they timed out.
func (r *Runner) test(ctx context.Context, binary string, m Mutant, flags []string) (out string, hung bool, err error) {
	limited, cancel := context.WithTimeout(ctx, m.Limit+grace)
	defer cancel()
	var b bytes.Buffer
	args := append([]string{"-test.run=" + m.Run, "-test.v", "-test.failfast", "-test.timeout=" + m.Limit.String()}, flags...)
	cmd := exec.CommandContext(limited, binary, args...)
	cmd.Dir = filepath.Join(r.Root, filepath.FromSlash(m.Package))
	cmd.Stdout, cmd.Stderr = &b, &b
	cmd.WaitDelay = time.Second
	err = cmd.Run()
	out = b.String()
	if ctx.Err() != nil {
		return out, false, ctx.Err()
	}
	return out, limited.Err() != nil || strings.Contains(out, "panic: test timed out after "), err
}

// verdict returns the most informative line of a failed run.
func verdict(out string) string {
	for _, mark := range []string{"panic: ", "fatal error: ", "--- FAIL: ", "goleak: "} {
		for line := range strings.Lines(out) {
			if strings.HasPrefix(strings.TrimSpace(line), mark) {
				return strings.TrimSpace(line)
			}
		}
	}
	return "its tests failed"
}
