package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/strandline-io/strandline/gateway/control/internal/sqlstore"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
)

// patience is how long an operation is retried. A write whose commit has an unknown outcome is
// retried until its context ends.
const patience = 30 * time.Second

// engine implements sqlstore.Engine.
type engine struct{ *Store }

// writer numbers a sequence of writes. Each write stores its number in the writers table.
type writer struct {
	id           string
	seq          int64        // of the write in progress; owned by the holder of the writer
	acknowledged atomic.Int64 // the last write that is known to be committed
	unsettled    atomic.Int64 // a write that has returned but may still commit, or 0
}

func (e engine) Read(ctx context.Context, op string, f func(sqlstore.Tx) error) error {
	called, began := false, time.Now()
	return e.explain(op, e.retry(ctx, func() bool { return !called && time.Since(began) < patience }, func(t *tx) error {
		t.add("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY")
		if _, err := t.admit(""); err != nil {
			return err
		}
		called = true
		return f(t)
	}))
}

func (e engine) Write(ctx context.Context, op string, f func(sqlstore.Tx) error) error {
	if rows, ok := sqlstore.Yields(ctx); ok {
		shares := int64(min(1+rows/rowsPerShare, maxYielding-1)) // one share remains for small writes
		if err := e.yielding.Acquire(ctx, shares); err != nil {
			return e.explain(op, err)
		}
		defer e.yielding.Release(shares)
	}
	var w *writer
	idle := e.idle
	if ctx.Value(inspectKey{}) != nil {
		idle = e.inspector
	}
	select {
	case w = <-idle:
		defer func() { idle <- w }()
	case <-ctx.Done():
		return e.explain(op, ctx.Err())
	}
	if err := e.settle(ctx); err != nil {
		return e.explain(op, err)
	}
	w.seq++
	unknown, began := false, time.Now()
	err := e.retry(ctx, func() bool { return unknown || time.Since(began) < patience }, func(t *tx) error {
		t.add("BEGIN")
		_ = t.Lock(sqlstore.Exclusive, "writers", w.id) // only queues; waits for an earlier attempt to end
		stored, err := t.admit(w.id)
		if err != nil {
			return err
		}
		if stored < w.acknowledged.Load() {
			return errLostWrites()
		}
		if unknown = stored == w.seq; !unknown {
			if err := f(t); err != nil {
				return err
			}
		}
		// A repeated commit writes again, so that it waits for synchronous standbys.
		t.add("INSERT INTO writers (id, seq) VALUES ($1, $2) ON CONFLICT (id) DO UPDATE SET seq = excluded.seq", w.id, w.seq)
		err = t.commit()
		unknown = unknown || t.conn.IsClosed()
		return err
	})
	switch {
	case err == nil:
		w.acknowledged.Store(w.seq)
	case unknown:
		w.unsettled.Store(w.seq)
		return tiers.E(tiers.RemoteUnavailable, op, e.place, "%w",
			tiers.Unlabeled(tiers.RemoteUnavailable, fmt.Errorf("the control database did not confirm the commit, which may have succeeded: %w", err)))
	}
	return e.explain(op, err)
}

// settle precedes each write. A commit is never cancelled, so it can outlast a caller that gives up. That caller then
// releases whatever kept other writes back, such as a group's next generation, and those must not overtake it. The
// commit's session holds its writer's lock until the outcome is visible.
func (s *Store) settle(ctx context.Context) error {
	for i := range s.writers {
		w := &s.writers[i]
		seq := w.unsettled.Load()
		if seq == 0 {
			continue
		}
		began := time.Now()
		// It has its own transaction, because two writes that waited for each other's writer would deadlock.
		err := s.retry(ctx, func() bool { return time.Since(began) < patience }, func(t *tx) error {
			t.add("BEGIN")
			_ = t.Lock(sqlstore.Shared, "writers", w.id) // only queues
			t.add("ROLLBACK")
			return t.flush()
		})
		if err != nil {
			return err
		}
		w.unsettled.CompareAndSwap(seq, 0)
	}
	return nil
}

// retry runs attempt until it succeeds, fails permanently, or again returns false.
func (s *Store) retry(ctx context.Context, again func() bool, attempt func(*tx) error) error {
	for retry := pause.Doubling(5*time.Millisecond, 250*time.Millisecond); ; {
		if err := cmp.Or(s.life.Err(), ctx.Err()); err != nil {
			return err
		}
		bounded, cancel := context.WithCancel(ctx)
		release := context.AfterFunc(s.trusted.Load().life, cancel)
		err := s.transact(bounded, attempt)
		release()
		cancel()
		if !transient(err) || !again() || !retry.Wait(ctx) {
			return err
		}
	}
}

// SQLSTATE codes.
const (
	codeLockTimeout   = "55P03"
	codeDeadlock      = "40P01"
	codeSerialization = "40001"
	codeCanceled      = "57014"
	codeNoDatabase    = "3D000"
	codeNoPrivilege   = "42501"
	codeReadOnly      = "25006" // the server has become a standby
	codeProtocol      = "08P01"
	classNoLogin      = "28"
	classResources    = "53"
)

func code(err error) string {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return e.Code
	}
	return ""
}

// transient reports whether another attempt can succeed.
func transient(err error) bool {
	_, disconnected := errors.AsType[connectionError](err)
	return disconnected || errors.Is(err, errUntrusted) || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) ||
		slices.Contains([]string{codeLockTimeout, codeDeadlock, codeSerialization, codeCanceled}, code(err))
}

// explain turns err into a *tiers.Error.
func (s *Store) explain(op string, err error) error {
	switch e, known := errors.AsType[*tiers.Error](err); {
	case err == nil:
		return nil
	case known:
		e.Op = cmp.Or(e.Op, op)
		return err
	case s.life.Err() != nil:
		return tiers.E(tiers.Closed, op, s.place, "the control database is closed")
	case s.rejection(err) != nil:
		return tiers.E(tiers.TimedOut, op, s.place, "the control database is unavailable: %w", s.rejection(err))
	case transient(err):
		return tiers.E(tiers.TimedOut, op, s.place, "the control database is unavailable: %w", err)
	}
	return tiers.E(tiers.StorageFailed, op, s.place, "the control database request failed: %w", err)
}

// explainOpen is explain for Open, where a rejection means that the configuration is wrong.
func (s *Store) explainOpen(op string, err error) error {
	if rejected := s.rejection(err); rejected != nil {
		return tiers.E(tiers.InvalidConfig, op, s.place, "%w", rejected)
	}
	if cause, _ := errors.AsType[*pgconn.PgError](err); code(err) == codeNoPrivilege {
		return tiers.E(tiers.InvalidConfig, op, s.place, "%s; %s", cause.Message, s.ownershipAdvice())
	}
	return s.explain(op, err)
}
