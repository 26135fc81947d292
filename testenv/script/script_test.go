package script

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "write into the scripts what their steps lead to")

// TestScripts plays every scene of testdata.
func TestScripts(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no scripts: %v", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			t.Parallel()
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			found := findings{}
			playAll(t, file, string(text), found)
			if *rewrite {
				if err := os.WriteFile(file, []byte(found.rewrite(string(text))), 0o644); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

// playAll plays the scenes of a script and holds each step against what it should
// lead to, or notes what it led to.
func playAll(t *testing.T, file, text string, found findings) {
	t.Helper()
	scenes, err := parse(text)
	if err != nil {
		t.Fatalf("%s:%v", file, err)
	}
	for _, sc := range scenes {
		t.Run(sc.title, func(t *testing.T) {
			play(t, sc, func(s *step, got string) bool {
				switch {
				case *rewrite:
					if err := found.note(sc, s, got); err != nil {
						t.Error(err)
					}
				case got != s.want:
					t.Errorf("%s:%d: it led to %q, want %q", file, s.line, got, s.want)
					return false
				}
				return true
			})
		})
	}
}

// TestVerbsAreDocumented: doc.go lists every kind of step, as it is used.
func TestVerbsAreDocumented(t *testing.T) {
	doc, err := os.ReadFile("doc.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range verbs() {
		if !strings.Contains(string(doc), "\n//\t"+v.usage) {
			t.Errorf("doc.go does not contain %q", v.usage)
		}
	}
}
