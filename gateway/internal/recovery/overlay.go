package recovery

import (
	"errors"
	"io"
	"io/fs"
	"sync"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/sqlite"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// overlayPath is where an overlay has the database.
const overlayPath = "/" + ControlFile

// openUnchanged opens a SQLite database of any size without changing its files. SQLite writes to a database that it
// recovers or migrates, so those pages and the write-ahead log are kept in memory. The rest is read in place.
func openUnchanged(files fsys.FS, path string) (control.Store, error) {
	memory := mem.New()
	for _, suffix := range []string{"-wal", "-logged"} {
		content, err := fsys.ReadFile(files, path+suffix)
		if err == nil {
			err = fsys.WriteFileAtomic(memory, overlayPath+suffix, content, 0o600)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	if err := fsys.WriteFileAtomic(memory, overlayPath, nil, 0o600); err != nil { // for Stat
		return nil, err
	}
	f, err := files.OpenFile(path, fsys.ReadOnly, 0)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err == nil && info.Size() == 0 { // SQLite would create a database in it
		err = errors.New("the file is empty")
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	main := &overlayFile{File: f, size: info.Size(), inPlace: info.Size(), pages: map[int64][]byte{}}
	store, err := sqlite.Open(overlay{memory, main}, overlayPath, sqlite.Options{})
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return overlayStore{store, f}, nil
}

// overlayStore is a database together with the file that it is read from.
type overlayStore struct {
	*sqlite.Store
	original io.Closer
}

func (s overlayStore) Close() error { return errors.Join(s.Store.Close(), s.original.Close()) }

// overlay is a file system in memory, except for the unchanged pages of the database.
type overlay struct {
	fsys.FS
	main *overlayFile
}

func (o overlay) OpenFile(name string, flag int, perm fs.FileMode) (fsys.File, error) {
	if name == overlayPath {
		return o.main, nil
	}
	return o.FS.OpenFile(name, flag, perm)
}

const overlayPage = 4096

// overlayFile is a copy-on-write view of a file that is open only for reading.
type overlayFile struct {
	fsys.File

	mu      sync.Mutex
	size    int64
	inPlace int64            // the bytes of the original that no truncation has removed
	pages   map[int64][]byte // those that were written, by offset
}

// page returns the page that begins at an offset. Its bytes beyond the end of the file are zero.
func (f *overlayFile) page(at int64) ([]byte, error) {
	if page := f.pages[at]; page != nil {
		return page, nil
	}
	page := make([]byte, overlayPage)
	if n := min(overlayPage, f.inPlace-at); n > 0 {
		if read, err := f.File.ReadAt(page[:n], at); int64(read) < n {
			return nil, err
		}
	}
	return page, nil
}

func (f *overlayFile) ReadAt(p []byte, off int64) (n int, _ error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for n < len(p) {
		at := off + int64(n)
		if at >= f.size {
			return n, io.EOF
		}
		start := at - at%overlayPage
		page, err := f.page(start)
		if err != nil {
			return n, err
		}
		n += copy(p[n:], page[at-start:min(overlayPage, f.size-start)])
	}
	return n, nil
}

func (f *overlayFile) WriteAt(p []byte, off int64) (n int, _ error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for n < len(p) {
		at := off + int64(n)
		start := at - at%overlayPage
		page, err := f.page(start)
		if err != nil {
			return n, err
		}
		n += copy(page[at-start:], p[n:])
		f.pages[start], f.size = page, max(f.size, off+int64(n))
	}
	return n, nil
}

func (f *overlayFile) Truncate(size int64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.size, f.inPlace = size, min(f.inPlace, size)
	for start, page := range f.pages {
		clear(page[min(max(size-start, 0), overlayPage):])
	}
	return nil
}

func (f *overlayFile) Stat() (fs.FileInfo, error) {
	info, err := f.File.Stat()
	f.mu.Lock()
	defer f.mu.Unlock()
	return resized{info, f.size}, err
}

func (*overlayFile) Sync() error                  { return nil }
func (*overlayFile) SyncData() error              { return nil }
func (*overlayFile) LockRange(int64, int64) error { return nil }

// Close does nothing, because every opening shares the file.
func (*overlayFile) Close() error { return nil }

type resized struct {
	fs.FileInfo
	size int64
}

func (r resized) Size() int64 { return r.size }
