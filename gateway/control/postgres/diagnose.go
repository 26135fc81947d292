package postgres

import (
	"context"
	"errors"
)

// noStandbySQL reports whether commits wait for a synchronous standby. Only privileged users see which standbys
// are synchronous, so a session that has been waiting is evidence too.
const noStandbySQL = `SELECT current_setting('synchronous_standby_names') <> ''
	AND current_setting('synchronous_commit') <> 'local'
	AND (NOT EXISTS (SELECT 1 FROM pg_stat_replication) OR EXISTS (SELECT 1 FROM pg_stat_activity
		WHERE wait_event = 'SyncRep' AND query_start < now() - interval '1 second'))`

// Probe opens a new connection, and reports whether commits wait for a synchronous standby. The open connections
// cannot tell: they outlive a change of the password, and all of them may be waiting for that standby.
func (s *Store) Probe(ctx context.Context) (noStandby bool, err error) {
	const op = "open a new connection to"
	conn, err := s.dial(ctx)
	if err != nil {
		return false, s.explain(op, connectionError{err})
	}
	err = queryAsLogin(ctx, conn, &noStandby, noStandbySQL)
	return noStandby, s.explain(op, errors.Join(err, conn.Close(ctx)))
}
