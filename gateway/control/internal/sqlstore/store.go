package sqlstore

import (
	"context"
	"io"
	"slices"
	"time"
)

// Options configures a Store.
type Options struct {
	Now   func() time.Time // required
	Rand  io.Reader        // source of topic IDs; nil selects the operating system's
	Place string           // identifies the database in errors

	Levels LevelMigrations
}

// Store implements all of control.Store except Dump, Err and Close.
type Store struct {
	engine Engine
	o      Options
}

// New returns a Store that runs its operations on e.
func New(e Engine, o Options) Store { return Store{engine: e, o: o} }

// read runs f in a read transaction.
func (s *Store) read(ctx context.Context, op string, f func(tx txn) error) error {
	return s.engine.Read(ctx, op, func(tx Tx) error { return f(txn{tx}) })
}

// write runs f in a transaction that excludes all other writes.
func (s *Store) write(ctx context.Context, op string, f func(tx txn) error) error {
	return s.engine.Write(ctx, op, func(tx Tx) error {
		if err := tx.Lock(Exclusive, "meta", keyRev); err != nil {
			return err
		}
		return f(txn{tx})
	})
}

// writeRows runs f with the given rows of table locked, concurrently with writes to other rows.
// f may read metadata but must not change it. writeRows reorders keys.
func (s *Store) writeRows(ctx context.Context, op, table string, keys []string, f func(tx txn) error) error {
	slices.Sort(keys)
	keys = slices.Compact(keys)
	return s.engine.Write(ctx, op, func(tx Tx) error {
		if err := tx.Lock(Shared, "meta", keyRev); err != nil {
			return err
		}
		for _, key := range keys {
			if err := tx.Lock(Exclusive, table, key); err != nil {
				return err
			}
		}
		return f(txn{tx})
	})
}
