package manual

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	// testCommand matches "-run PATTERN ./PACKAGE", and the shell function "bench PATTERN ./PACKAGE"
	// of docs/reference/benchmarks.md.
	testCommand = regexp.MustCompile("(-run|`bench| bench) '?([\\w|/=.]+)'? \\./([\\w/]+)")
	testFunc    = regexp.MustCompile(`(?m)^func ((?:Test|Benchmark)\w+)\(`)
)

// testFuncs returns the names of a package's tests and benchmarks.
func testFuncs(t *testing.T, repo fs.FS, pkg string) (names []string) {
	t.Helper()
	for _, text := range readAll(t, repo, path.Join(pkg, "*_test.go")) {
		for _, m := range testFunc.FindAllStringSubmatch(text, -1) {
			names = append(names, m[1])
		}
	}
	return names
}

func readAll(t *testing.T, repo fs.FS, pattern string) (texts []string) {
	t.Helper()
	files, err := fs.Glob(repo, pattern)
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		text, err := fs.ReadFile(repo, file)
		if err != nil {
			t.Fatal(err)
		}
		texts = append(texts, string(text))
	}
	return texts
}

// go test succeeds if its pattern matches nothing, so a renamed test would silently break the
// method that a page gives for a figure.
func TestCommandsNameExistingTests(t *testing.T) {
	repo := os.DirFS("../..")
	pages := slices.Concat(readAll(t, repo, "*.md"), readAll(t, repo, "docs/*.md"), readAll(t, repo, "docs/*/*.md"))
	commands := testCommand.FindAllStringSubmatch(strings.Join(pages, "\n"), -1)
	if len(commands) < 20 {
		t.Fatalf("only %d commands were found", len(commands))
	}
	for _, c := range commands {
		prefix := "Benchmark"
		if c[1] == "-run" {
			prefix = "Test"
		}
		top, _, _ := strings.Cut(c[2], "/")
		names := testFuncs(t, repo, c[3])
		for pattern := range strings.SplitSeq(top, "|") {
			if !slices.ContainsFunc(names, regexp.MustCompile("^"+prefix+".*"+pattern).MatchString) {
				t.Errorf("%q: package %s has no %s that matches %s", c[0], c[3], strings.ToLower(prefix), pattern)
			}
		}
	}
}
