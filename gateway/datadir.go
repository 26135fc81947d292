package gateway

import (
	"io/fs"
	"path"
	"strings"

	"github.com/strandline-io/strandline/tiers/fsys"
)

// lockedDirFS never creates the locked data directory again. A cache or a new partition would
// otherwise put an empty one in its place, and the operator could not move the real one back.
type lockedDirFS struct {
	fsys.FS
	dir string
}

func (f lockedDirFS) MkdirAll(name string, perm fs.FileMode) error {
	if strings.HasPrefix(path.Clean(name)+"/", path.Clean(f.dir)+"/") {
		if _, err := f.Stat(f.dir); err != nil {
			return err
		}
	}
	return f.FS.MkdirAll(name, perm)
}
