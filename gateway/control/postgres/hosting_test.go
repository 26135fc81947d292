package postgres

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/internal/sqlstore"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/testenv/faultproxy"
	"github.com/strandline-io/strandline/testenv/pgsrv"
	"github.com/strandline-io/strandline/tiers"
)

// TestHosting covers the networks, poolers and tools with which PostgreSQL is usually run.
func TestHosting(t *testing.T) {
	t.Parallel()
	pg := pgsrv.Start(t)
	var tests sync.WaitGroup // they mostly wait, so they all run at once
	for name, test := range map[string]func(*testing.T, *pgsrv.Server){
		"SilentConnections": silentConnections, "SlowStatement": slowStatement, "CommitRoundTrips": commitRoundTrips,
		"ExclusiveWaiter": exclusiveWaiter, "Publication": publication, "PgBouncer": pgBouncer, "LongSnapshot": longSnapshot,
		"SharedSessions": sharedSessions,
		"DefaultRole":    defaultRole,
		"SeveralPoolers": severalPoolers,
		"URLOptions":     urlOptions,
	} {
		tests.Go(func() { t.Run(name, func(t *testing.T) { test(t, pg) }) })
	}
	tests.Wait()
	t.Run("Standbys", func(t *testing.T) { standbys(t, pg) })
	t.Run("PasswordRotation", func(t *testing.T) { passwordRotation(t, pg) })
	t.Run("AbandonedCommit", func(t *testing.T) { abandonedCommit(t, pg) })
}

func admin(t *testing.T, url string) *pgx.Conn {
	t.Helper()
	conn := must(pgx.Connect(t.Context(), url))
	t.Cleanup(func() { conn.Close(context.Background()) })
	return conn
}

func value[T any](t *testing.T, conn *pgx.Conn, query string, args ...any) (v T) {
	t.Helper()
	must(0, conn.QueryRow(t.Context(), query, args...).Scan(&v))
	return v
}

// newDatabase returns the URL of an empty database, without a search_path.
func newDatabase(t *testing.T, pg *pgsrv.Server, name string) string {
	t.Helper()
	must(admin(t, pg.URL("public")).Exec(t.Context(), "CREATE DATABASE "+name+" TEMPLATE template0"))
	return "postgres://postgres@" + pg.Addr + "/" + name + "?sslmode=disable"
}

// commitsOf creates topics, and returns a commit for each of their partitions.
func commitsOf(ctx context.Context, s *Store, ses control.Session, topics, partitions int32) (cs []control.OffsetCommit) {
	for i := range topics {
		id := must(s.CreateTopic(ctx, ses, control.NewTopic{Name: fmt.Sprint("t", i), Partitions: partitions})).ID
		for index := range partitions {
			cs = append(cs, control.OffsetCommit{Group: "g", Partition: tiers.PartitionID{Topic: id, Index: index}, Gen: 1, Offset: 5})
		}
	}
	return cs
}

// The network discards the traffic of all open connections, one of which holds the metadata lock.
func silentConnections(t *testing.T, pg *pgsrv.Server) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	link := faultproxy.NewLink(t, pg.Addr)
	s := open(t, pgsrv.URLAt(link.Addr, "silent"), Options{})
	ses, before := must(s.OpenSession(ctx, 1)), must(s.ReadCluster(ctx))
	var lease sync.WaitGroup
	defer lease.Wait()
	silence := sync.OnceFunc(func() {
		link.Silence()
		lease.Go(func() {
			if r, err := s.ReadCluster(ctx); err != nil || r.Incarnation != before.Incarnation {
				t.Errorf("read %+v, %v", r, err)
			}
		})
	})
	if _, err := s.EditReplicas(ctx, ses, nil, func([]byte, []control.Topic) error { silence(); return nil }); err != nil {
		t.Fatal(err)
	}
	await.True(t, "the store listens again", func() bool {
		changed := s.Changed()
		must(s.ProducerIDs(ctx, ses, 1))
		select {
		case <-changed:
			return true
		case <-time.After(100 * time.Millisecond):
			return false
		}
	})
}

