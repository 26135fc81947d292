package layers

import (
	"go/scanner"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// New work belongs in internal packages, which cannot see the fields of a Broker or of a partition.
// Each limit is 5% above the package's size in release 0.4.0, which leaves room for fixes.
func TestLargePackagesDoNotGrow(t *testing.T) {
	for dir, limit := range map[string]int{"gateway/broker": 5960, "tiers/partition": 9350} {
		names, err := filepath.Glob("../../" + dir + "/*.go")
		if err != nil || len(names) == 0 {
			t.Fatal("no files in", dir, err)
		}
		lines := 0
		for _, name := range names {
			src, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			if !strings.HasSuffix(name, "_test.go") {
				lines += codeLines(src)
			}
		}
		if lines > limit {
			t.Errorf("%s has %d lines of code without its tests; the limit is %d", dir, lines, limit)
		}
	}
}

func TestCommentsAndBlankLinesAreNotCode(t *testing.T) {
	src := "// Package a.\npackage a\n\n/*\nblock\n*/\nvar s = `one\n// two` // trailing\n\n\t// last\n"
	if got := codeLines([]byte(src)); got != 3 {
		t.Errorf("counted %d lines, want 3", got)
	}
}

// codeLines counts the lines that hold part of a token.
func codeLines(src []byte) int {
	file := token.NewFileSet().AddFile("", -1, len(src))
	var s scanner.Scanner
	s.Init(file, src, nil, 0)
	lines := map[int]bool{}
	for pos, tok, text := s.Scan(); tok != token.EOF; pos, tok, text = s.Scan() {
		if tok == token.SEMICOLON {
			continue
		}
		for i := range strings.Count(text, "\n") + 1 {
			lines[file.Line(pos)+i] = true
		}
	}
	return len(lines)
}

func TestTopLevelFoldersAreFixed(t *testing.T) {
	fixed := strings.Fields("cmd gateway plugins remoteindex seal testenv tiers wasm")
	for _, p := range listPackages(t) {
		folder, _, _ := strings.Cut(strings.TrimPrefix(p.ImportPath, module+"/"), "/")
		if !slices.Contains(fixed, folder) {
			t.Errorf("%s is outside the top-level folders %v", p.ImportPath, fixed)
		}
	}
}
