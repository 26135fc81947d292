package layers

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// activityFiles lists, for each activity of tiers/partition, the files that may use its fields.
var activityFiles = map[string]string{
	"comparer":      "rollbackwal.go",
	"consolidator":  "consolidate.go",
	"flusher":       "timers.go",
	"indexReloader": "reload.go",
	"isrMaintainer": "isr.go",
	"localEvictor":  "evict.go",
	"logCleaner": "clean.go cleandeadline.go cleanjob.go merge.go " +
		"cleanpass.go cleaninstall.go cleanpublish.go erasekeys.go excision.go",
	"logStartAdvancer":  "logstart.go",
	"policyEvaluator":   "policy.go policyexplain.go policyshadow.go",
	"poller":            "poll.go pollcommit.go",
	"producerExpirer":   "timers.go",
	"pruner":            "prune.go",
	"remoteDeleter":     "remotedelete.go",
	"remoteDisabler":    "remotedisable.go remotedisablereplicas.go",
	"retentionEnforcer": "retention.go protect.go clock.go",
	"segmentRoller":     "timers.go",
	"timestampVerifier": "verifytimes.go",
	"uploader":          "copy.go copyall.go copyrepair.go",
}

// TestActivities checks that no activity uses another's fields.
func TestActivities(t *testing.T) {
	names, err := filepath.Glob("../../tiers/partition/*.go")
	if err != nil || len(names) == 0 {
		t.Fatal("no files", err)
	}
	sources := map[string]any{}
	for _, name := range names {
		if !strings.HasSuffix(name, "_test.go") {
			sources[name] = nil
		}
	}
	for _, v := range activityViolations(t, sources) {
		t.Error(v)
	}
}

func TestActivitiesCanFail(t *testing.T) {
	const decls = "package p\ntype activities struct{ a uploader }\ntype uploader struct{ busy bool }\n"
	for src, want := range map[string]int{
		"package p\nfunc f(s *activities) { up := &s.a; up.busy = true }": 1,
		"package p\nfunc f(s *activities) bool { return s.a.busy }":       1,
		"package p\nfunc f(s *activities) uploader { return s.a }":        0,
	} {
		if got := activityViolations(t, map[string]any{"copy.go": decls, "evict.go": src}); len(got) != want {
			t.Errorf("%q: %v", src, got)
		}
	}
}

func activityViolations(t *testing.T, sources map[string]any) (out []string) {
	t.Helper()
	fset := token.NewFileSet()
	var files []*ast.File
	for name, src := range sources {
		f, err := parser.ParseFile(fset, name, src, 0)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, f)
	}
	// Imports stay unresolved, which is enough to follow the package's own types.
	info := &types.Info{Selections: map[*ast.SelectorExpr]*types.Selection{}}
	pkg, _ := (&types.Config{Error: func(error) {}}).Check("partition", fset, files, info)
	owners := map[types.Type]string{}
	for field := range pkg.Scope().Lookup("activities").Type().Underlying().(*types.Struct).Fields() {
		owners[field.Type()] = field.Type().(*types.Named).Obj().Name()
	}
	for expr, sel := range info.Selections {
		recv := sel.Recv()
		if p, ok := recv.(*types.Pointer); ok {
			recv = p.Elem()
		}
		at, owner := fset.Position(expr.Pos()), owners[recv]
		if owner != "" && sel.Kind() == types.FieldVal && !slices.Contains(strings.Fields(activityFiles[owner]), filepath.Base(at.Filename)) {
			out = append(out, fmt.Sprintf("%s: %s.%s is used outside the activity's files", at, owner, expr.Sel.Name))
		}
	}
	slices.Sort(out)
	return out
}