func slowStatement(t *testing.T, pg *pgsrv.Server) {
	t.Helper()
	s := open(t, pg.URL("slow"), Options{})
	err := engine{s}.Read(t.Context(), "sleep", func(tx sqlstore.Tx) error {
		return tx.Query("SELECT pg_sleep(2)", nil, func(sqlstore.Row) error { return nil })
	})
	if err != nil {
		t.Errorf("a statement that takes longer than Stall was interrupted: %v", err)
	}
}

func commitRoundTrips(t *testing.T, pg *pgsrv.Server) {
	t.Helper()
	ctx, link := t.Context(), faultproxy.NewLink(t, pg.Addr)
	s := open(t, pgsrv.URLAt(link.Addr, "trips"), Options{Stall: time.Hour})
	ses := must(s.OpenSession(ctx, 1))
	cs := commitsOf(ctx, s, ses, 20, 25)
	var groups []string
	raises := slices.Clone(cs)
	for i := range raises {
		groups = append(groups, fmt.Sprint("poller", i))
		raises[i].Group, raises[i].Raise, raises[i].Since = groups[i], true, tiers.NoOffset
	}
	for name, run := range map[string]func() error{
		"commit": func() error { return s.CommitOffsets(ctx, ses, append(cs, cs[499])) },
		"raise":  func() error { return s.CommitOffsets(ctx, ses, raises) },
		"read":   func() error { _, err := control.OffsetsOf(ctx, s, groups, nil); return err },
	} {
		// On a slow machine, the store's checks for stalled sessions add round trips of their own.
		await.True(t, "a "+name+" of 500 offsets takes at most 25 round trips", func() bool {
			before := link.RoundTrips()
			must(0, run())
			return link.RoundTrips()-before <= 25
		})
	}
	if all := must(control.OffsetsOf(ctx, s, append(groups, "g"), nil)); len(all) != 1000 {
		t.Errorf("%d offsets are stored, want 1000", len(all))
	}
	if one := must(control.OffsetsOf(ctx, s, []string{"g"}, []tiers.PartitionID{cs[30].Partition})); len(one) != 1 || one[0].Partition != cs[30].Partition {
		t.Errorf("asked for one offset, and got %d", len(one))
	}
}

// An election waits for the commits in progress, but for none that came later, however long that takes.
func exclusiveWaiter(t *testing.T, pg *pgsrv.Server) {
	t.Helper()
	waitBehindCommits(t, pg, "narrow", 1, maxYielding)
	waitBehindCommits(t, pg, "wide", 500, 1)
}

func waitBehindCommits(t *testing.T, pg *pgsrv.Server, schema string, partitions int32, inProgress int) {
	t.Helper()
	ctx, conn := t.Context(), admin(t, pg.URL(schema))
	s := open(t, pg.URL(schema), Options{Stall: time.Hour})
	ses := must(s.OpenSession(ctx, 1))
	cs := commitsOf(ctx, s, ses, 1, partitions)
	must(conn.Exec(ctx, "SELECT pg_advisory_lock($1, $2)", lockKey(schema), lockKey("groups/g")))
	waiting := func(n int, age string) func() bool {
		const query = "SELECT count(*) FROM pg_locks WHERE NOT granted AND classid = $1 AND waitstart < now() - $2::interval"
		return func() bool { return value[int](t, conn, query, uint32(lockKey(schema)), age) >= n }
	}
	var writes sync.WaitGroup
	for range 2 * maxWriters {
		writes.Go(func() { must(0, s.CommitOffsets(ctx, ses, cs)) })
	}
	await.True(t, "the commits wait", waiting(inProgress, "0"))
	writes.Go(func() { must(s.ProducerIDs(ctx, ses, 1)) })
	await.True(t, "the exclusive write has a writer and stays in the queue", waiting(inProgress+1, "500ms"))
	if waiting(inProgress+2, "0")() {
		t.Errorf("more than %d commits of %d offsets are in progress", inProgress, partitions)
	}
	must(conn.Exec(ctx, "SELECT pg_advisory_unlock_all()"))
	writes.Wait()
}

