// Package manual checks the links in the documentation and the references to it in source files.
package manual

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

const thisFile = "testenv/manual/links_test.go" // its fixtures are broken on purpose

var (
	codeBlock   = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	codeSpan    = regexp.MustCompile("`[^`\n]*`")
	heading     = regexp.MustCompile(`(?m)^#+ +(.+)$`)
	punctuation = regexp.MustCompile(`[^\pL\pN _-]`)
	link        = regexp.MustCompile(`\]\(([^)\s]+)[^)]*\)`)
	pageRef     = regexp.MustCompile(`\bdocs/[\w/.-]+\.\w+(?:#[\w-]+)?`)
	sourceRef   = regexp.MustCompile("`((?:cmd|gateway|plugins|remoteindex|seal|testenv|tiers|wasm)/[\\w/.-]+)`")
	goFileRef   = regexp.MustCompile(`\b(?:cmd|gateway|plugins|remoteindex|seal|testenv|tiers|wasm)/[\w/]+\.go\b`)
	sourceFile  = regexp.MustCompile(`\.(go|md|c|h|rs|ts|js|html|ya?ml|service)$|(Make|Docker)file$`)
)

// anchors returns the fragments that GitHub generates for a page's headings.
func anchors(page string) (out []string) {
	seen := map[string]int{}
	for _, m := range heading.FindAllStringSubmatch(codeBlock.ReplaceAllString(page, ""), -1) {
		slug := strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-")
		if seen[slug]++; seen[slug] > 1 {
			slug = fmt.Sprintf("%s-%d", slug, seen[slug]-1)
		}
		out = append(out, slug)
	}
	return out
}

// references returns the targets that a file names, relative to the repository root.
func references(name, text string) (targets []string) {
	if path.Base(name) == "doc.go" {
		targets = goFileRef.FindAllString(text, -1)
	}
	if path.Ext(name) != ".md" {
		return append(targets, pageRef.FindAllString(text, -1)...)
	}
	text = codeBlock.ReplaceAllString(text, "")
	for _, m := range sourceRef.FindAllStringSubmatch(text, -1) {
		targets = append(targets, path.Clean(m[1]))
	}
	for _, m := range link.FindAllStringSubmatch(codeSpan.ReplaceAllString(text, ""), -1) {
		switch target := m[1]; {
		case strings.HasPrefix(target, "#"):
			targets = append(targets, name+target)
		case !strings.Contains(target, ":"):
			targets = append(targets, path.Join(path.Dir(name), target))
		}
	}
	return targets
}

func exists(repo fs.FS, target string) bool {
	file, anchor, hasAnchor := strings.Cut(target, "#")
	if !hasAnchor {
		_, err := fs.Stat(repo, file)
		return err == nil
	}
	page, err := fs.ReadFile(repo, file)
	return err == nil && slices.Contains(anchors(string(page)), anchor)
}

// brokenReferences returns "file: target" for each reference whose target is missing.
func brokenReferences(t *testing.T, repo fs.FS) (broken []string) {
	t.Helper()
	err := fs.WalkDir(repo, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && name != "." && (entry.Name()[0] == '.' || entry.Name() == "node_modules" || entry.Name() == "site-packages"):
			return fs.SkipDir
		case entry.IsDir() || name == thisFile || !sourceFile.MatchString(name):
			return nil
		}
		text, err := fs.ReadFile(repo, name)
		for _, target := range references(name, string(text)) {
			if !exists(repo, target) {
				broken = append(broken, name+": "+target)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return broken
}

func TestReferencesResolve(t *testing.T) {
	repo := os.DirFS("../..")
	if !exists(repo, thisFile) {
		t.Fatal("the repository root is not two directories up")
	}
	for _, ref := range brokenReferences(t, repo) {
		t.Errorf("%s does not exist", ref)
	}
}

func TestBrokenReferencesAreFound(t *testing.T) {
	got := brokenReferences(t, fstest.MapFS{
		"README.md": {Data: []byte("[a](docs/A.md#the-log-file-1) [b](docs/B.md) [c](https://example.org) `f[i](x)`")},
		"docs/A.md": {Data: []byte("# The `.log` file\n## The log file\n```\n# comment\n```\n[a](#comment) [b](../README.md) `seal/a.go` `seal/b.go`")},
		"seal/a.go": {Data: []byte("// See docs/A.md. Also docs/A.md#missing.")},
	})
	want := []string{"README.md: docs/B.md", "docs/A.md: seal/b.go", "docs/A.md: docs/A.md#comment", "seal/a.go: docs/A.md#missing"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
