package manual

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"testing"
)

func TestTestenvListsItsFolders(t *testing.T) {
	testenv := os.DirFS("..")
	doc, err := fs.ReadFile(testenv, "doc.go")
	if err != nil {
		t.Fatal(err)
	}
	var listed []string
	for _, m := range regexp.MustCompile(`(?m)^//   - ([\w/]+): `).FindAllStringSubmatch(string(doc), -1) {
		listed = append(listed, m[1])
		if !exists(testenv, m[1]) {
			t.Errorf("testenv/doc.go lists %s, which does not exist", m[1])
		}
	}
	for _, parent := range []string{".", "internal"} {
		entries, err := fs.ReadDir(testenv, parent)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			name := path.Join(parent, e.Name())
			if e.IsDir() && name != "internal" && !slices.Contains(listed, name) {
				t.Errorf("testenv/doc.go does not list the folder %s", name)
			}
		}
	}
}
