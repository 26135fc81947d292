// Package postgres is the control database that the nodes of a cluster share. It adapts the common SQL
// store to PostgreSQL 14 or later; docs/internals/format/control-plane.md describes the tables.
//
// A transaction that fails because of the connection, a lock or a restart is retried. Each write
// also stores a writer ID and a sequence number. They resolve a commit whose response was lost, and
// they prove after a failover that the database still has every acknowledged write of this process.
//
// When a connection has been silent for a third of cluster.lease, the node asks the server on a new
// connection whether the statement is still running. If not, it reconnects and repeats the
// transaction.
//
// An offset commit takes the same few round trips for one partition as for thousands, and elections
// wait only for the commits that have begun.
package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"golang.org/x/sync/semaphore"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/internal/sqlstore"
	"github.com/strandline-io/strandline/gateway/internal/notify"
	"github.com/strandline-io/strandline/tiers"
)

const (
	defaultSchema  = "strandline"
	connectTimeout = 5 * time.Second
	// A node opens at most maxWriters + maxReaders + leaseConns connections, one to listen, and
	// briefly one to check on silent connections.
	maxWriters  = 6
	maxYielding = 4 // of the writers; see sqlstore.Yields
	maxReaders  = 4
	leaseConns  = 2

	rowsPerShare = 128 // a yielding write takes one of maxYielding shares, and one more per rowsPerShare rows
)

// Options configures a Store. The zero value is ready to use.
type Options struct {
	Now  func() time.Time // nil selects time.Now
	Rand io.Reader        // source of IDs; nil selects the operating system's
	// Stall is how long another node may hold a lock without sending anything before its database
	// session is terminated, and how long a round trip may be silent before its connection is
	// checked. It is at least one second.
	Stall time.Duration
}

// operations lets Store embed sqlstore.Store without exporting a field.
type operations = sqlstore.Store

// Store is a [control.Store] and a [control.ClusterStore] in one schema of a PostgreSQL database.
type Store struct {
	operations
	o              Options
	place          string // the server, database and schema, without credentials
	url            string
	schema         string
	ignoredSchema  string              // a search_path in libpq's options that is not in force
	sharedSessions bool                // see probeSessions
	busy           sync.Map            // the set of each *socket in use
	yielding       *semaphore.Weighted // limits the writes that yield to others
	pool           *pgxpool.Pool
	leases         *pgxpool.Pool // separate, so that lease renewals never wait for a connection
	writers        [maxWriters + 1]writer
	idle           chan *writer
	inspector      chan *writer // for an inspection, on whose result the other writers may be waiting
	trusted        atomic.Pointer[incarnation]
	changed        notify.Signal
	segmentReads   chan *segmentRead

	life  context.Context //nolint:containedctx // ends with Close
	stop  context.CancelFunc
	tasks sync.WaitGroup
}

var _ control.Store = (*Store)(nil)

// Open connects to the database at url, and creates or migrates the tables. They are in the schema
// that the URL's search_path parameter names, or else in "strandline".
func Open(ctx context.Context, url string, o Options) (*Store, error) {
	return connect(ctx, url, o, func(s *Store, ctx context.Context) error {
		s.tasks.Go(func() { s.watch(watchEvery, s.terminateStalled) })
		return s.migrate(ctx)
	})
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
	t, err := parseURL(url)
	if err != nil {
		return nil, tiers.E(tiers.InvalidConfig, op, "", "%w", err)
	}
	if o.Stall = max(o.Stall, time.Second); o.Now == nil {
		o.Now = time.Now
	}
	c := t.ConnConfig
	s := &Store{o: o, url: url, idle: make(chan *writer, maxWriters), yielding: semaphore.NewWeighted(maxYielding)}
	s.place = fmt.Sprintf("%s:%d/%s", c.Host, c.Port, c.Database)
	s.life, s.stop = context.WithCancel(context.WithoutCancel(ctx))
	s.Trust("")
	s.operations = sqlstore.New(engine{s}, sqlstore.Options{Now: o.Now, Rand: o.Rand, Place: s.place, Levels: levelMigrations()})
	for i := range s.writers {
		s.writers[i].id = uuid.NewString()
	}
	for i := range maxWriters {
		s.idle <- &s.writers[i]
	}
	s.inspector = make(chan *writer, 1)
	s.inspector <- &s.writers[maxWriters]
	if err = s.chooseSchema(ctx, t); err == nil {
		err = s.probeSessions(ctx)
	}
	if err == nil {
		s.pool, err = s.newPool(t, maxWriters+maxReaders, transactionSettings)
	}
	if err == nil {
		s.leases, err = s.newPool(t, leaseConns, leaseSettings)
	}
	if err == nil {
		s.tasks.Go(func() { s.watch(o.Stall, s.dropSilent) })
		err = prepare(s, ctx)
	}
	if err != nil {
		return nil, errors.Join(s.explainOpen(op, err), s.Close())
	}
	s.tasks.Go(s.listenLoop)
	s.segmentReads = make(chan *segmentRead)
	for range segmentReaders {
		s.tasks.Go(s.serveSegmentReads)
	}
	return s, nil
}

