package mutants

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var testFunc = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz)\w+)\(`)

// CI runs only a sample of the mutants, so a renamed test would otherwise fail some later commit.
func TestMutantsNameExistingTests(t *testing.T) {
	tests := map[string][]string{}
	for _, m := range load(t) {
		if tests[m.Package] == nil {
			tests[m.Package] = testNames(t, m.Package)
		}
		top, _, _ := strings.Cut(m.Run, "/")
		pattern, err := regexp.Compile(top)
		if err != nil {
			t.Fatalf("%s: %v", m.Name, err)
		}
		if !slices.ContainsFunc(tests[m.Package], pattern.MatchString) {
			t.Errorf("%s: no test in %s matches %s", m.Name, m.Package, top)
		}
	}
}

func testNames(t *testing.T, pkg string) (names []string) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(root, pkg, "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range testFunc.FindAllSubmatch(text, -1) {
			names = append(names, string(m[1]))
		}
	}
	return names
}
