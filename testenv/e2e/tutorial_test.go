package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/binary"
)

// tutorialBlocks returns the code blocks of the tutorial's first section, by language.
func tutorialBlocks(t *testing.T) map[string][]string {
	t.Helper()
	page, err := os.ReadFile("../../docs/guide/writing-a-policy.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "## Your first retention policy\n")
	section, _, _ = strings.Cut(section, "\n## ")
	blocks := map[string][]string{}
	for _, m := range regexp.MustCompile("(?s)```(\\w+)\n(.*?)```").FindAllStringSubmatch(section, -1) {
		blocks[m[1]] = append(blocks[m[1]], m[2])
	}
	return blocks
}

// TestPolicyTutorial runs the tutorial's own commands in a shell, outside the checkout.
func TestPolicyTutorial(t *testing.T) {
	t.Parallel()
	blocks := tutorialBlocks(t)
	steps := blocks["sh"]
	if len(steps) != 3 {
		t.Fatalf("the tutorial has %d blocks of commands, and this test knows 3", len(steps))
	}
	detours := regexp.MustCompile(`policy (build|push)|topic (create|roll|copy)`)
	if detour := detours.FindString(strings.Join(steps, "")); detour != "" {
		t.Errorf("the tutorial needs `%s`", detour)
	}
	goCache, err := exec.CommandContext(t.Context(), "go", "env", "GOCACHE").Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range []struct{ name, compiler, source, function string }{
		{"go", "go", "main.go", `Retain\(.*\n`},
		{"rust", "rustc", "policy.rs", `fn retain\(.*\n`},
	} {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			testenv.Tool(t, l.compiler, "see docs/guide/writing-a-policy.md")
			dir, path := t.TempDir(), binary.Build(t)
			node := binary.Serve(t, binary.Options{
				Path: path, Args: []string{"--data-dir", filepath.Join(dir, "data"), "--bucket", "dir:" + dir + "/bucket"},
			})
			local := strings.NewReplacer("--lang go", "--lang "+l.name)
			follow := func(script string, succeeds bool, want ...string) {
				t.Helper()
				sh := exec.CommandContext(t.Context(), "sh", "-ec", local.Replace(script))
				sh.Dir = dir
				sh.Env = append(os.Environ(), "PATH="+filepath.Dir(path)+string(os.PathListSeparator)+os.Getenv("PATH"),
					"STRANDLINE_ADMIN="+node.Admin, "XDG_CACHE_HOME="+dir, "GOCACHE="+strings.TrimSpace(string(goCache)))
				out, err := sh.CombinedOutput()
				if _, install, missing := strings.Cut(string(out), " is missing; install it with: "); missing {
					testenv.Missing(t, l.compiler+" for WebAssembly", install)
				}
				for _, part := range want {
					if (err == nil) != succeeds || !strings.Contains(string(out), part) {
						t.Fatalf("%s: %v\n%s\nwant %q", script, err, out, part)
					}
				}
			}

			follow(steps[0], true, "Created keep")
			follow(steps[1], false, "FAIL  audit") // the new case needs the edit

			file := filepath.Join(dir, "keep", l.source)
			source, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			edited := regexp.MustCompile(l.function).ReplaceAllString(string(source), "${0}"+blocks[l.name][0])
			edited = strings.Replace(edited, "\t\"errors\"\n", "\t\"errors\"\n\t\"strings\"\n", 1)
			if err := os.WriteFile(file, []byte(edited), 0o600); err != nil {
				t.Fatal(err)
			}
			follow(steps[1], true, "ok    ages", "ok    audit")
			follow(steps[2], true, "the policy expires none of the present records", "logins now uses keep@0.1.0")
		})
	}
}
