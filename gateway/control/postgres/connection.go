package postgres

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/strandline-io/strandline/tiers"
)

// ErrRejected is wrapped by the error for a connection that fails because of the credentials, a
// certificate or a parameter of the URL. Open returns it with kind InvalidConfig, and an unreachable
// database with kind TimedOut. An open Store reports both as TimedOut, because clients should retry.
var ErrRejected = errors.New("the connection was rejected")

// Session settings. The server's keepalives end the sessions that a firewall has cut off.
const (
	commonSettings = `SET default_transaction_isolation = 'read committed'; SET jit = off;
		SET tcp_keepalives_idle = 30; SET tcp_keepalives_interval = 10; SET tcp_keepalives_count = 3;
		SELECT set_config('synchronous_commit', 'on', false) WHERE current_setting('synchronous_commit') = 'off';`
	// A transaction keeps its place in a lock's queue, so shared holders cannot starve an exclusive one.
	transactionSettings = "SET lock_timeout = '10s';"
	// The cluster table has one row, but many dead versions of it while a long snapshot is open.
	leaseSettings = "SET lock_timeout = '250ms'; SET enable_seqscan = off;"
)

// newPool returns a pool that parses the URL again for each connection, and so follows a rotated
// password file or certificate.
func (s *Store) newPool(t target, size int32, settings string) (*pgxpool.Pool, error) {
	config := t.Copy()
	config.MaxConns = size
	config.ShouldPing = func(context.Context, pgxpool.ShouldPingParams) bool { return false } // see use
	config.BeforeConnect = func(_ context.Context, c *pgx.ConnConfig) error {
		fresh, err := parseURL(s.url)
		if err == nil {
			*c = *fresh.ConnConfig
		}
		return err
	}
	config.AfterConnect = func(ctx context.Context, conn *pgx.Conn) error {
		ctx, cancel := context.WithTimeout(ctx, t.ConnConfig.ConnectTimeout)
		defer cancel()
		script := "SET search_path = " + pgx.Identifier{s.schema}.Sanitize() + ";" + settings + commonSettings +
			asLoginSQL + "; SELECT " + backendSQL + " FROM pg_stat_activity WHERE pid = pg_backend_pid()"
		results, err := conn.PgConn().Exec(ctx, script).ReadAll()
		if err == nil && len(results[len(results)-1].Rows) == 1 {
			socketOf(conn).backend = string(results[len(results)-1].Rows[0][0])
		}
		return err
	}
	return pgxpool.NewWithConfig(s.life, config)
}

// dial opens a connection outside the pools, without the session settings.
func (s *Store) dial(ctx context.Context) (*pgx.Conn, error) {
	t, err := parseURL(s.url)
	if err != nil {
		return nil, err
	}
	return pgx.ConnectConfig(ctx, t.ConnConfig)
}

// use calls f with a connection whose round trips are watched. Whatever breaks one connection has
// usually broken the idle ones too, so they are replaced together.
func (s *Store) use(ctx context.Context, pool *pgxpool.Pool, f func(*pgx.Conn) error) error {
	pooled, err := pool.Acquire(ctx)
	if err != nil {
		return connectionError{err}
	}
	defer pooled.Release()
	conn := pooled.Conn()
	socket := socketOf(conn)
	s.busy.Store(socket, nil)
	err = f(conn)
	s.busy.Delete(socket)
	if !conn.IsClosed() && code(err) != codeReadOnly {
		return err
	}
	pooled.Hijack() // the pool would keep the slot while it waits for the server to close
	_ = socket.Close()
	if ctx.Err() == nil || pool == s.leases {
		s.resetPools()
	}
	if socket.silent.Load() {
		return connectionError{errSilent}
	}
	if _, rejected := errors.AsType[*tiers.Error](err); err == nil || rejected {
		return err
	}
	return connectionError{err}
}

func (s *Store) resetPools() {
	s.pool.Reset()
	s.leases.Reset()
}

// connectionError is a failure to open or use a connection.
type connectionError struct{ error }

func (e connectionError) Unwrap() error { return e.error }

// rejection returns an ErrRejected if err is a failure to connect that only the operator can fix.
func (s *Store) rejection(err error) error {
	failed, ok := errors.AsType[*pgconn.ConnectError](err)
	if !ok {
		return nil
	}
	_, unverified := errors.AsType[*tls.CertificateVerificationError](err)
	_, unknownCA := errors.AsType[x509.UnknownAuthorityError](err) // with sslmode=verify-ca
	server, _ := errors.AsType[*pgconn.PgError](err)
	server = cmp.Or(server, &pgconn.PgError{})
	// PgBouncer has one code for all of its errors.
	pooler := func(phrases ...string) bool {
		return server.Code == codeProtocol &&
			slices.ContainsFunc(phrases, func(p string) bool { return strings.Contains(server.Message, p) })
	}
	needsTLS := failed.Config.TLSConfig != nil &&
		!slices.ContainsFunc(failed.Config.Fallbacks, func(f *pgconn.FallbackConfig) bool { return f.TLSConfig == nil })
	switch {
	case unverified || unknownCA:
		return fmt.Errorf("%w: %w; name the server's certificate authority with sslrootcert=FILE in the URL",
			ErrRejected, err)
	case needsTLS && strings.Contains(err.Error(), "server refused TLS connection"):
		return fmt.Errorf("%w: the server does not offer TLS, which sslmode in the URL requires", ErrRejected)
	case server.Code == codeNoDatabase, server.Code == codeNoPrivilege, pooler("no such database"):
		return fmt.Errorf("%w: %s; %s", ErrRejected, server.Message, s.ownershipAdvice())
	case strings.HasPrefix(server.Code, classNoLogin), pooler("authentication failed", "no such user", "SSL required"):
		return fmt.Errorf("%w: %s; check the user, the password and sslmode", ErrRejected, server.Message)
	case strings.HasPrefix(server.Code, "42"), strings.HasPrefix(server.Code, "22"), pooler("startup parameter"):
		return fmt.Errorf("%w: %s; correct or remove that parameter of the URL", ErrRejected, server.Message)
	}
	return nil
}

func (s *Store) ownershipAdvice() string {
	return "the database must exist, and the user must own it or the schema " + s.schema
}
