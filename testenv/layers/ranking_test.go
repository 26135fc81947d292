package layers

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// mayRank has the prefixes of the files that may order two segments by their leader epochs.
var mayRank = []string{
	"tiers/plan/",
	"remoteindex/index.go", // it chooses between copies of the same records, never between histories
}

// segmentEpoch matches the epoch of a segment's uploader or of its records.
var segmentEpoch = regexp.MustCompile(`\.CopierEpoch$|\.Epochs\.Last\(\)$|\.Epochs\[[^]]*\]\.Epoch$`)

func TestOnlyTheJudgeRanksSegments(t *testing.T) {
	eachSource(t, []string{"cmd", "gateway", "tiers", "seal", "remoteindex"}, mayRank, func(name, src string) {
		for _, comparison := range rankings(t, src) {
			t.Errorf("%s: %s: ask package plan which segment prevails", name, comparison)
		}
	})
}

func TestRankingsAreFound(t *testing.T) {
	for expression, want := range map[string]int{
		"a.CopierEpoch > b.CopierEpoch": 1, "a.Epochs.Last() <= b.CopierEpoch": 1,
		"cmp.Compare(a.Epochs.Last(), b.Epochs.Last())": 1, "max(a.CopierEpoch, b.CopierEpoch)": 1,
		"a.Epochs.Last() >= lineage.Last()": 1, "a.CopierEpoch == b.CopierEpoch": 0, "a.CopierEpoch > request.Epoch": 0,
	} {
		if got := rankings(t, "package p\nvar _ = "+expression); len(got) != want {
			t.Errorf("%s: %q", expression, got)
		}
	}
}

// rankings returns the expressions that order a segment's epoch against that of another segment, or the last one
// of a lineage. It goes by their form, and so needs no build.
func rankings(t *testing.T, src string) (found []string) {
	t.Helper()
	if !strings.Contains(src, ".CopierEpoch") && !strings.Contains(src, ".Epochs") {
		return nil
	}
	f, err := parser.ParseFile(token.NewFileSet(), "", src, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for n := range ast.Preorder(f) {
		var operands []ast.Expr
		switch e := n.(type) {
		case *ast.BinaryExpr:
			if slices.Contains([]token.Token{token.LSS, token.LEQ, token.GTR, token.GEQ}, e.Op) {
				operands = []ast.Expr{e.X, e.Y}
			}
		case *ast.CallExpr:
			if slices.Contains([]string{"cmp.Compare", "cmp.Less", "max", "min"}, types.ExprString(e.Fun)) {
				operands = e.Args
			}
		}
		segments, lineages := 0, 0
		for _, operand := range operands {
			if text := types.ExprString(operand); segmentEpoch.MatchString(text) {
				segments++
			} else if strings.HasSuffix(text, ".Last()") {
				lineages++
			}
		}
		if segments > 0 && segments+lineages > 1 {
			found = append(found, types.ExprString(n.(ast.Expr)))
		}
	}
	return found
}
