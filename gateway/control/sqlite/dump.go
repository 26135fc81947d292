package sqlite

import (
	"cmp"
	"context"
	"errors"
	"strconv"

	"github.com/ncruces/go-sqlite3"
	"github.com/ncruces/go-sqlite3/vfs"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/internal/sqlstore"
	"github.com/strandline-io/strandline/tiers"
)

// defaultCopyPages is the size (16 MB) up to which copying the database is cheaper than the fsync
// calls of a checkpoint.
const defaultCopyPages = 4000

// The sizes of the page cache in KiB. The larger one holds the rows of a sqlstore.LoadRun.
const (
	cacheKiB     = 16 << 10
	loadCacheKiB = 128 << 10
)

// Load fills an empty database with a state.
func (s *Store) Load(ctx context.Context, st control.State) error {
	if len(st.Segments) <= sqlstore.LoadRun || strconv.IntSize < 64 { // SQLite has only 32 MiB on 32-bit systems
		return s.operations.Load(ctx, st)
	}
	resize := func(ctx context.Context, kib int) error {
		return s.do(ctx, "resize the cache of the control database", false, func(d *db) error {
			return d.conn.Exec("PRAGMA cache_size = -" + strconv.Itoa(kib))
		})
	}
	if err := resize(ctx, loadCacheKiB); err != nil {
		return err
	}
	err := s.operations.Load(ctx, st)
	return cmp.Or(err, resize(context.WithoutCancel(ctx), cacheKiB))
}

// Dump returns the whole state.
func (s *Store) Dump(ctx context.Context) (st control.State, err error) {
	err = s.readImage(ctx, func(tx sqlstore.Tx) (err error) {
		st, err = sqlstore.ReadState(tx)
		return err
	})
	return st, err
}

// ScanState implements [control.ScanState].
func (s *Store) ScanState(ctx context.Context, visit sqlstore.Visitor) error {
	return s.readImage(ctx, func(tx sqlstore.Tx) error { return sqlstore.ScanState(tx, visit) })
}

// AllSegmentsVersion implements [control.AllSegmentsVersion]. No other process can write the file while it is
// open, and the name of the VFS is unique to this Store.
func (s *Store) AllSegmentsVersion(ctx context.Context) (version string, err error) {
	err = s.do(ctx, "read the version of the segments", false, func(d *db) error {
		version = s.vfs + "/" + strconv.FormatInt(d.segmentWrites, 10)
		return nil
	})
	return version, err
}

// readImage runs f on an image of the database. The writer goroutine only creates the image, and f
// runs on the caller's, so it neither delays commits nor pins the write-ahead log.
func (s *Store) readImage(ctx context.Context, f func(sqlstore.Tx) error) (err error) {
	const op = "dump control database"
	name := imageName + strconv.FormatInt(s.images.Add(1), 10)
	defer s.disk.setImage(name, nil)
	if err := s.do(ctx, op, false, func(d *db) error { return s.createImage(d, name) }); err != nil {
		return err
	}
	d, err := openDB("file:"+name+"?immutable=1&vfs="+s.vfs, sqlite3.OPEN_READONLY)
	if err == nil {
		old := d.conn.SetInterrupt(ctx)
		err = f(tx{d})
		d.conn.SetInterrupt(old)
		err = errors.Join(err, d.close())
	}
	if errors.Is(err, sqlite3.INTERRUPT) {
		return tiers.E(tiers.TimedOut, op, "", "%w", context.Cause(ctx))
	}
	return s.explain(op, err)
}

// createImage freezes a large database. It copies a small one to memory, and also one that cannot
// be checkpointed because the disk is full.
func (s *Store) createImage(d *db, name string) error {
	pages, err := d.number("PRAGMA page_count")
	if err != nil {
		return err
	}
	if pages > s.o.copyPages {
		logged, moved, err := d.conn.WALCheckpoint("main", sqlite3.CHECKPOINT_PASSIVE)
		if err := s.usable(); err != nil {
			return err
		}
		if err == nil && moved == logged {
			return s.disk.freeze(name)
		}
	}
	copied := &image{}
	s.disk.setImage(name, copied)
	err = d.conn.Backup("main", "file:"+name+"?vfs="+s.vfs)
	leaveWAL(copied.SliceFile)
	return err
}

// setImage makes an image available to SQLite under name, or removes it if f is nil.
func (d *disk) setImage(name string, f vfs.File) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.images[name] = f; f == nil {
		delete(d.images, name)
	}
}

// leaveWAL marks an image as having no write-ahead log, in bytes 18 and 19 of the SQLite header.
func leaveWAL(b []byte) {
	if len(b) > 19 {
		b[18], b[19] = 1, 1
	}
}
