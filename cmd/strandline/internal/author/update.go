package author

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
)

// UpdateSDK replaces the project's copy of the SDK, and returns the files that it wrote. It keeps
// each previous file as FILE.orig, because the author may have edited it.
func (p Project) UpdateSDK() (updated []string, _ error) {
	files := p.Language.SDK()
	names := slices.Sorted(maps.Keys(files))
	roots := []string{".", "src"} // cargo projects often keep their sources in src
	at := slices.IndexFunc(roots, func(root string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return p.has(filepath.Join(root, name)) })
	})
	if at < 0 {
		return nil, fmt.Errorf("%s has no copy of the SDK to update: %s is missing", p.Dir, names[len(names)-1])
	}
	for _, name := range names {
		file := filepath.Join(p.Dir, roots[at], filepath.FromSlash(name))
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
