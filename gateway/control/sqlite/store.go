package sqlite

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ncruces/go-sqlite3"
	"github.com/ncruces/go-sqlite3/vfs"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/internal/sqlstore"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// Options configure a Store. The zero value is valid.
type Options struct {
	Now  func() time.Time // nil: time.Now
	Rand io.Reader        // source of ids; nil uses crypto/rand
	// QuickCheck has SQLite check the file's structure at Open: about 0.8 s per
	// million rows.
	QuickCheck bool
	// ForDeletion runs a write that deletions depend on. On syscall.ENOSPC it frees space and
	// retries. If nil, the write runs once.
	ForDeletion func(write func() error) error
	// AcceptLoss allows opening a database that has lost transactions.
	AcceptLoss bool

	walPages  int64 // WAL pages between checkpoints; 0 selects 1000 (4 MB)
	copyPages int64 // size up to which Dump copies the database; 0 selects defaultCopyPages
}

// operations lets Store embed sqlstore.Store without exporting a field.
type operations = sqlstore.Store

// Store is a [control.Store] in one file. That interface documents its operations.
type Store struct {
	operations

	o      Options
	disk   *disk
	vfs    string // name under which disk is registered
	lock   io.Closer
	queue  chan *request
	quit   chan struct{} // closed by Close
	dead   chan struct{} // closed when the loop has ended
	broken atomic.Bool   // the file's state is unknown; all calls fail
	images atomic.Int64  // counter for the names of in-memory images

	end   sync.Once
	ended error
	db    *db // owned by the loop, and by Close after the loop has ended
}

var _ control.Store = (*Store)(nil)

// Open opens the control database in the file at path, or creates an empty one. The directory must
// exist and be durable.
//
// Error kinds: Conflict if another process has the file open, UnsupportedVersion if its format is
// newer than this binary, InvalidConfig if it is not a control database, and otherwise StorageFailed.
func Open(fs fsys.FS, path string, o Options) (*Store, error) {
	const op = "open control database"
	if o.Now == nil {
		o.Now = time.Now
	}
	o.copyPages = cmp.Or(o.copyPages, defaultCopyPages)
	if o.ForDeletion == nil {
		o.ForDeletion = func(write func() error) error { return write() }
	}
	lock, err := fs.Lock(path + ".lock")
	if errors.Is(err, fsys.ErrLocked) {
		return nil, tiers.E(tiers.Conflict, op, path, "another process is using the database: stop that process or choose another data directory: %w", err)
	}
	if err != nil {
		return nil, tiers.E(tiers.StorageFailed, op, path, "%w", err)
	}
	id, err := control.RandomID(nil)
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	s := &Store{
		o: o, lock: lock, vfs: "strandline-" + hex.EncodeToString(id[:]),
		disk:  &disk{fs: fs, path: path, images: map[string]vfs.File{}},
		queue: make(chan *request, batchLimit), quit: make(chan struct{}), dead: make(chan struct{}),
	}
	s.operations = sqlstore.New(engine{s}, sqlstore.Options{Now: o.Now, Rand: o.Rand, Place: path, Levels: levelMigrations()})
	vfs.Register(s.vfs, s.disk)
	if err := s.open(); err != nil {
		return nil, errors.Join(s.explain(op, err), s.leave(), s.release())
	}
	go s.loop(s.db)
	return s, nil
}

// open opens the connection and brings the file up to date.
func (s *Store) open() (err error) {
	if err = s.checkWAL(); err != nil {
		return err
	}
	if err = s.disk.own(); err != nil {
		return err
	}
	if s.db, err = openDB("file:"+mainName+"?vfs="+s.vfs, sqlite3.OPEN_READWRITE|sqlite3.OPEN_CREATE); err != nil {
		return err
	}
	if err := configure(s.db, s.o.walPages); err != nil {
		return err
	}
	if s.o.AcceptLoss {
		if err := repair(s.db); err != nil {
			return err
		}
	}
	if err := migrate(s.db, migrations(), s.o); err != nil {
		return err
	}
	if err := s.db.readCount(); err != nil {
		return err
	}
	if s.o.AcceptLoss {
		if err := sqlstore.AdvanceAfterLoss(tx{s.db}); err != nil {
			return err
		}
	}
	if s.o.QuickCheck {
		if err := check(s.db, "quick_check"); err != nil {
			return err
		}
	}
	return s.usable()
}

// leave keeps SQLite from checkpointing a rejected database. Repair needs both files intact, and
// a newer binary may treat them differently.
func (s *Store) leave() error {
	if s.db == nil {
		return nil
	}
	_, err := s.db.conn.Config(sqlite3.DBCONFIG_NO_CKPT_ON_CLOSE, true)
	return err
}

// release frees the resources that Open acquired.
func (s *Store) release() error {
	var err error
	if s.db != nil {
		err = s.db.close()
	}
	vfs.Unregister(s.vfs)
	return errors.Join(err, s.lock.Close())
}

// RepeatPurge is Purge for a history that a local log has already begun, and whose epochs edit therefore sets. It does
// nothing unless edit raises Partition.Gen.
func (s *Store) RepeatPurge(
	ctx context.Context, ses control.Session, id tiers.PartitionID, edit func(control.Partition) control.Partition,
) error {
	return sqlstore.RepeatPurge(ctx, &s.operations, ses, id, edit)
}

// Close rejects new work, waits for the current transaction and closes the file. It is
// idempotent.
func (s *Store) Close() error {
	s.end.Do(func() {
		close(s.quit)
		<-s.dead
		if err := s.release(); err != nil {
			s.ended = s.explain("close control database", err)
		}
	})
	return s.ended
}
