package recovery

import (
	"errors"
	"io"
	"io/fs"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// watchedFS remembers the first failure to read the logs. Their readers skip what they cannot read, and a survey would
// take that for a loss. It is not safe for concurrent use.
type watchedFS struct {
	fsys.FS
	failure error
}

func (w *watchedFS) watch(err error) error {
	if w.failure == nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, io.EOF) {
		w.failure = err
	}
	return err
}

// err returns the refusal that follows from a failure, or nil.
func (w *watchedFS) err() error {
	if w == nil || w.failure == nil {
		return nil
	}
	return tiers.E(tiers.StorageFailed, opRecover, "", "%w; a log that cannot be read is not known to be lost, so "+
		"restore the access to it, or move its directory out of the data directory", w.failure)
}

func (w *watchedFS) ReadDir(name string) ([]fs.DirEntry, error) {
	entries, err := w.FS.ReadDir(name)
	return entries, w.watch(err)
}

func (w *watchedFS) OpenFile(name string, flag int, perm fs.FileMode) (fsys.File, error) {
	f, err := w.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, w.watch(err)
	}
	return watchedFile{f, w}, nil
}

type watchedFile struct {
	fsys.File
	disk *watchedFS
}

func (f watchedFile) Read(p []byte) (int, error) {
	n, err := f.File.Read(p)
	return n, f.disk.watch(err)
}

func (f watchedFile) ReadAt(p []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(p, off)
	return n, f.disk.watch(err)
}
