// Package postgres is the control plane that the nodes of a cluster share. It adapts the common SQL
// store to PostgreSQL 14 or later; docs/format/control-plane.md describes the tables.
//
// A transaction that fails because of the connection, a lock or a restart is retried. Each write
// also stores a writer ID and a sequence number. They resolve a commit whose response was lost, and
// they prove after a failover that the database still has every acknowledged write of this process.
package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/internal/sqlstore"
	"github.com/strandline-io/strandline/gateway/internal/notify"
	"github.com/strandline-io/strandline/tiers"
)

const (
	defaultSchema  = "strandline"
	connectTimeout = 5 * time.Second
	// A node opens at most maxWriters + maxReaders + leaseConns connections, and one to listen.
	maxWriters = 6
	maxReaders = 4
	leaseConns = 2
)

// Options configures a Store. The zero value is ready to use.
type Options struct {
	Now  func() time.Time // nil selects time.Now
	Rand io.Reader        // source of IDs; nil selects the operating system's
	// Stall is how long another node may hold a lock without sending anything before its database
	// session is terminated. It is at least one second.
	Stall time.Duration
}

// operations lets Store embed sqlstore.Store without exporting a field.
type operations = sqlstore.Store

// Store is a [control.Store] and a [control.ClusterStore] in one schema of a PostgreSQL database.
type Store struct {
	operations
	o       Options
	place   string // the server, database and schema, without credentials
	schema  string
	pool    *pgxpool.Pool
	leases  *pgxpool.Pool // separate, so that lease renewals never wait for a connection
	writers [maxWriters]writer
	idle    chan *writer
	trusted atomic.Pointer[incarnation]
	changed notify.Signal

	life  context.Context //nolint:containedctx // ends with Close
	stop  context.CancelFunc
	tasks sync.WaitGroup
}

var _ control.Store = (*Store)(nil)

// Open connects to the database at url, and creates or migrates the tables. They are in the schema
// that the URL's search_path parameter names, or else in "strandline".
func Open(ctx context.Context, url string, o Options) (*Store, error) {
	return connect(ctx, url, o, (*Store).migrate)
}

// Inspect is like Open, but does not create or migrate tables. Unless initialized is true, only
// String, Warnings and Close may be called.
func Inspect(ctx context.Context, url string) (s *Store, initialized bool, err error) {
	s, err = connect(ctx, url, Options{}, func(s *Store, ctx context.Context) error {
		return s.transact(ctx, func(t *tx) error {
			t.add("BEGIN")
			if err := t.flush(); err != nil {
				return err
			}
			version, err := t.schemaVersion() // creating a missing schema tests the user's privileges
			initialized = version > 0
			t.add("ROLLBACK")
			return cmp.Or(err, t.flush())
		})
	})
	return s, initialized, err
}

func connect(ctx context.Context, url string, o Options, prepare func(*Store, context.Context) error) (*Store, error) {
	const op = "open control database"
	config, err := parseURL(url)
	if err != nil {
		return nil, tiers.E(tiers.InvalidConfig, op, "", "%w", err)
	}
	if o.Stall = max(o.Stall, time.Second); o.Now == nil {
		o.Now = time.Now
	}
	c := config.ConnConfig
	s := &Store{o: o, schema: c.RuntimeParams["search_path"], idle: make(chan *writer, maxWriters)}
	s.place = fmt.Sprintf("%s:%d/%s", c.Host, c.Port, c.Database)
	s.life, s.stop = context.WithCancel(context.WithoutCancel(ctx))
	s.Trust("")
	s.operations = sqlstore.New(engine{s}, sqlstore.Options{Now: o.Now, Rand: o.Rand, Place: s.place, Levels: levelMigrations()})
	for i := range s.writers {
		s.writers[i].id = uuid.NewString()
		s.idle <- &s.writers[i]
	}
	leases := config.Copy()
	config.MaxConns, leases.MaxConns = maxWriters+maxReaders, leaseConns
	if s.pool, err = pgxpool.NewWithConfig(ctx, config); err == nil {
		s.leases, err = pgxpool.NewWithConfig(ctx, leases)
	}
	if err == nil {
		err = prepare(s, ctx)
	}
	if err != nil {
		return nil, errors.Join(s.explain(op, err), s.Close())
	}
	s.tasks.Go(func() { s.listenLoop(c) })
	return s, nil
}

func parseURL(url string) (*pgxpool.Config, error) {
	config, err := pgxpool.ParseConfig(url)
	if err != nil {
		return nil, err
	}
	c := config.ConnConfig
	schema := cmp.Or(c.RuntimeParams["search_path"], defaultSchema)
	if !regexp.MustCompile(`^[a-z_][a-z0-9_]{0,62}$`).MatchString(schema) {
		return nil, fmt.Errorf("search_path %q must be one schema name of lower-case letters, digits and underscores", schema)
	}
	c.RuntimeParams["search_path"] = schema
	c.RuntimeParams["application_name"] = cmp.Or(c.RuntimeParams["application_name"], "strandline")
	c.ConnectTimeout = cmp.Or(c.ConnectTimeout, connectTimeout)
	c.DefaultQueryExecMode = pgx.QueryExecModeCacheStatement // rows are read in the binary format
	c.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsReadWrite
	c.AfterConnect = func(ctx context.Context, conn *pgconn.PgConn) error {
		return conn.Exec(ctx, `SET lock_timeout = '250ms'; SET default_transaction_isolation = 'read committed';
			SELECT set_config('synchronous_commit', 'on', false) WHERE current_setting('synchronous_commit') = 'off'`).Close()
	}
	return config, nil
}

// String returns the server and the database, without credentials.
func (s *Store) String() string { return s.place }

// Dump returns the whole state, as of one moment.
func (s *Store) Dump(ctx context.Context) (st control.State, err error) {
	err = engine{s}.Read(ctx, "dump control plane", func(tx sqlstore.Tx) (err error) {
		st, err = sqlstore.ReadState(tx)
		return err
	})
	return st, err
}

// ScanState implements [control.ScanState] in a read-only transaction, which blocks no write.
func (s *Store) ScanState(ctx context.Context, visit sqlstore.Visitor) error {
	return engine{s}.Read(ctx, "dump control plane", func(tx sqlstore.Tx) error {
		return sqlstore.ScanState(tx, visit)
	})
}

// Warnings returns the server settings under which the database can lose commits.
func (s *Store) Warnings(ctx context.Context) (out []string, err error) {
	var noFsync, asynchronous bool
	err = s.pool.QueryRow(ctx, `SELECT current_setting('fsync') = 'off', EXISTS (SELECT 1 FROM pg_stat_replication)
		AND (current_setting('synchronous_standby_names') = '' OR current_setting('synchronous_commit') = 'local')`).Scan(&noFsync, &asynchronous)
	if noFsync {
		out = append(out, "PostgreSQL runs with fsync=off and can lose commits in a power failure")
	}
	if asynchronous {
		out = append(out, "PostgreSQL replicates asynchronously, and a failover that loses commits halts the cluster; set synchronous_standby_names")
	}
	return out, s.explain("read server settings", err)
}

// Err returns nil, because the store reconnects after any failure.
func (*Store) Err() error { return nil }

// Close cancels the operations in progress and closes the connections. It may be called again.
func (s *Store) Close() error {
	s.stop()
	s.tasks.Wait()
	for _, pool := range []*pgxpool.Pool{s.pool, s.leases} {
		if pool != nil {
			pool.Close()
		}
	}
	return nil
}
