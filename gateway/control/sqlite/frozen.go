package sqlite

import (
	"errors"
	"io"

	"github.com/ncruces/go-sqlite3"
)

// frozen is a read-only image of the database file as of one moment, made without copying it.
//
// After a complete checkpoint, the file alone holds the database, and only later checkpoints write
// to it. Each such write first saves the pages that it replaces. A page of the image is therefore
// either saved or still unchanged in the file, and the image needs memory only for the pages that
// change while it is read. disk.mu makes a read atomic with respect to saving.
type frozen struct {
	image // supplies the methods that do nothing
	main  *file
	size  int64

	// Guarded by disk.mu.
	saved map[int64][]byte // by offset
	err   error            // a page could not be saved, so the image is unusable
}

// freeze creates a frozen image. It must directly follow a complete checkpoint.
func (d *disk) freeze(name string) error {
	first := make([]byte, pageSize)
	_, err := d.main.ReadAt(first, 0)
	size, sizeErr := d.main.Size()
	if err := errors.Join(err, sizeErr); err != nil {
		return err
	}
	leaveWAL(first)
	d.setImage(name, &frozen{main: d.main, size: size, saved: map[int64][]byte{0: first}})
	return nil
}

// preserve saves the bytes [from, end) of the database for every frozen image, before they change.
// A failure invalidates the image, not the write.
func (d *disk) preserve(from, end int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, i := range d.images {
		f, ok := i.(*frozen)
		if !ok {
			continue
		}
		for at := from - from%pageSize; at < min(end, f.size) && f.err == nil; at += pageSize {
			if f.saved[at] == nil {
				f.saved[at] = make([]byte, min(pageSize, f.size-at))
				_, f.err = f.main.f.ReadAt(f.saved[at], at)
			}
		}
	}
}

// ReadAt reads from the saved pages and otherwise from the file.
func (f *frozen) ReadAt(p []byte, off int64) (n int, err error) {
	f.main.disk.mu.Lock()
	defer f.main.disk.mu.Unlock()
	if f.err != nil {
		return 0, f.err
	}
	for n < len(p) {
		at := off + int64(n)
		if at >= f.size {
			return n, io.EOF
		}
		within := at % pageSize
		piece := p[n:][:min(int64(len(p)-n), pageSize-within, f.size-at)]
		if page := f.saved[at-within]; page != nil {
			copy(piece, page[within:])
		} else if read, err := f.main.f.ReadAt(piece, at); err != nil {
			return n + read, err
		}
		n += len(piece)
	}
	return n, nil
}

func (*frozen) WriteAt([]byte, int64) (int, error) { return 0, sqlite3.READONLY }
func (f *frozen) Size() (int64, error)             { return f.size, nil }
