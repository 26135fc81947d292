package author

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// UpdateSDK replaces the project's copy of the SDK, and returns the files that it wrote. It keeps
// each previous file as FILE.orig, because the author may have edited it.
func (p Project) UpdateSDK() (updated []string, _ error) {
	files := p.sdkFiles()
	if files == nil {
		names := slices.Sorted(maps.Keys(p.Language.SDK()))
		return nil, fmt.Errorf("%s has no copy of the SDK to update: %s is missing", p.Dir, names[len(names)-1])
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		file := filepath.Join(p.Dir, filepath.FromSlash(name))
		old, err := os.ReadFile(file)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			err = nil
		case err == nil && string(old) == files[name]:
			continue
		case err == nil:
			err = os.WriteFile(file+".orig", old, 0o644)
		}
		if err == nil {
			err = os.WriteFile(file, []byte(files[name]), 0o644)
		}
		if err != nil {
			return updated, err
		}
		updated = append(updated, file)
	}
	return updated, nil
}

// sdkFiles returns this release's SDK at the paths of the project's copy, or nil if the project has none. Up to
// release 0.6.0, the copy was among the project's sources. It stays there, because they refer to it by that path.
func (p Project) sdkFiles() map[string]string {
	current := p.Language.SDK()
	inSDK := func(name string) bool { return strings.Contains(name, "tlp") } // the other files only package it
	layouts := []map[string]string{current}
	for _, root := range []string{".", "src"} { // cargo projects often keep their sources in src
		earlier := map[string]string{}
		for name, text := range current {
			if inSDK(name) {
				earlier[path.Join(root, name[strings.Index(name, "tlp"):])] = text
			}
		}
		layouts = append(layouts, earlier)
	}
	for _, files := range layouts {
		for name := range files {
			if inSDK(name) && p.has(name) { // a project may have its own sdk/go.mod or sdk/lib.rs
				return files
			}
		}
	}
	return nil
}