func publication(t *testing.T, pg *pgsrv.Server) {
	t.Helper()
	ctx, url := t.Context(), newDatabase(t, pg, "published")
	conn := admin(t, url)
	must(conn.Exec(ctx, "CREATE PUBLICATION everything FOR ALL TABLES"))
	s := open(t, url, Options{})
	const keyless = `SELECT ARRAY(SELECT tablename::text FROM pg_tables WHERE schemaname = 'strandline' AND NOT EXISTS (
		SELECT FROM pg_index WHERE indisprimary AND indrelid = to_regclass('strandline.' || tablename)))`
	if tables := value[[]string](t, conn, keyless); len(tables) > 0 {
		t.Errorf("tables without a primary key: %v", tables)
	}
	ses := must(s.OpenSession(ctx, 1))
	must(0, s.CommitOffsets(ctx, ses, commitsOf(ctx, s, ses, 1, 1)))
	must(s.DeleteGroup(ctx, ses, "g"))
	must(s.SwapCluster(ctx, must(s.ReadCluster(ctx)), []byte("{}"), false))

	must(conn.Exec(ctx, "ALTER TABLE strandline.cluster REPLICA IDENTITY NOTHING"))
	if _, err := s.SwapCluster(ctx, must(s.ReadCluster(ctx)), nil, false); tiers.KindOf(err) != tiers.StorageFailed {
		t.Errorf("a statement that the server rejects must not look like an outage: %v", err)
	}
}

func pgBouncer(t *testing.T, pg *pgsrv.Server) {
	t.Helper()
	ctx, url := t.Context(), pgsrv.URLAt(pg.PgBouncer(t), "pooled")
	for node := range tiers.NodeID(2) { // the second start gets the first one's sessions
		s := open(t, url+"&password=secret", Options{})
		must(s.OpenSession(ctx, node))
		must(s.SwapCluster(ctx, must(s.ReadCluster(ctx)), []byte("{}"), true))
		must(0, errors.Join(s.CheckSessions(), s.Close()))
	}
	if nodes := value[int](t, admin(t, pg.URL("public")), "SELECT count(*) FROM pooled.nodes"); nodes != 2 {
		t.Errorf("the schema has %d nodes, want 2", nodes)
	}
	if _, err := Open(ctx, url+"&password=wrong", Options{}); tiers.KindOf(err) != tiers.InvalidConfig {
		t.Errorf("a wrong password returned %v", err)
	}
}

// Behind a pooler that shares sessions, a new cluster is refused before it sets anything in one.
func sharedSessions(t *testing.T, pg *pgsrv.Server) {
	t.Helper()
	ctx := t.Context()
	must(0, open(t, pg.URL("existing"), Options{}).Close())
	for _, order := range []string{"server_round_robin = 0", "server_round_robin = 1"} {
		addr := pg.PgBouncerWith(t, "pool_mode = transaction\n"+order)
		url := func(schema string) string {
			return pgsrv.URLAt(addr, schema) + "&password=secret&default_query_exec_mode=exec"
		}
		other := admin(t, strings.Replace(url("x"), "search_path=x", "application_name=other", 1))
		second := admin(t, other.Config().ConnString())
		must(other.Exec(ctx, "BEGIN"))
		must(second.Exec(ctx, "SELECT 1")) // the pooler now has two sessions
		must(other.Exec(ctx, "COMMIT"))

		_, err := Open(ctx, url("refused"), Options{})
		_, _, inspected := Inspect(ctx, url("refused"))
		if tiers.KindOf(err) != tiers.InvalidConfig || !errors.Is(err, errSharedSessions) ||
			!errors.Is(inspected, errSharedSessions) {
			t.Fatalf("%s: a new cluster: %v, and its inspection: %v", order, err, inspected)
		}
		for range 2 {
			if path := value[string](t, other, "SHOW search_path"); strings.Contains(path, "refused") {
				t.Errorf("%s: another client has the search_path %s", order, path)
			}
		}
	}

	// With one session, the store's prepared statements work although an old PgBouncer does not track them.
	addr := pg.PgBouncerWith(t, "pool_mode = transaction\ndefault_pool_size = 1")
	s, initialized, err := Inspect(ctx, pgsrv.URLAt(addr, "existing")+"&password=secret")
	must(0, err)
	defer s.Close()
	warnings := must(s.Warnings(ctx))
	if !initialized || !slices.Contains(warnings, errSharedSessions.Error()) || s.CheckSessions() == nil {
		t.Errorf("an existing cluster has the warnings %q", warnings)
	}
}

