package author

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/sdk"
)

// Project is the source directory of a policy.
type Project struct {
	Dir      string
	Language sdk.Language
	Draft
}

// Module returns the path of the built module.
func (p Project) Module() string { return filepath.Join(p.Dir, p.Manifest.Name+".wasm") }

// Create creates a project in a new or empty directory, and names the policy after the directory.
func Create(language string, kind plugins.Kind, dir string) (Project, error) {
	all := sdk.Languages()
	at := slices.IndexFunc(all, func(l sdk.Language) bool { return l.Name == language })
	if at < 0 {
		return Project{}, fmt.Errorf("unknown language %q: use one of %s", language, names(all))
	}
	template := all[at].Project
	if kind == plugins.Compaction {
		template = all[at].CompactionProject
	} else if kind != plugins.Retention {
		return Project{}, fmt.Errorf("unknown policy kind %q: use %s or %s", kind, plugins.Retention, plugins.Compaction)
	}
	full, err := filepath.Abs(dir)
	if err != nil {
		return Project{}, err
	}
	name := filepath.Base(full)
	if err := (plugins.Manifest{Name: name, Version: "0", Kinds: []plugins.Kind{kind}}).Valid(); err != nil {
		return Project{}, fmt.Errorf("the directory name is not a valid policy name: %w", err)
	}
	if entries, err := os.ReadDir(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Project{}, err
	} else if len(entries) > 0 {
		return Project{}, fmt.Errorf("%s is not empty; choose another directory", dir)
	}
	for file, text := range template(name) {
		file = filepath.Join(dir, filepath.FromSlash(file))
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			return Project{}, err
		}
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			return Project{}, err
		}
	}
	return Open(dir)
}

// Open reads a project's manifest and detects its language.
func Open(dir string) (Project, error) {
	p := Project{Dir: dir}
	var err error
	p.Draft, err = ReadManifest(filepath.Join(dir, sdk.Manifest))
	if errors.Is(err, fs.ErrNotExist) {
		return p, fmt.Errorf("%s has no %s; create a project with `strandline policy new --lang go DIR`", dir, sdk.Manifest)
	}
	if err != nil {
		return p, err
	}
	var sources []string
	for _, l := range sdk.Languages() {
		if p.has(l.Source) || l.Name == "rust" && p.has(cargoManifest) {
			p.Language = l
			return p, nil
		}
		sources = append(sources, l.Source)
	}
	return p, fmt.Errorf("%s has no policy source file: expected one of %s or %s; for a module built elsewhere, use `strandline policy attach`",
		dir, strings.Join(sources, ", "), cargoManifest)
}

// NewerSource returns a source file that has changed since a project's module was built, or "" if it finds none.
func NewerSource(module string) string {
	p, err := Open(filepath.Dir(module))
	built, statErr := os.Stat(module)
	if err != nil || statErr != nil || p.Module() != filepath.Clean(module) {
		return ""
	}
	extension := filepath.Ext(p.Language.Source)
	patterns := []string{sdk.Manifest, "*" + extension, "*/*" + extension}
	for _, pattern := range slices.AppendSeq(patterns, maps.Keys(p.Language.SDK())) {
		names, _ := fs.Glob(os.DirFS(p.Dir), pattern) // the patterns are valid
		for _, name := range names {
			file := filepath.Join(p.Dir, name)
			if info, err := os.Stat(file); err == nil && info.ModTime().After(built.ModTime()) {
				return file
			}
		}
	}
	return ""
}

func (p Project) has(file string) bool {
	_, err := os.Stat(filepath.Join(p.Dir, file))
	return err == nil
}

func names(all []sdk.Language) string {
	var out []string
	for _, l := range all {
		out = append(out, l.Name)
	}
	return strings.Join(out, ", ")
}
