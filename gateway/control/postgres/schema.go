package postgres

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/strandline-io/strandline/gateway/control/internal/sqlstore"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
)

// minServer is the oldest supported server_version_num.
const minServer = 14_00_00

// migrationLockTimeout is how long a migration waits for a table. It outlasts a transaction of 0.2.0
// that is itself waiting for the migration.
const migrationLockTimeout = 400 * time.Millisecond

// migrations returns the scripts that lead to schema version 1, 2 and so on. A released script is
// never changed.
func migrations() []string { return []string{schema1, primaryKeys() + schema2 + transactionsTable} }

// levelMigrations lists the migrations that lock out older releases, by the format level that
// allows them. All other migrations run while nodes of those releases use the database.
func levelMigrations() sqlstore.LevelMigrations {
	return sqlstore.LevelMigrations{
		// Binaries before version 2 do not check the format level.
		format.SnapshotParts: {"UPDATE schema_version SET min_reader = greatest(min_reader, 2)"},
	}
}

// Strings are bytea, because clients choose their bytes. Keys that can exceed the size limit of a
// B-tree entry have a unique index on their digest and a hash index for lookups.
const schema1 = `
CREATE TABLE schema_version (version bigint NOT NULL, min_reader bigint NOT NULL);
INSERT INTO schema_version VALUES (1, 1);
CREATE TABLE cluster (version bigint NOT NULL, body bytea NOT NULL);
INSERT INTO cluster VALUES (0, '');
CREATE TABLE writers (id bytea PRIMARY KEY, seq bigint NOT NULL);
CREATE TABLE meta (key bytea PRIMARY KEY, value bigint, data bytea);
CREATE TABLE nodes (node bigint PRIMARY KEY, epoch bigint NOT NULL, info bytea NOT NULL DEFAULT '');
CREATE TABLE topics (
	id bytea PRIMARY KEY, name bytea NOT NULL UNIQUE, clash bytea NOT NULL UNIQUE, rev bigint NOT NULL, created_at bigint NOT NULL
);
CREATE TABLE configs (topic bytea NOT NULL, key bytea NOT NULL, value bytea NOT NULL);
CREATE UNIQUE INDEX ON configs (topic, sha256(key));
CREATE TABLE partitions (
	topic bytea, idx bigint, gen bigint NOT NULL, leader bigint NOT NULL, epoch bigint NOT NULL, log_start bigint NOT NULL,
	first_epoch bigint NOT NULL, replicas bytea NOT NULL, in_sync bytea NOT NULL, seal bytea NOT NULL, placement bytea NOT NULL,
	PRIMARY KEY (topic, idx)
);
CREATE TABLE segments (
	topic bytea, idx bigint, gen bigint, base bigint, id bytea UNIQUE, "end" bigint NOT NULL, epochs bytea NOT NULL,
	state bigint NOT NULL, doomed bigint NOT NULL, max_timestamp bigint NOT NULL, size bigint NOT NULL, meta_size bigint NOT NULL,
	crc32c bigint NOT NULL, has_aborted bigint NOT NULL, copier_epoch bigint NOT NULL, copier bigint NOT NULL,
	created_at bigint NOT NULL, generation bigint NOT NULL,
	PRIMARY KEY (topic, idx, gen, base, id)
);
CREATE INDEX ON segments (topic, idx, gen, base, id) WHERE doomed = 1;
CREATE TABLE offsets (
	group_id bytea NOT NULL, topic bytea NOT NULL, idx bigint NOT NULL, gen bigint NOT NULL, "offset" bigint NOT NULL,
	epoch bigint NOT NULL, metadata bytea NOT NULL, at bigint NOT NULL
);
CREATE UNIQUE INDEX ON offsets (topic, idx, gen, sha256(group_id));
CREATE INDEX ON offsets USING hash (group_id);
CREATE TABLE groups (
	id bytea NOT NULL, generation bigint NOT NULL, protocol_type bytea NOT NULL, since bigint NOT NULL, size bigint NOT NULL,
	members bytea NOT NULL
);
CREATE UNIQUE INDEX ON groups (sha256(id));
CREATE INDEX ON groups USING hash (id);
CREATE TABLE changes (rev bigint PRIMARY KEY, deleted bigint NOT NULL, topic bytea NOT NULL);
CREATE TABLE users (
	name bytea PRIMARY KEY, created_at bigint NOT NULL, changed_at bigint NOT NULL,
	salt256 bytea NOT NULL, iterations256 bigint NOT NULL, stored256 bytea NOT NULL, server256 bytea NOT NULL,
	salt512 bytea NOT NULL, iterations512 bigint NOT NULL, stored512 bytea NOT NULL, server512 bytea NOT NULL
);
CREATE TABLE slots (slot bigint PRIMARY KEY, holder bigint NOT NULL, epoch bigint NOT NULL);
CREATE TABLE wal (seq bigint PRIMARY KEY, checkpoint bigint NOT NULL, body bytea NOT NULL);
CREATE TABLE documents (kind bytea, key bytea, version bigint NOT NULL, body bytea NOT NULL, PRIMARY KEY (kind, key));
`

