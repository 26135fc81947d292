package postgres

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/internal/sqlstore"
	"github.com/strandline-io/strandline/tiers"
)

var _ control.ClusterStore = (*Store)(nil)

// ReadCluster implements control.ClusterStore. It is not retried.
func (s *Store) ReadCluster(ctx context.Context) (r control.ClusterRecord, err error) {
	err = s.leases.QueryRow(ctx, "SELECT version, body, (SELECT value FROM meta WHERE key = 'rev'), now(), "+incarnationSQL+" FROM cluster").
		Scan(&r.Version, &r.Body, &r.Rev, &r.Now, &r.Incarnation)
	return r, s.leaseError("read cluster record", err)
}

// SwapCluster implements control.ClusterStore. It is a single statement, so a node that is paused
// never holds a lock that other nodes need for their leases.
func (s *Store) SwapCluster(ctx context.Context, old control.ClusterRecord, body []byte, notify bool) (bool, error) {
	sql := "UPDATE cluster SET version = version + 1, body = $1 WHERE version = $2 AND " + incarnationSQL + " = $3"
	if notify {
		sql += " RETURNING pg_notify(current_schema(), '')"
	}
	tag, err := s.leases.Exec(ctx, sql, body, old.Version, old.Incarnation)
	if code(err) == codeLockTimeout { // another node's swap is waiting for the disk
		return false, nil
	}
	return tag.RowsAffected() == 1, s.leaseError("write cluster record", err)
}

func (s *Store) leaseError(op string, err error) error {
	if err == nil {
		return nil
	}
	return s.explain(op, connectionError{err})
}

// EditReplicas implements control.ClusterStore.
func (s *Store) EditReplicas(ctx context.Context, ses control.Session, ids []tiers.TopicID, edit func([]byte, []control.Topic) error) (control.Rev, error) {
	return sqlstore.EditReplicas(ctx, &s.operations, ses, ids, edit)
}

// Changed implements control.ClusterStore.
func (s *Store) Changed() <-chan struct{} { return s.changed.Next() }

// listenLoop turns notifications into Changed signals. It ignores errors, because callers poll.
func (s *Store) listenLoop(config *pgx.ConnConfig) {
	for {
		if conn, err := pgx.ConnectConfig(s.life, config); err == nil {
			for _, err = conn.Exec(s.life, "LISTEN "+pgx.Identifier{s.schema}.Sanitize()); err == nil; _, err = conn.WaitForNotification(s.life) {
				s.changed.Broadcast()
			}
			_ = conn.Close(s.life) // the connection has failed or the store is closing
		}
		select {
		case <-time.After(time.Second):
		case <-s.life.Done():
			return
		}
	}
}
