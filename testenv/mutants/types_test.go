package mutants

import (
	"bytes"
	"encoding/json"
	"errors"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"testing"
)

// TestMutatedFilesCompile type-checks the files that each mutant changes. CI builds only a few mutants per run,
// so one that the code has outgrown would otherwise fail an unrelated change.
func TestMutatedFilesCompile(t *testing.T) {
	r := runner(t)
	c := newChecker(t, r.Root)
	for _, m := range load(t) {
		changed, err := m.Apply(r.read)
		if err != nil { // TestMutantsFit reports it
			continue
		}
		dirs := map[string]bool{}
		for file := range changed {
			dirs[path.Dir(file)] = true
		}
		for _, dir := range slices.Sorted(maps.Keys(dirs)) {
			if err := c.check(dir, changed); err != nil {
				t.Errorf("%s: %v", m.Name, err)
			}
		}
	}
}

// checker type-checks packages of a module against the compiled packages that they import.
type checker struct {
	root     string
	fset     *token.FileSet
	importer types.Importer
	sources  map[string][]string  // file names by directory
	outlines map[string]*ast.File // unchanged files, without the bodies of their functions
}

func newChecker(t *testing.T, root string) *checker {
	t.Helper()
	const fields = "-json=ImportPath,Dir,Export,GoFiles"
	cmd := exec.CommandContext(t.Context(), "go", "list", "-deps", "-export", fields, "./...")
	cmd.Dir, cmd.Stderr = root, t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatal("go list: ", err)
	}
	c := &checker{root: root, fset: token.NewFileSet(), sources: map[string][]string{}, outlines: map[string]*ast.File{}}
	compiled := map[string]string{}
	for dec := json.NewDecoder(bytes.NewReader(out)); dec.More(); {
		var p struct {
			ImportPath, Dir, Export string
			GoFiles                 []string
		}
		if err := dec.Decode(&p); err != nil {
			t.Fatal("go list: ", err)
		}
		compiled[p.ImportPath], c.sources[p.Dir] = p.Export, p.GoFiles
	}
	c.importer = importer.ForCompiler(c.fset, "gc", func(pkg string) (io.ReadCloser, error) {
		return os.Open(compiled[pkg])
	})
	return c
}

// check returns the errors in the changed files of a directory. The other files only provide declarations.
func (c *checker) check(dir string, changed map[string]string) error {
	var parsed []*ast.File
	for _, name := range c.sources[filepath.Join(c.root, dir)] {
		file, err := c.parse(path.Join(dir, name), changed)
		if err != nil {
			return err
		}
		parsed = append(parsed, file)
	}
	if len(parsed) == 0 {
		return errors.New(dir + " is not a package of the module")
	}
	var errs []error
	config := types.Config{Importer: c.importer, Error: func(err error) {
		e, _ := errors.AsType[types.Error](err)
		if _, ok := changed[c.fset.Position(e.Pos).Filename]; ok {
			errs = append(errs, err)
		}
	}}
	_, _ = config.Check(dir, c.fset, parsed, nil) // its error may be about an outline
	return errors.Join(errs...)
}

func (c *checker) parse(name string, changed map[string]string) (*ast.File, error) {
	if text, ok := changed[name]; ok {
		return parser.ParseFile(c.fset, name, text, parser.SkipObjectResolution)
	}
	if file := c.outlines[name]; file != nil {
		return file, nil
	}
	file, err := parser.ParseFile(c.fset, filepath.Join(c.root, name), nil, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	for _, decl := range file.Decls {
		if f, ok := decl.(*ast.FuncDecl); ok {
			f.Body = nil
		}
	}
	c.outlines[name] = file
	return file, nil
}