// primaryKeys gives every table a primary key, without which a published table cannot be updated.
// Tables whose natural key is too long for an index get a random one, because logical replication
// does not copy sequences. No statement rewrites a table; see schema2.
//
// Nodes of 0.2.0 begin each transaction by reading the cluster table, so locking it lets them wait
// and retry. It also blocks their leases, and therefore comes after the large tables.
func primaryKeys() string {
	randomKey := func(table string) string {
		return strings.ReplaceAll(`
ALTER TABLE @ ADD COLUMN row_id uuid, REPLICA IDENTITY FULL;
UPDATE @ SET row_id = gen_random_uuid();
ALTER TABLE @ ALTER row_id SET DEFAULT gen_random_uuid(), ADD PRIMARY KEY (row_id), REPLICA IDENTITY DEFAULT;
`, "@", table)
	}
	return randomKey("offsets") + randomKey("groups") + `
ALTER TABLE cluster ADD PRIMARY KEY (version);
ALTER TABLE schema_version ADD PRIMARY KEY (version);
` + randomKey("configs")
}

const transactionsTable = `
CREATE TABLE transactions (id bytea PRIMARY KEY, activity bigint NOT NULL, updated_at bigint NOT NULL, body bytea NOT NULL);
CREATE INDEX ON transactions (id) WHERE activity > 0;
`

// migrate brings the schema to the newest version in one transaction. Nodes that start together
// take turns.
func (s *Store) migrate(ctx context.Context) error {
	connected, began := false, time.Now()
	again := func() bool { // the pause lets the other nodes use the tables that the attempt waited for
		return connected && time.Since(began) < patience && pause.For(s.life, 2*migrationLockTimeout)
	}
	return s.retry(ctx, again, func(t *tx) error {
		connected = true
		t.add("BEGIN")
		if err := cmp.Or(t.Lock(sqlstore.Exclusive, "schema_version", ""), t.flush()); err != nil {
			return err
		}
		version, err := t.schemaVersion()
		if err != nil {
			return err
		}
		for _, script := range migrations()[min(version, len(migrations())):] {
			script = fmt.Sprintf("SET LOCAL lock_timeout = %d;%s", migrationLockTimeout.Milliseconds(), script)
			if _, err := t.conn.Exec(t.ctx, script); err != nil {
				return err
			}
		}
		if version == 0 {
			if err := cmp.Or(sqlstore.Initialize(t, s.o.Rand), sqlstore.EnsureSecret(t, s.o.Rand)); err != nil {
				return err
			}
		}
		return t.commit()
	})
}

// schemaVersion returns the stored version, or 0 for an empty schema, which it creates if necessary.
func (t *tx) schemaVersion() (version int, err error) {
	var server, minReader int
	var exists bool
	var tables []string
	err = t.conn.QueryRow(t.ctx, `SELECT current_setting('server_version_num')::int, EXISTS (SELECT 1 FROM pg_namespace WHERE nspname = $1),
		ARRAY(SELECT tablename::text FROM pg_tables WHERE schemaname = $1)`, t.s.schema).Scan(&server, &exists, &tables)
	switch {
	case err != nil:
		return 0, err
	case server < minServer:
		return 0, tiers.E(tiers.InvalidConfig, "", t.s.place, "PostgreSQL %d is not supported: use version 14 or later", server/1_00_00)
	case !exists:
		_, err = t.conn.Exec(t.ctx, "CREATE SCHEMA "+pgx.Identifier{t.s.schema}.Sanitize())
		return 0, err
	case len(tables) == 0:
		return 0, nil
	case !slices.Contains(tables, "schema_version") || !slices.Contains(tables, "writers"):
		return 0, tiers.E(tiers.InvalidConfig, "", t.s.place, "schema %s has tables of another application: choose an empty schema with search_path=NAME in the URL", t.s.schema)
	}
	err = t.conn.QueryRow(t.ctx, "SELECT version, min_reader FROM "+pgx.Identifier{t.s.schema, "schema_version"}.Sanitize()).Scan(&version, &minReader)
	if minReader > len(migrations()) {
		err = tiers.E(tiers.UnsupportedVersion, "", t.s.place, "schema version %d was written by a newer release: upgrade Strandline", version)
	}
	if err != nil {
		return 0, err
	}
	return version, sqlstore.CheckFormatLevel(t)
}
