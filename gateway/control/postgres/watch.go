package postgres

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/strandline-io/strandline/tiers/pause"
)

// After a failover, or when a firewall loses its state, a connection can stay open and never deliver
// another byte. No fixed timeout suits both that case and a statement that takes a minute. So when a
// round trip has been silent for Options.Stall, the store asks the server on a new connection whether
// the session is still working. If it is not, the store closes the connection, and the operation is
// retried like any other that lost its connection.

const (
	watchEvery = 250 * time.Millisecond
	// maxSilence limits a round trip even if the server is working on it.
	maxSilence = 10 * time.Minute
	// unconfirmedStalls limits it, as a multiple of Options.Stall, if the server cannot be asked.
	unconfirmedStalls = 3

	// backendSQL identifies a row of pg_stat_activity. Another server can reuse the process ID.
	backendSQL = "pid::text || '/' || extract(epoch FROM backend_start)::text"

	// asLoginSQL switches to the login role until the end of the transaction. A session belongs to that role, so
	// one that was set with ALTER ROLE ... SET role can neither see nor end it.
	asLoginSQL = "SELECT set_config('role', 'none', true)"
)

var errSilent = errors.New("the server stopped responding on an open connection")

// socket is a connection that records how long it has been waiting for the server.
type socket struct {
	net.Conn
	backend string // see backendSQL; set before the first use
	opened  time.Time
	calls   atomic.Int32 // reads and writes in progress
	active  atomic.Int64 // when one last began or ended, as a duration since opened
	silent  atomic.Bool  // closed for its silence

	committing atomic.Bool // a commit may have been sent, and its response has not arrived
}

// dialSocket returns the dial function of one connection.
//
// pgx dials again to cancel the statement of a connection that it abandons. A commit must not be cancelled: if it
// is waiting for a synchronous standby, PostgreSQL ends the wait and makes it visible. Other nodes would act on it,
// and a failover would then lose it. Left alone, it stays invisible until a standby has it.
func dialSocket(dialer *net.Dialer) pgconn.DialFunc {
	var latest atomic.Pointer[socket]
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		if s := latest.Load(); s != nil && s.committing.Load() {
			return nil, errors.New("a commit is never cancelled")
		}
		conn, err := dialer.DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		s := &socket{Conn: conn, opened: time.Now()}
		latest.Store(s)
		return s, nil
	}
}

func socketOf(conn *pgx.Conn) *socket {
	raw := conn.PgConn().Conn()
	if encrypted, ok := raw.(*tls.Conn); ok {
		raw = encrypted.NetConn()
	}
	s, _ := raw.(*socket) // every connection comes from dialSocket
	return s
}

// committing runs send, whose round trip commits, and protects it from cancellation. See dialSocket.
func committing(conn *pgx.Conn, send func() error) error {
	s := socketOf(conn)
	s.committing.Store(true)
	err := send()
	s.committing.Store(conn.IsClosed()) // pgx cancels in the background
	return err
}

func (s *socket) count(calls int32) {
	s.active.Store(int64(time.Since(s.opened)))
	s.calls.Add(calls)
}

func (s *socket) Read(b []byte) (int, error) {
	s.count(1)
	defer s.count(-1)
	return s.Conn.Read(b)
}

func (s *socket) Write(b []byte) (int, error) {
	s.count(1)
	defer s.count(-1)
	return s.Conn.Write(b)
}

func (s *socket) silence() time.Duration {
	if s.calls.Load() == 0 {
		return 0
	}
	return time.Since(s.opened) - time.Duration(s.active.Load())
}

// watch calls f with the connections in use that have been silent for at least d, until Close.
func (s *Store) watch(d time.Duration, f func([]*socket)) {
	for pause.For(s.life, watchEvery) {
		var waiting []*socket
		for key := range s.busy.Range {
			if c, _ := key.(*socket); c.silence() >= d {
				waiting = append(waiting, c)
			}
		}
		if len(waiting) > 0 {
			f(waiting)
		}
	}
}

// dropSilent closes the waiting connections that will get no response.
func (s *Store) dropSilent(waiting []*socket) {
	asked := time.Now()
	working, err := s.workingBackends()
	for _, c := range waiting {
		limit := s.o.Stall + time.Since(asked) // nothing has arrived during the query either
		if err != nil {
			limit = unconfirmedStalls * s.o.Stall
		} else if slices.Contains(working, c.backend) {
			limit = maxSilence
		}
		if c.silence() >= limit {
			c.silent.Store(true)
			_ = c.Close() // its user gets the error
		}
	}
	pause.For(s.life, s.o.Stall/2)
}

// workingBackends returns the sessions that are not waiting for their client, or have only just responded.
func (s *Store) workingBackends() (backends []string, err error) {
	conn, err := s.dial(s.life)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(s.life, connectTimeout)
	defer cancel()
	defer func() { _ = conn.Close(ctx) }()
	const query = "SELECT ARRAY(SELECT " + backendSQL + ` FROM pg_stat_activity WHERE backend_start IS NOT NULL
		AND (wait_event_type IS DISTINCT FROM 'Client' OR state_change > now() - $1::interval))`
	err = queryAsLogin(ctx, conn, &backends, query, s.o.Stall/2)
	return backends, err
}

// queryAsLogin reads one value as the login role. A batch is one transaction.
func queryAsLogin(ctx context.Context, conn *pgx.Conn, result any, query string, args ...any) error {
	var batch pgx.Batch
	batch.Queue(asLoginSQL)
	batch.Queue(query, args...).QueryRow(func(row pgx.Row) error { return row.Scan(result) })
	return conn.SendBatch(ctx, &batch).Close()
}

// terminateStalled ends the sessions that hold one of this schema's locks while their client is
// silent and others wait. Otherwise one paused or unreachable node would block the whole cluster.
func (s *Store) terminateStalled([]*socket) {
	const query = `WITH locks AS (
			SELECT pid, granted FROM pg_locks WHERE locktype = 'advisory' AND objsubid = 2 AND classid = $1)
		SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity
		WHERE datname = current_database() AND wait_event_type = 'Client' AND state_change < now() - $2::interval
		AND pid IN (SELECT pid FROM locks WHERE granted) AND EXISTS (SELECT 1 FROM locks WHERE NOT granted)`
	_ = s.use(s.life, s.pool, func(conn *pgx.Conn) error { // repeated while a transaction waits
		// Either role can be the one with the privilege.
		args := []any{uint32(lockKey(s.schema)), s.o.Stall}
		_, err := conn.Exec(s.life, query, args...)
		return errors.Join(err, queryAsLogin(s.life, conn, new(int64), query, args...))
	})
}