// chooseSchema sets the schema that the URL names. Release 0.2.0 ignored a search_path in libpq's
// options, so a cluster that it created with such a URL stays in the default schema.
func (s *Store) chooseSchema(ctx context.Context, t target) error {
	s.schema = cmp.Or(t.searchPath, t.optionsSearchPath, defaultSchema)
	if t.searchPath == "" && s.schema != defaultSchema {
		conn, err := s.dial(ctx)
		if err != nil {
			return connectionError{err}
		}
		ctx, cancel := context.WithTimeout(ctx, connectTimeout)
		defer cancel()
		defer func() { _ = conn.Close(ctx) }()
		var used []string
		const query = "SELECT ARRAY(SELECT schemaname::text FROM pg_tables WHERE tablename = 'writers')"
		if err := conn.QueryRow(ctx, query, pgx.QueryExecModeExec).Scan(&used); err != nil {
			return connectionError{err}
		}
		if slices.Contains(used, defaultSchema) && !slices.Contains(used, s.schema) {
			s.schema = defaultSchema
		}
	}
	if t.optionsSearchPath != s.schema {
		s.ignoredSchema = t.optionsSearchPath
	}
	if err := checkSchemaName(s.schema); err != nil {
		return tiers.E(tiers.InvalidConfig, "", "", "%w", err)
	}
	return nil
}

// String returns the server and the database, without credentials.
func (s *Store) String() string { return s.place }

// Dump returns the whole state, as of one moment.
func (s *Store) Dump(ctx context.Context) (st control.State, err error) {
	err = engine{s}.Read(ctx, "dump control database", func(tx sqlstore.Tx) (err error) {
		st, err = sqlstore.ReadState(tx)
		return err
	})
	return st, err
}

// ScanState implements [control.ScanState] in a read-only transaction, which blocks no write.
func (s *Store) ScanState(ctx context.Context, visit sqlstore.Visitor) error {
	return engine{s}.Read(ctx, "dump control database", func(tx sqlstore.Tx) error {
		return sqlstore.ScanState(tx, visit)
	})
}

// standbysSQL finds the servers that could take over. Backups and logical subscribers also use the
// replication protocol, and only privileged users see their state.
const standbysSQL = `SELECT 1 FROM pg_stat_replication r
	WHERE state IS DISTINCT FROM 'backup' AND application_name NOT IN ('pg_basebackup', 'pg_receivewal')
	AND NOT EXISTS (SELECT 1 FROM pg_replication_slots WHERE active_pid = r.pid AND (slot_type = 'logical' OR temporary))`

// otherLoginsSQL finds the users of other nodes whose sessions terminateStalled cannot see and end.
const otherLoginsSQL = `SELECT DISTINCT usename::text FROM pg_stat_activity, pg_namespace
	WHERE nspname = current_schema() AND datname = current_database() AND pg_has_role(usesysid, nspowner, 'MEMBER')
	AND application_name = current_setting('application_name')
	AND NOT EXISTS (SELECT 1 FROM unnest(ARRAY[session_user, current_user]) me WHERE pg_has_role(me, usesysid, 'USAGE')
		OR pg_has_role(me, 'pg_signal_backend', 'USAGE') AND pg_has_role(me, 'pg_read_all_stats', 'USAGE'))`

// Warnings returns the server settings under which the database can lose commits or a paused node
// blocks the others, and the parts of the URL that have no effect.
func (s *Store) Warnings(ctx context.Context) (out []string, err error) {
	const query = `SELECT current_setting('fsync') = 'off', EXISTS (` + standbysSQL + `)
		AND (current_setting('synchronous_standby_names') = '' OR current_setting('synchronous_commit') = 'local'),
		ARRAY(` + otherLoginsSQL + `)`
	var noFsync, asynchronous bool
	var otherLogins []string
	err = s.use(ctx, s.pool, func(conn *pgx.Conn) error {
		return conn.QueryRow(ctx, query, pgx.QueryExecModeExec).Scan(&noFsync, &asynchronous, &otherLogins)
	})
	if s.sharedSessions {
		out = append(out, errSharedSessions.Error())
	}
	if s.ignoredSchema != "" {
		out = append(out, fmt.Sprintf("search_path=%s in the PostgreSQL options is ignored, "+
			"because the tables are in the schema %s; "+
			"select a schema with ?search_path=NAME in the URL", s.ignoredSchema, s.schema))
	}
	if len(otherLogins) > 0 {
		out = append(out, "this PostgreSQL user cannot end the sessions of "+strings.Join(otherLogins, ", ")+
			", so a paused node can block elections; give all nodes one user, or grant their users "+
			"pg_signal_backend and pg_read_all_stats")
	}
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
