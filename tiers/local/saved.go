package local

import (
	"errors"
	"path"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// SavedFiles returns the paths of the saved files of a history in dir.
func SavedFiles(files fsys.FS, dir string, gen tiers.HistoryGen) (paths []string, _ error) {
	entries, err := files.ReadDir(genDir(dir, gen))
	if err != nil && !isNotExist(err) {
		return nil, err
	}
	for _, e := range entries {
		if tiers.IsSaved(e.Name()) {
			paths = append(paths, path.Join(genDir(dir, gen), e.Name()))
		}
	}
	return paths, nil
}

// FirstBase returns the base offset of the first segment of a history in dir, or NoOffset if it has none.
func FirstBase(files fsys.FS, dir string, gen tiers.HistoryGen) (tiers.Offset, error) {
	bases, err := basesFrom(files, genDir(dir, gen), 0)
	if len(bases) == 0 {
		return tiers.NoOffset, err
	}
	return bases[0], err
}

// KeepSaved lets the saved files of a history outlast the deletion of a closed log in dir. If there are any, it calls
// setAside, which is as in Options.
func KeepSaved(
	files fsys.FS, dir string, gen tiers.HistoryGen, setAside func(create func(dir string) error) error,
) error {
	saved, err := SavedFiles(files, dir, gen)
	if len(saved) == 0 {
		return err
	}
	return setAside(func(aside string) error {
		return fillAside(files, aside, genDir(aside, gen), func(history string) error {
			for _, file := range saved {
				if err := files.Link(file, path.Join(history, path.Base(file))); err != nil {
					return err
				}
			}
			return files.SyncDir(history)
		})
	})
}

// fillAside creates the directory of a history within a new one, and removes both unless fill succeeds.
func fillAside(files fsys.FS, aside, history string, fill func(history string) error) error {
	err := fsys.MkdirAllSync(files, history, dirPerm)
	if err == nil {
		err = fill(history)
	}
	if err != nil {
		return errors.Join(err, files.RemoveAll(aside))
	}
	return nil
}
