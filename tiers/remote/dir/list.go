package dir

import (
	"context"
	"errors"
	"io/fs"
	"iter"
	"slices"
	"strings"
	"sync"

	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/internal/contract"
)

// List yields the objects that o selects, opening each for its size and ETag. An object with a
// corrupt trailer is yielded without an ETag, so that it does not hide the others.
func (b *Bucket) List(ctx context.Context, o remote.ListOptions) iter.Seq2[remote.Object, error] {
	return func(yield func(remote.Object, error) bool) {
		if err := contract.CheckList(o); err != nil {
			yield(remote.Object{}, err)
			return
		}
		l := &listing{b: b, ctx: ctx, o: o, yield: yield}
		dir := o.Prefix[:strings.LastIndexByte(o.Prefix, '/')+1] // the directory that contains all matching keys
		if dir != "" && remote.CheckKey(strings.TrimSuffix(dir, "/")) != nil {
			return // no valid key has this prefix
		}
		if err := l.walk(dir); err != nil && !errors.Is(err, errStop) {
			yield(remote.Object{}, remote.Fail("list", o.Prefix, err))
		}
	}
}

// errStop ends a walk after the caller has stopped iterating.
var errStop = errors.New("stop")

type listing struct {
	b     *Bucket
	ctx   context.Context
	o     remote.ListOptions
	yield func(remote.Object, error) bool
}

// walk visits dir, which is empty or ends with a slash, in key order. A subdirectory sorts by its
// name plus a slash.
func (l *listing) walk(dir string) error {
	if err := l.ctx.Err(); err != nil {
		return err
	}
	names, err := l.names(dir)
	if err != nil {
		return err
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !l.matches(dir + name) })
	for done := 0; done < len(names); {
		page := names[done:min(done+pageSize(done), len(names))]
		for _, e := range l.readPage(dir, page) {
			if err := l.visit(e); err != nil {
				return err
			}
		}
		done += len(page)
	}
	return nil
}

// listReaders is the number of trailers that a listing reads at once. Each may have to wait for the disk.
const listReaders = 16

// pageSize grows with the entries that the caller has taken, so one that stops early wastes little.
func pageSize(done int) int {
	if done < 4*listReaders {
		return 1
	}
	return min(done, 1000)
}

// listed is a subdirectory, or a file with the result of reading its trailer.
type listed struct {
	key string
	obj remote.Object
	err error
}

func (l *listing) readPage(dir string, names []string) []listed {
	page := make([]listed, len(names))
	read := func(first int) {
		for i := first; i < len(page); i += listReaders {
			e := &page[i]
			e.key, e.err = dir+names[i], l.ctx.Err()
			if e.err == nil && !strings.HasSuffix(e.key, "/") {
				e.obj, e.err = l.object(e.key)
			}
		}
	}
	var others sync.WaitGroup
	for first := 1; first < min(listReaders, len(page)); first++ {
		others.Go(func() { read(first) })
	}
	read(0)
	others.Wait()
	return page
}

func (l *listing) names(dir string) ([]string, error) {
	entries, err := l.b.fs.ReadDir(l.b.file(dir))
	if errors.Is(err, fs.ErrNotExist) || isNotDir(err) {
		if err := l.b.missing(remote.ErrNotFound); !errors.Is(err, remote.ErrNotFound) {
			return nil, err
		}
		return nil, nil
	}
	if err != nil {
		return nil, diskError(err)
	}
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
		if e.IsDir() {
			names[i] += "/"
		}
	}
	slices.Sort(names)
	return names, nil
}

// matches reports whether the options select a file, or may select one in a directory.
func (l *listing) matches(key string) bool {
	contains := func(other string) bool { return strings.HasSuffix(key, "/") && strings.HasPrefix(other, key) }
	return (strings.HasPrefix(key, l.o.Prefix) || contains(l.o.Prefix)) &&
		(key > l.o.StartAfter || contains(l.o.StartAfter))
}

func (l *listing) visit(e listed) error {
	switch prefix := strings.HasSuffix(e.key, "/"); {
	case l.o.Delimiter == "/" && prefix && strings.HasPrefix(e.key, l.o.Prefix):
		return l.common(e.key)
	case prefix:
		return l.walk(e.key)
	case errors.Is(e.err, remote.ErrNotFound):
		return nil // removed meanwhile
	case e.err != nil:
		return e.err
	}
	return l.emit(e.obj)
}

func (l *listing) emit(obj remote.Object) error {
	if err := l.ctx.Err(); err != nil {
		return err
	}
	if !l.yield(obj, nil) {
		return errStop
	}
	return nil
}

// common yields a directory as a common prefix if it sorts after StartAfter and contains a key.
func (l *listing) common(prefix string) error {
	if prefix <= l.o.StartAfter {
		return nil
	}
	found := false
	below := &listing{b: l.b, ctx: l.ctx, o: remote.ListOptions{Prefix: prefix}}
	below.yield = func(remote.Object, error) bool { found = true; return false }
	if err := below.walk(prefix); err != nil && !errors.Is(err, errStop) {
		return err
	}
	if !found {
		return nil
	}
	return l.emit(remote.Object{Key: prefix, IsPrefix: true})
}

func (l *listing) object(key string) (remote.Object, error) {
	f, err := l.b.fs.OpenFile(l.b.file(key), fsys.ReadOnly, 0)
	if err != nil {
		return remote.Object{}, diskError(err)
	}
	defer func() { _ = f.Close() }() // it was only read
	t, err := readTrailer(f)
	if err == nil {
		return t.object(key), nil
	}
	st, serr := f.Stat()
	if serr != nil || !errors.Is(err, remote.ErrChecksum) {
		return remote.Object{}, err
	}
	return remote.Object{Key: key, Size: max(0, st.Size()-trailerSize), Modified: st.ModTime().UTC()}, nil
}