// While a snapshot keeps the dead versions of the cluster record, reading it does not visit them.
func longSnapshot(t *testing.T, pg *pgsrv.Server) {
	t.Helper()
	ctx, s, conn := t.Context(), open(t, pg.URL("bloat"), Options{Stall: time.Hour}), admin(t, pg.URL("bloat"))
	must(admin(t, pg.URL("bloat")).Exec(ctx, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1"))
	must(conn.Exec(ctx, "DO $$ BEGIN FOR i IN 1..1000 LOOP UPDATE cluster SET version = version + 1, body = repeat('x', 1500)::bytea; END LOOP; END $$"))
	const blocks = "SELECT pg_stat_get_xact_blocks_fetched('cluster'::regclass)"
	var before, after int64
	must(s.leases.Exec(ctx, "SELECT 1")) // the pool now has the one connection that the steps below share
	must(0, s.leases.QueryRow(ctx, blocks).Scan(&before))
	record := must(s.ReadCluster(ctx))
	must(0, s.leases.QueryRow(ctx, blocks).Scan(&after))
	if record.Version != 1000 || after-before > 20 {
		t.Errorf("reading version %d fetched %d blocks", record.Version, after-before)
	}
	must(conn.Exec(ctx, "BEGIN; LOCK cluster"))
	must(s.OpenSession(ctx, 1)) // other transactions do not read the table at all
}

func urlOptions(t *testing.T, pg *pgsrv.Server) {
	t.Helper()
	ctx, base := t.Context(), newDatabase(t, pg, "options")
	with := func(text string) string {
		return base + "&options=" + strings.NewReplacer(" ", "%20", "=", "%3D").Replace(text)
	}
	s := open(t, with("-c search_path=mine -c work_mem=5MB")+"&keepalives=1&keepalives_idle=20&gssencmode=disable", Options{})
	var workMem string
	if must(0, s.pool.QueryRow(ctx, "SHOW work_mem").Scan(&workMem)); s.schema != "mine" || workMem != "5MB" {
		t.Errorf("schema %s, work_mem %s", s.schema, workMem)
	}
	open(t, base, Options{}) // as 0.2.0 did for any options
	for text, want := range map[string]string{"--search_path=mine": "mine", "-csearch_path=other,public": defaultSchema} {
		s := open(t, with(text), Options{})
		warned := strings.Contains(fmt.Sprint(must(s.Warnings(ctx))), "is ignored")
		if s.schema != want || warned != (want == defaultSchema) {
			t.Errorf("%s: schema %s, warning %v", text, s.schema, warned)
		}
	}
	for parameter, want := range map[string]string{"&keepalive=1": `"keepalive"`, "&sslmode=require": "does not offer TLS"} {
		if _, err := Open(ctx, base+parameter, Options{}); tiers.KindOf(err) != tiers.InvalidConfig || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want an invalid configuration and %s", parameter, err, want)
		}
	}
}

func standbys(t *testing.T, pg *pgsrv.Server) {
	t.Helper()
	ctx, s := t.Context(), open(t, pg.URL("standbys"), Options{})
	for i, name := range []string{"pg_basebackup", "walreceiver"} {
		conn := must(pgconn.Connect(ctx, pg.URL("public")+"&replication=true&application_name="+name))
		defer conn.Close(ctx)
		if warnings := must(s.Warnings(ctx)); len(warnings) != i {
			t.Errorf("with %s connected: %v", name, warnings)
		}
	}
}

func passwordRotation(t *testing.T, pg *pgsrv.Server) {
	t.Helper()
	ctx, conn, file := t.Context(), admin(t, pg.URL("public")), filepath.Join(t.TempDir(), "pgpass")
	url := strings.Replace(pg.URL("rotated"), "postgres@", "app@", 1) + "&passfile=" + file
	write := func(password string) { must(0, os.WriteFile(file, []byte("*:*:*:app:"+password), 0o600)) }
	must(conn.Exec(ctx, "CREATE ROLE app LOGIN PASSWORD 'first'; CREATE SCHEMA rotated AUTHORIZATION app"))
	must(0, pg.RequirePassword("app"))
	await.True(t, "a login without the password is rejected", func() bool {
		s, _, err := Inspect(ctx, url)
		if err == nil {
			s.Close()
		}
		return tiers.KindOf(err) == tiers.InvalidConfig && errors.Is(err, ErrRejected)
	})
	write("first")
	s := open(t, url, Options{})
	must(conn.Exec(ctx, "ALTER ROLE app PASSWORD 'second'"))
	s.resetPools()
	if _, err := s.ReadCluster(ctx); tiers.KindOf(err) != tiers.TimedOut || !errors.Is(err, ErrRejected) {
		t.Errorf("a rejected login of an open store must be retriable: %v", err)
	}
	write("second")
	must(s.ReadCluster(ctx))
	must(s.OpenSession(ctx, 1))
}

// A commit whose caller gives up while it waits for a standby stays invisible, because a failover would lose it.
// Later writes wait for it.
func abandonedCommit(t *testing.T, pg *pgsrv.Server) {
	t.Helper()
	s, conn := open(t, pg.URL("abandoned"), Options{Stall: time.Hour}), admin(t, pg.URL("abandoned"))
	record := must(s.ReadCluster(t.Context()))
	requireStandby := func(name string) {
		must(conn.Exec(t.Context(), "ALTER SYSTEM SET synchronous_standby_names = '"+name+"'"))
		must(conn.Exec(t.Context(), "SELECT pg_reload_conf()"))
	}
	waiting := func() int {
		return value[int](t, conn, "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'")
	}
	requireStandby("absent")
	// The setting takes effect in the background. This commit then waits until the end of the test.
	other := admin(t, pg.URL("abandoned"))
	var writes sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer writes.Wait()
	defer stop()
	writes.Go(func() {
		for ctx.Err() == nil {
			_, _ = other.Exec(ctx, "UPDATE meta SET value = value WHERE key = 'rev'")
		}
	})
	await.True(t, "commits wait for the standby", func() bool { return waiting() == 1 })

	var used *pgx.Conn
	for i, write := range []func(context.Context) error{
		func(ctx context.Context) error {
			return engine{s}.Write(ctx, "write", func(in sqlstore.Tx) error { used = in.(*tx).conn; return nil })
		},
		func(ctx context.Context) error {
			must(0, s.use(ctx, s.leases, func(only *pgx.Conn) error { used = only; return nil }))
			_, err := s.SwapCluster(ctx, record, []byte("{}"), false)
			return err
		},
	} {
		writing, giveUp := context.WithCancel(ctx)
		failed := make(chan error, 1)
		go func() { failed <- write(writing) }()
		await.True(t, "the commit waits", func() bool { return waiting() == i+2 })
		giveUp()
		if err := <-failed; err == nil {
			t.Error("a commit without the standby was confirmed")
		}
		<-used.PgConn().CleanupDone() // any cancel request has been answered
	}
	const visible = "SELECT (SELECT count(*) FROM writers) + (SELECT version FROM cluster) - $1"
	if n := value[int](t, conn, visible, record.Version); n != 0 {
		t.Fatalf("%d commits are visible that no standby has", n)
	}
	later, saw := make(chan error, 2), make(chan int64, 1)
	go func() { later <- s.BeginSnapshot(ctx) }()
	go func() {
		later <- engine{s}.Write(ctx, "later write", func(in sqlstore.Tx) error {
			return in.Query("SELECT count(*) FROM writers", nil, func(r sqlstore.Row) error {
				saw <- r.Int(0)
				return nil
			})
		})
	}()
	await.True(t, "the later calls wait or proceed", func() bool {
		const blocked = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"
		return len(later)+len(saw)+value[int](t, conn, blocked) >= 2
	})
	if len(later)+len(saw) > 0 {
		t.Error("a later call has overtaken the abandoned commit")
	}
	requireStandby("")
	must(0, errors.Join(<-later, <-later))
	if <-saw == 0 {
		t.Error("the later write did not see the abandoned one")
	}
	await.True(t, "the commits end", func() bool { return value[int](t, conn, visible, record.Version) == 4 })
}

// Nodes log in as a user whose sessions switch to the role that owns the tables.
func defaultRole(t *testing.T, pg *pgsrv.Server) {
	t.Helper()
	ctx, conn := t.Context(), admin(t, pg.URL("public"))
	must(conn.Exec(ctx, `CREATE ROLE owner; CREATE SCHEMA owned AUTHORIZATION owner;
		CREATE ROLE blue LOGIN IN ROLE owner; ALTER ROLE blue SET role = owner;
		CREATE ROLE green LOGIN IN ROLE owner; ALTER ROLE green SET role = owner`))
	url := func(user string) string {
		return strings.Replace(pg.URL("owned"), "postgres@", user+"@", 1) + "&application_name=owned"
	}
	s, paused := open(t, url("blue"), Options{}), admin(t, url("blue"))
	must(paused.Exec(ctx, "SELECT pg_advisory_lock($1, $2)", lockKey("owned"), lockKey("meta/rev")))
	must(s.OpenSession(ctx, 1))
	if paused.Ping(ctx) == nil {
		t.Error("the paused node's session is still open")
	}
	must(0, s.use(ctx, s.pool, func(conn *pgx.Conn) error {
		if role := value[string](t, conn, "SELECT current_user::text"); role != "owner" || socketOf(conn).backend == "" {
			t.Errorf("a session has the role %s and the backend %q", role, socketOf(conn).backend)
		}
		return nil
	}))

	warned := func() bool { return strings.Contains(fmt.Sprint(must(s.Warnings(ctx))), "cannot end the sessions") }
	alone := warned()
	admin(t, url("green"))
	beside := warned()
	must(conn.Exec(ctx, "GRANT pg_signal_backend, pg_read_all_stats TO owner"))
	if granted := warned(); alone || !beside || granted {
		t.Errorf("a warning with one user: %t, with two: %t, with the privileges: %t", alone, beside, granted)
	}
}

// inTurn returns an address that passes each connection to the next of the servers.
func inTurn(t *testing.T, servers ...string) string {
	t.Helper()
	listener := must(new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0"))
	t.Cleanup(func() { listener.Close() })
	relay := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		to.Close()
	}
	go func() {
		for i := 0; ; i++ {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			server, err := new(net.Dialer).DialContext(t.Context(), "tcp", servers[i%len(servers)])
			if err != nil {
				client.Close()
				continue
			}
			go relay(client, server)
			go relay(server, client)
		}
	}()
	return listener.Addr().String()
}

func severalPoolers(t *testing.T, pg *pgsrv.Server) {
	t.Helper()
	const mode = "pool_mode = transaction"
	addr := inTurn(t, pg.PgBouncerWith(t, mode), pg.PgBouncerWith(t, mode), pg.PgBouncerWith(t, mode))
	s, _, err := Inspect(t.Context(), pgsrv.URLAt(addr, "balanced")+"&password=secret")
	if err == nil {
		s.Close()
	}
	if !errors.Is(err, errSharedSessions) {
		t.Errorf("three poolers in transaction mode: %v", err)
	}
}
