package sqlite

import (
	"context"
	"errors"
	"strconv"

	"github.com/ncruces/go-sqlite3"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/internal/sqlstore"
	"github.com/strandline-io/strandline/tiers"
)

// Dump returns the whole state. The writer goroutine only copies the pages, which takes about a
// tenth of the time needed to read the rows. The rows are read from the copy, so a snapshot neither
// delays commits nor pins the write-ahead log.
func (s *Store) Dump(ctx context.Context) (st control.State, err error) {
	const op = "dump control plane"
	name := imageName + strconv.FormatInt(s.images.Add(1), 10)
	s.disk.mu.Lock()
	s.disk.images[name] = &image{}
	s.disk.mu.Unlock()
	defer func() {
		s.disk.mu.Lock()
		defer s.disk.mu.Unlock()
		delete(s.disk.images, name)
	}()
	err = s.do(ctx, op, false, func(d *db) (err error) {
		return d.conn.Backup("main", "file:"+name+"?vfs="+s.vfs)
	})
	if err != nil {
		return st, err
	}
	st, err = s.readImage(ctx, name)
	return st, s.explain(op, err)
}

// readImage reads a copy of the database.
func (s *Store) readImage(ctx context.Context, name string) (st control.State, err error) {
	s.disk.mu.Lock()
	leaveWAL(s.disk.images[name].SliceFile)
	s.disk.mu.Unlock()
	d, err := openDB("file:"+name+"?immutable=1&vfs="+s.vfs, sqlite3.OPEN_READONLY)
	if err != nil {
		return st, err
	}
	defer func() { err = errors.Join(err, d.close()) }()
	old := d.conn.SetInterrupt(ctx)
	defer d.conn.SetInterrupt(old)
	if st, err = sqlstore.ReadState(tx{d}); errors.Is(err, sqlite3.INTERRUPT) {
		return control.State{}, tiers.E(tiers.TimedOut, "dump control plane", "", "%w", context.Cause(ctx))
	}
	return st, err
}

// leaveWAL marks an image as having no write-ahead log, in bytes 18 and 19 of the SQLite header.
func leaveWAL(b []byte) {
	if len(b) > 19 {
		b[18], b[19] = 1, 1
	}
}
