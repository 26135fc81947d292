package recovery

import (
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// SetDatabaseAside renames a single node's control database, if it has one, so that a rebuild can create another. The
// caller has locked the data directory.
func SetDatabaseAside(files fsys.FS, dir string, now time.Time) error {
	path, suffix := dir+"/"+ControlFile, ReplacedSuffix+now.UTC().Format("20060102T150405.000")
	for _, step := range []func() error{
		func() error { return removeFile(files, dir+"/"+RowsSinceFile) },
		func() error { return renameFile(files, path, path+suffix) },
		func() error { return files.SyncDir(dir) },
		func() error { return renameFile(files, path+"-wal", path+suffix+"-wal") },
		func() error { return removeFile(files, path+"-logged") },
		func() error { return files.SyncDir(dir) },
	} {
		if err := step(); err != nil {
			return tiers.E(tiers.StorageFailed, "rename", path, "%w", err)
		}
	}
	return nil
}
