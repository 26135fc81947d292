package layers

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// mayDelete has the prefixes of the files that may delete from a bucket directly.
var mayDelete = []string{
	"tiers/deleter/",
	"tiers/remote/",            // the drivers, their wrappers and their self-tests
	"gateway/pendingbucket.go", // a wrapper too
	"gateway/backup/",          // a copy writes a bucket that no node serves, under a lease of its own

	// These delete the objects that they have just written.
	"gateway/internal/cluster/health.go", "cmd/strandline/internal/doctor/", "cmd/strandline/internal/bench/",
	"cmd/strandline/demo_bucket.go",
}

// notABucket matches the other receivers of a method Delete that takes a context and keys.
var notABucket = regexp.MustCompile(`^slices$|\.(Groups|groups|Users|Policies|Sets|DataSets)$`)

func TestOnlyTheDeleterDeletesFromTheBucket(t *testing.T) {
	eachSource(t, []string{"cmd", "gateway", "tiers"}, mayDelete, func(name, src string) {
		for _, call := range deletions(t, src) {
			t.Errorf("%s: %s: use package deleter, or add the receiver to notABucket", name, call)
		}
	})
}

// eachSource reads the Go files of some top-level folders, except tests and those with an exempt prefix.
func eachSource(t *testing.T, folders, exemptPrefixes []string, check func(name, src string)) {
	t.Helper()
	root, files := os.DirFS("../.."), 0
	visit := func(name string, d fs.DirEntry, err error) error {
		if err == nil && slices.Contains([]string{"testdata", "node_modules"}, d.Name()) {
			return fs.SkipDir
		}
		exempt := slices.ContainsFunc(exemptPrefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
		if err != nil || exempt || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return err
		}
		src, err := fs.ReadFile(root, name)
		check(name, string(src))
		files++
		return err
	}
	for _, folder := range folders {
		if err := fs.WalkDir(root, folder, visit); err != nil {
			t.Fatal(err)
		}
	}
	if files < 100 {
		t.Errorf("only %d files were read", files)
	}
}

func TestDeletionsAreFound(t *testing.T) {
	for call, want := range map[string]int{
		"b.Delete(ctx, key)": 1, "c.Bucket().Delete(ctx, keys...)": 1, "b.AbortStale(ctx, 0)": 1,
		"slices.Delete(s, 0, 1)": 0, "syncMap.Delete(key)": 0,
	} {
		if got := deletions(t, "package p\nfunc f() { "+call+" }"); len(got) != want {
			t.Errorf("%s: %q", call, got)
		}
	}
}

// deletions returns the calls that may be deletions from a bucket. It goes by their form, and so needs no build.
func deletions(t *testing.T, src string) (calls []string) {
	t.Helper()
	if !strings.Contains(src, ".Delete(") && !strings.Contains(src, ".AbortStale(") {
		return nil
	}
	f, err := parser.ParseFile(token.NewFileSet(), "", src, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for n := range ast.Preorder(f) {
		call, ok := n.(*ast.CallExpr)
		if !ok || len(call.Args) < 2 {
			continue
		}
		method, ok := call.Fun.(*ast.SelectorExpr)
		if ok && (method.Sel.Name == "Delete" || method.Sel.Name == "AbortStale") &&
			!notABucket.MatchString(types.ExprString(method.X)) {
			calls = append(calls, types.ExprString(call))
		}
	}
	return calls
}
