package postgres

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/internal/sqlstore"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
)

var (
	_ control.ClusterStore = (*Store)(nil)
	_ control.EpochSkipper = (*Store)(nil)
)

// ReadCluster implements control.ClusterStore. It is repeated only once, in case the connection
// broke while it was idle.
func (s *Store) ReadCluster(ctx context.Context) (r control.ClusterRecord, err error) {
	const query = "SELECT version, body, (SELECT value FROM meta WHERE key = 'rev'), now(), " + incarnationSQL +
		", coalesce((SELECT value FROM meta WHERE key = 'skipped_epochs'), 0)" +
		", (SELECT value FROM meta WHERE key = 'skipped_at') FROM cluster ORDER BY version DESC LIMIT 1"
	connected := false
	var skippedAt *int64
	read := func(conn *pgx.Conn) error {
		connected = true
		return conn.QueryRow(ctx, query).Scan(
			&r.Version, &r.Body, &r.Rev, &r.Now, &r.Incarnation, &r.SkippedEpochs, &skippedAt)
	}
	err = s.use(ctx, s.leases, read)
	if _, broke := errors.AsType[connectionError](err); broke && connected {
		err = s.use(ctx, s.leases, read)
	}
	if skippedAt != nil {
		r.SkippedAt = time.UnixMicro(*skippedAt)
	}
	return r, s.leaseError("read cluster record", err)
}

// SwapCluster implements control.ClusterStore. It is a single statement, so a node that is paused
// never holds a lock that other nodes need for their leases.
func (s *Store) SwapCluster(ctx context.Context, old control.ClusterRecord, body []byte, notify bool) (bool, error) {
	sql := "UPDATE cluster SET version = version + 1, body = $1 WHERE version = $2 AND " + incarnationSQL + " = $3"
	if notify {
		sql += " RETURNING pg_notify(current_schema(), '')"
	}
	var tag pgconn.CommandTag
	err := s.use(ctx, s.leases, func(conn *pgx.Conn) error {
		return committing(conn, func() (err error) {
			tag, err = conn.Exec(ctx, sql, body, old.Version, old.Incarnation)
			return err
		})
	})
	if code(err) == codeLockTimeout { // another node's swap is waiting for the disk
		return false, nil
	}
	return tag.RowsAffected() == 1, s.leaseError("write cluster record", err)
}

// leaseError is like explain, but also counts a server that lacks resources as unavailable.
func (s *Store) leaseError(op string, err error) error {
	if strings.HasPrefix(code(err), classResources) || errors.Is(err, pgx.ErrNoRows) {
		err = connectionError{err}
	}
	return s.explain(op, err)
}

// EditReplicas implements control.ClusterStore.
func (s *Store) EditReplicas(ctx context.Context, ses control.Session, ids []tiers.TopicID, edit func([]byte, []control.Topic) error) (control.Rev, error) {
	return sqlstore.EditReplicas(ctx, &s.operations, ses, ids, edit)
}

// SkipEpochs implements control.EpochSkipper. It runs on the incarnation of old, which need not be trusted.
func (s *Store) SkipEpochs(
	ctx context.Context, old control.ClusterRecord, body []byte, gap tiers.LeaderEpoch,
) (bool, error) {
	return sqlstore.SkipEpochs(s.Inspect(ctx, old.Incarnation), &s.operations, old, body, gap)
}

// Changed implements control.ClusterStore.
func (s *Store) Changed() <-chan struct{} { return s.changed.Next() }

// listenLoop turns notifications into Changed signals. It ignores errors, because callers poll.
func (s *Store) listenLoop() {
	for open := true; open; open = pause.For(s.life, time.Second) {
		conn, err := s.dial(s.life)
		if err != nil {
			continue
		}
		for err == nil {
			err = s.listen(conn)
		}
		_ = conn.Close(s.life) // the connection has failed or the store is closing
	}
}

// listen subscribes, and relays notifications for a while. Repeating the subscription detects a
// connection that has gone silent.
func (s *Store) listen(conn *pgx.Conn) error {
	ctx, cancel := context.WithTimeout(s.life, 2*s.o.Stall)
	defer cancel()
	_, err := conn.Exec(ctx, "LISTEN "+pgx.Identifier{s.schema}.Sanitize())
	if err != nil {
		return err
	}
	for ; err == nil; _, err = conn.WaitForNotification(ctx) {
		s.changed.Broadcast()
	}
	if ctx.Err() != nil {
		return s.life.Err()
	}
	return err
}
