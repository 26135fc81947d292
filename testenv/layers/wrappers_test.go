package layers

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"
)

// A struct that embeds control.Store compiles, but silently hides the optional methods of the store.
func TestStoreWrappersForwardOptionalMethods(t *testing.T) {
	err := filepath.WalkDir("../../gateway", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.Name() == "node_modules" || d.Name() == "controltest":
			return fs.SkipDir
		case !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go"):
			return nil
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for node := range ast.Preorder(file) {
			if s, ok := node.(*ast.StructType); ok {
				for _, field := range s.Fields.List {
					if len(field.Names) == 0 && types.ExprString(field.Type) == "control.Store" {
						t.Errorf("%s: a struct embeds control.Store; embed control.Forwarder instead", name)
					}
				}
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
