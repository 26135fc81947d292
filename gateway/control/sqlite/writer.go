package sqlite

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"syscall"

	"github.com/ncruces/go-sqlite3"

	"github.com/strandline-io/strandline/gateway/control/internal/sqlstore"
	"github.com/strandline-io/strandline/gateway/internal/advice"
	"github.com/strandline-io/strandline/tiers"
)

// batchLimit is the maximum number of mutations in one transaction.
const batchLimit = 256

// request is an operation that is queued for the goroutine that owns the connection.
type request struct {
	ctx     context.Context
	op      string
	write   bool
	run     func(d *db) error
	claimed atomic.Bool // by the loop, which then responds, or by a caller that gave up
	done    chan error  // buffered for the result
	err     error       // result of run; owned by the loop
}

func (r *request) claim() bool { return r.claimed.CompareAndSwap(false, true) }

// do runs f on the loop and returns its result. If ctx ends before f starts, do returns TimedOut
// and f never runs. Once f has started, do waits for its result.
func (s *Store) do(ctx context.Context, op string, write bool, f func(d *db) error) error {
	if err := ctx.Err(); err != nil {
		return tiers.E(tiers.TimedOut, op, "", "the request ended before the operation could start, so nothing was changed: %w", err)
	}
	r := &request{ctx: ctx, op: op, write: write, run: f, done: make(chan error, 1)}
	select {
	case s.queue <- r:
	case <-s.quit:
		return errClosed(op)
	case <-ctx.Done():
		return tiers.E(tiers.TimedOut, op, "", "the request ended before the operation could start, so nothing was changed: %w", ctx.Err())
	}
	select {
	case err := <-r.done:
		return err
	case <-ctx.Done():
		if r.claim() {
			return tiers.E(tiers.TimedOut, op, "", "the request ended before the operation could start, so nothing was changed: %w", ctx.Err())
		}
	case <-s.dead:
		if r.claim() {
			return errClosed(op)
		}
	}
	return <-r.done
}

func errClosed(op string) error {
	return tiers.E(tiers.Closed, op, "", "the control database is closed")
}

// loop owns the connection until Close.
func (s *Store) loop(d *db) {
	defer close(s.dead)
	for {
		select {
		case <-s.quit:
			return
		case r := <-s.queue:
			s.runBatch(d, s.drain(r))
		}
	}
}

// drain collects the queued requests, up to the limit.
func (s *Store) drain(first *request) []*request {
	batch := make([]*request, 0, 16)
	for r := first; ; {
		if r.claim() {
			batch = append(batch, r)
		}
		if len(batch) == batchLimit {
			return batch
		}
		select {
		case r = <-s.queue:
		default:
			return batch
		}
	}
}

// runBatch runs the mutations in one transaction and responds to them. It then runs the reads, which
// therefore see only durable data.
func (s *Store) runBatch(d *db, batch []*request) {
	var writes, reads []*request
	for _, r := range batch {
		if r.write {
			writes = append(writes, r)
		} else {
			reads = append(reads, r)
		}
	}
	if len(writes) > 0 {
		s.commit(d, writes)
	}
	for _, r := range reads {
		err := s.usable()
		if err == nil {
			err = r.run(d)
		}
		r.done <- s.explain(r.op, err)
	}
}

// commit runs writes in one transaction and responds. If the disk is full, writes that free space
// are retried on their own.
func (s *Store) commit(d *db, writes []*request) {
	err := s.usable()
	if err == nil {
		err = s.transact(d, writes)
		s.failIfUnsafe(err)
	}
	if errors.Is(err, sqlite3.FULL) {
		full := err
		writes = slices.DeleteFunc(writes, func(r *request) bool {
			if sqlstore.FreesSpace(r.op) {
				return false
			}
			r.done <- s.explain(r.op, full)
			return true
		})
		if len(writes) > 0 {
			err = s.o.ForDeletion(func() error { return withENOSPC(s.transact(d, writes)) })
			s.failIfUnsafe(err)
		}
	}
	for _, r := range writes {
		if err != nil {
			r.err = err
		}
		r.done <- s.explain(r.op, r.err)
	}
}

