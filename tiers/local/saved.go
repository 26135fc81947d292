package local

import (
	"errors"
	"path"
	"strings"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// IsSaved reports whether a file has bytes that a log has dropped, and has kept for an operator to examine.
func IsSaved(name string) bool {
	return strings.HasSuffix(name, straySuffix) || strings.HasSuffix(name, setAsideSuffix)
}

// KeepSaved lets the saved files of a history outlast the deletion of a closed log in dir. If there are any, it calls
// setAside, which is as in Options.
func KeepSaved(
	files fsys.FS, dir string, gen tiers.HistoryGen, setAside func(create func(dir string) error) error,
) error {
	entries, err := files.ReadDir(genDir(dir, gen))
	if err != nil && !isNotExist(err) {
		return err
	}
	var names []string
	for _, e := range entries {
		if IsSaved(e.Name()) {
			names = append(names, e.Name())
		}
	}
	if len(names) == 0 {
		return nil
	}
	return setAside(func(aside string) error {
		if err := linkAll(files, genDir(dir, gen), genDir(aside, gen), names); err != nil {
			return errors.Join(err, files.RemoveAll(aside))
		}
		return nil
	})
}

func linkAll(files fsys.FS, from, to string, names []string) error {
	if err := fsys.MkdirAllSync(files, to, dirPerm); err != nil {
		return err
	}
	for _, name := range names {
		if err := files.Link(path.Join(from, name), path.Join(to, name)); err != nil {
			return err
		}
	}
	return files.SyncDir(to)
}
