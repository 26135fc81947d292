package postgres

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/strandline-io/strandline/tiers"
)

var errSharedSessions = errors.New("PostgreSQL is behind a connection pooler in transaction or statement mode, " +
	"which passes one client's search_path and notifications to other clients; " +
	"set pool_mode=session for this database, or connect to the server directly")

// CheckSessions returns an error if connections do not keep their session on the server. Such a store opens
// only if its schema already has a cluster, which an upgrade must not stop.
func (s *Store) CheckSessions() error {
	if s.sharedSessions {
		return errSharedSessions
	}
	return nil
}

// probeSessions refuses to create a cluster behind a pooler that shares sessions. It must run before the
// first SET, which would point the connections of another cluster at this one's schema.
//
// Such a pooler gives two clients the same server process if it reuses the most recent one, and gives one
// client several if it takes turns or is busy. With sessions of their own, neither can happen.
//
// Two clients can reach different poolers behind one address, so a pooler gets up to maxProbeClients of them.
func (s *Store) probeSessions(ctx context.Context) error {
	p := sessionProbe{clients: map[uint32]*pgx.Conn{}}
	defer func() {
		for _, conn := range p.conns {
			_ = conn.Close(ctx)
		}
	}()
	for range 2 {
		if err := p.addClient(ctx, s); err != nil {
			return connectionError{err}
		}
	}
	for p.pooled && !p.shared && len(p.conns) < maxProbeClients {
		// A pool of sessions that is full lets a further client wait, which must not prevent a start.
		bounded, cancel := context.WithTimeout(ctx, extraClientTime)
		err := p.addClient(bounded, s)
		cancel()
		if err != nil {
			break
		}
	}
	s.sharedSessions = p.shared
	if p.shared && !slices.Contains(p.schemas, s.schema) {
		return tiers.E(tiers.InvalidConfig, "", s.place, "no cluster can be created, because %w", errSharedSessions)
	}
	return nil
}

const (
	maxProbeClients = 10 // fewer than the connections of a node
	extraClientTime = 2 * time.Second
)

// sessionProbe records which server processes answer which clients.
type sessionProbe struct {
	conns   []*pgx.Conn
	clients map[uint32]*pgx.Conn // by process ID
	schemas []string             // those that have a cluster
	pooled  bool                 // a client was told another process ID than the server's, as by every pooler
	shared  bool
}

// addClient opens a connection, and queries it in turn with the first.
func (p *sessionProbe) addClient(ctx context.Context, s *Store) error {
	added, err := s.dial(ctx)
	if err != nil {
		return err
	}
	p.conns = append(p.conns, added)
	ctx, cancel := context.WithTimeout(ctx, max(connectTimeout, added.Config().ConnectTimeout))
	defer cancel()
	// This mode of execution leaves no prepared statement in a session.
	const query = "SELECT pg_backend_pid(), ARRAY(SELECT schemaname::text FROM pg_tables WHERE tablename = 'writers')"
	for _, conn := range []*pgx.Conn{added, added, p.conns[0], added} {
		var process uint32
		if err := conn.QueryRow(ctx, query, pgx.QueryExecModeExec).Scan(&process, &p.schemas); err != nil {
			return err
		}
		if p.clients[process] == nil {
			p.clients[process] = conn
		}
		p.pooled = p.pooled || process != conn.PgConn().PID()
		p.shared = p.shared || p.clients[process] != conn || len(p.clients) > len(p.conns)
	}
	return nil
}