// withENOSPC converts SQLite's disk-full error to syscall.ENOSPC.
func withENOSPC(err error) error {
	if errors.Is(err, sqlite3.FULL) {
		return errors.Join(err, syscall.ENOSPC)
	}
	return err
}

// transact returns nil once every successful write is durable. After an error, none is or the
// outcome is unknown.
func (s *Store) transact(d *db, writes []*request) error {
	if err := d.exec("BEGIN IMMEDIATE"); err != nil {
		return err
	}
	for _, r := range writes {
		if err := mutate(d, r); err != nil {
			return errors.Join(err, rollback(d))
		}
	}
	if err := d.count(); err != nil {
		return errors.Join(err, rollback(d))
	}
	if err := d.exec("COMMIT"); err != nil {
		return errors.Join(err, rollback(d))
	}
	d.commits++
	if s.disk.failed.Load() {
		return errors.New("an fsync failed, so the on-disk state is unknown")
	}
	return nil
}

// mutate runs one write in a savepoint. A rejected write is reported in r.err. A returned error
// means that the whole transaction failed.
func mutate(d *db, r *request) error {
	if err := d.exec("SAVEPOINT one"); err != nil {
		return err
	}
	r.err = r.run(d)
	if r.err == nil {
		return d.exec("RELEASE one")
	}
	if rejected := (*tiers.Error)(nil); !errors.As(r.err, &rejected) {
		return r.err // SQLite failed.
	}
	if err := d.exec("ROLLBACK TO one"); err != nil {
		return err
	}
	return d.exec("RELEASE one")
}

// rollback ends the transaction, if SQLite has not done so by itself.
func rollback(d *db) error {
	if d.conn.GetAutocommit() {
		return nil
	}
	return d.conn.Exec("ROLLBACK")
}

// failIfUnsafe takes the store offline after an error that leaves the file's state unknown. A full disk
// is exempt: the commit record was not written.
func (s *Store) failIfUnsafe(err error) {
	if rejection := (*tiers.Error)(nil); err == nil || errors.As(err, &rejection) || errors.Is(err, sqlite3.FULL) {
		return
	}
	s.broken.Store(true)
}

// Err implements control.Store.
func (s *Store) Err() error { return s.explain("use control database", s.usable()) }

// usable returns an error if the store is offline. After a failed commit, reads fail too.
func (s *Store) usable() error {
	if s.broken.Load() || s.disk.failed.Load() {
		return tiers.E(tiers.StorageFailed, "", s.disk.path, "the control database is offline after a disk failure: repair the disk and restart the node")
	}
	return nil
}

const rebuildAdvice = sqlstore.RebuildAdvice

// restoreAdvice is the remedy for an unreadable file. Without a bucket, only a backup helps.
const restoreAdvice = "restore the latest backup; or " + rebuildAdvice

// explain converts a SQLite error to a *tiers.Error.
func (s *Store) explain(op string, err error) error {
	if err == nil {
		return nil
	}
	if e := (*tiers.Error)(nil); errors.As(err, &e) {
		if e.Op == "" {
			return &tiers.Error{Op: op, Place: e.Place, Kind: e.Kind, Err: e.Err}
		}
		return err
	}
	switch {
	case errors.Is(err, sqlite3.FULL):
		return tiers.E(tiers.StorageFailed, op, s.disk.path, "the disk is full and nothing was changed; free some disk space: %w", err)
	case errors.Is(err, sqlite3.BUSY):
		return tiers.E(tiers.Conflict, op, s.disk.path, "another program, such as sqlite3, has the file open: close it and restart: %w", err)
	case IsCorrupt(err):
		corrupt := tiers.E(tiers.StorageFailed, op, s.disk.path, "the database file is corrupt: %w", err)
		return advice.RecoverBy(corrupt, restoreAdvice)
	}
	return tiers.E(tiers.StorageFailed, op, s.disk.path, "%w", err)
}
