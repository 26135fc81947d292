package gocache

import (
	"os"
	"os/exec"
	"strings"
	"testing"
	"testing/fstest"
)

const testOfProgram = `package gocache

import ("os/exec"; "testing")

func Test(t *testing.T) {
	path, err := Program(t.Context(), "", "m/program")
	if err != nil { t.Fatal(err) }
	out, _ := exec.Command(path).CombinedOutput()
	t.Logf("printed %s", out)
}`

func TestResultIsCachedUntilTheProgramChanges(t *testing.T) {
	source, err := os.ReadFile("gocache.go")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.CopyFS(dir, fstest.MapFS{
		"go.mod":            {Data: []byte("module m\ngo 1.27\n")},
		"gocache/a.go":      {Data: source},
		"gocache/a_test.go": {Data: []byte(testOfProgram)},
		"program/main.go":   {Data: []byte(`package main; import "m/lib"; func main() { print(lib.Word) }`)},
		"lib/lib.go":        {Data: []byte(`package lib; var Word = "first"`)},
	}); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct{ file, content, want string }{
		{want: "printed first"},
		{want: "(cached)"},
		{"lib/lib.go", `package lib; var Word = "edited"`, "printed edited"},
		{"lib/new.go", `package lib; func init() { Word = "added" }`, "printed added"},
	} {
		if step.file != "" {
			if err := os.WriteFile(dir+"/"+step.file, []byte(step.content), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		out, err := exec.Command("go", "-C", dir, "test", "-vet=off", "-v", "./gocache").CombinedOutput()
		if err != nil || !strings.Contains(string(out), step.want) {
			t.Fatalf("got %v, want %q in:\n%s", err, step.want, out)
		}
	}
}
