package sqlite

import (
	"fmt"

	"github.com/ncruces/go-sqlite3"

	"github.com/strandline-io/strandline/gateway/control/internal/sqlstore"
	"github.com/strandline-io/strandline/gateway/internal/advice"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers"
)

// applicationID ("Strd") identifies the file to file(1), and detects a wrong path.
const applicationID = 0x53747264

// migration upgrades the tables from version-1 to version. Binaries that support minReader or later
// can use the result.
type migration struct {
	version   int64
	minReader int64
	sql       string
}

// migrations lists every migration, oldest first. A released migration is never changed. They run when
// the database is opened, so a new one must keep minReader at 8; see levelMigrations.
func migrations() []migration {
	return []migration{
		{version: 1, minReader: 1, sql: schema1},
		// The tables are unchanged, but a change may be a log start update, which an older binary
		// would treat as corruption.
		{version: 2, minReader: 2},
		// Partitions can be purged and replicated. An older binary would assume that a new history
		// began in leader epoch 0, and would lead the partitions of other nodes.
		{version: 3, minReader: 3, sql: schema3},
		// Consumer groups have members. An older binary would accept commits from replaced members.
		{version: 4, minReader: 4, sql: schema4},
		// Users are stored. An older binary would omit them from its snapshots, and a rebuild would
		// lock out all clients.
		{version: 5, minReader: 5, sql: schema5},
		// Groups are divided into slots. An older binary would change groups that another node
		// coordinates.
		{version: 6, minReader: 6, sql: schema6},
		// Partitions can be object-first. An older binary would append to a sealed log.
		{version: 7, minReader: 7, sql: schema7},
		// An older binary would omit documents from its snapshots.
		{version: 8, minReader: 8, sql: schema8},
		// The meta table may have a format level. The new table stays empty below level 2.
		{version: 9, minReader: 8, sql: schema9},
	}
}

// levelMigrations lists the migrations that lock out older releases, by the format level that
// allows them.
func levelMigrations() sqlstore.LevelMigrations {
	return sqlstore.LevelMigrations{
		// Binaries before version 9 do not check the format level.
		format.SnapshotParts: {"UPDATE meta SET value = max(value, 9) WHERE key = 'min_reader'"},
	}
}

const schema1 = `
CREATE TABLE meta (
	key   TEXT PRIMARY KEY,
	value ANY NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE nodes (
	node  INTEGER PRIMARY KEY,
	epoch INTEGER NOT NULL
) STRICT;
CREATE TABLE topics (
	id         BLOB PRIMARY KEY,
	name       TEXT NOT NULL UNIQUE,
	clash      TEXT NOT NULL UNIQUE,
	rev        INTEGER NOT NULL,
	created_at INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE configs (
	topic BLOB NOT NULL,
	key   TEXT NOT NULL,
	value TEXT NOT NULL,
	PRIMARY KEY (topic, key)
) STRICT, WITHOUT ROWID;
CREATE TABLE partitions (
	topic     BLOB NOT NULL,
	idx       INTEGER NOT NULL,
	gen       INTEGER NOT NULL,
	leader    INTEGER NOT NULL,
	epoch     INTEGER NOT NULL,
	log_start INTEGER NOT NULL,
	PRIMARY KEY (topic, idx)
) STRICT, WITHOUT ROWID;
CREATE INDEX partitions_by_leader ON partitions (leader);
CREATE TABLE segments (
	topic         BLOB NOT NULL,
	idx           INTEGER NOT NULL,
	gen           INTEGER NOT NULL,
	base          INTEGER NOT NULL,
	id            BLOB NOT NULL UNIQUE,
	end           INTEGER NOT NULL,
	epochs        BLOB NOT NULL,
	state         INTEGER NOT NULL,
	doomed        INTEGER NOT NULL,
	max_timestamp INTEGER NOT NULL,
	size          INTEGER NOT NULL,
	meta_size     INTEGER NOT NULL,
	crc32c        INTEGER NOT NULL,
	has_aborted   INTEGER NOT NULL,
	copier_epoch  INTEGER NOT NULL,
	copier        INTEGER NOT NULL,
	created_at    INTEGER NOT NULL,
	PRIMARY KEY (topic, idx, gen, base, id)
) STRICT, WITHOUT ROWID;
CREATE INDEX segments_doomed ON segments (topic, idx, gen, base, id) WHERE doomed = 1;
CREATE TABLE offsets (
	group_id TEXT NOT NULL,
	topic    BLOB NOT NULL,
	idx      INTEGER NOT NULL,
	gen      INTEGER NOT NULL,
	offset   INTEGER NOT NULL,
	epoch    INTEGER NOT NULL,
	metadata TEXT NOT NULL,
	at       INTEGER NOT NULL,
	PRIMARY KEY (group_id, topic, idx, gen)
) STRICT, WITHOUT ROWID;
CREATE INDEX offsets_by_topic ON offsets (topic);
CREATE TABLE changes (
	rev     INTEGER PRIMARY KEY,
	deleted INTEGER NOT NULL,
	topic   BLOB NOT NULL
) STRICT;
`

const schema3 = `
ALTER TABLE partitions ADD COLUMN first_epoch INTEGER NOT NULL DEFAULT 0;
ALTER TABLE partitions ADD COLUMN replicas BLOB NOT NULL DEFAULT x'';
ALTER TABLE partitions ADD COLUMN in_sync BLOB NOT NULL DEFAULT x'';
ALTER TABLE nodes ADD COLUMN info BLOB NOT NULL DEFAULT x'';
`

const schema4 = `
CREATE TABLE groups (
	id            TEXT PRIMARY KEY,
	generation    INTEGER NOT NULL,
	protocol_type TEXT NOT NULL,
	since         INTEGER NOT NULL,
	size          INTEGER NOT NULL,
	members       BLOB NOT NULL
) STRICT;
`

const schema5 = `
CREATE TABLE users (
	name          TEXT PRIMARY KEY,
	created_at    INTEGER NOT NULL,
	changed_at    INTEGER NOT NULL,
	salt256       BLOB NOT NULL,
	iterations256 INTEGER NOT NULL,
	stored256     BLOB NOT NULL,
	server256     BLOB NOT NULL,
	salt512       BLOB NOT NULL,
	iterations512 INTEGER NOT NULL,
	stored512     BLOB NOT NULL,
	server512     BLOB NOT NULL
) STRICT, WITHOUT ROWID;
`

const schema6 = `
CREATE TABLE slots (
	slot   INTEGER PRIMARY KEY,
	holder INTEGER NOT NULL,
	epoch  INTEGER NOT NULL
) STRICT;
`

const schema7 = `
ALTER TABLE partitions ADD COLUMN seal BLOB NOT NULL DEFAULT x'00';
ALTER TABLE segments ADD COLUMN generation INTEGER NOT NULL DEFAULT 0;

CREATE TABLE wal (
	seq        INTEGER PRIMARY KEY,
	checkpoint INTEGER NOT NULL,
	body       BLOB NOT NULL
) STRICT;
`

const schema8 = `
ALTER TABLE partitions ADD COLUMN placement BLOB NOT NULL DEFAULT x'000000';
CREATE TABLE documents (
	kind    TEXT NOT NULL,
	key     TEXT NOT NULL,
	version INTEGER NOT NULL,
	body    BLOB NOT NULL,
	PRIMARY KEY (kind, key)
) STRICT;
`

const schema9 = `
CREATE TABLE transactions (
	id         BLOB PRIMARY KEY,
	activity   INTEGER NOT NULL,
	updated_at INTEGER NOT NULL,
	body       BLOB NOT NULL
) STRICT;
CREATE INDEX transactions_active ON transactions (id) WHERE activity > 0;
`

// Keys of the meta table that describe the schema. Package sqlstore owns the other keys.
const (
	keyVersion = "version"    // schema version
	keyReader  = "min_reader" // oldest schema version whose binaries can use the tables
)

// migrate brings the tables to the newest version, in one transaction. An empty
// database becomes a control database with a cluster id.
func migrate(d *db, ms []migration, o Options) (err error) {
	if err = d.exec("BEGIN IMMEDIATE"); err != nil {
		return err
	}
	defer func() {
		if err != nil && !d.conn.GetAutocommit() {
			_ = d.conn.Exec("ROLLBACK") // The first error is the one to report.
		}
	}()
	version, err := storedVersion(d, ms[len(ms)-1].version)
	if err != nil {
		return err
	}
	for _, m := range ms {
		if m.version <= version {
			continue
		}
		if err := d.conn.Exec(m.sql); err != nil {
			return fmt.Errorf("migrate the schema to version %d: %w", m.version, err)
		}
		if err := setVersion(d, m); err != nil {
			return err
		}
	}
	if version == 0 {
		if err := sqlstore.Initialize(tx{d}, o.Rand); err != nil {
			return err
		}
	}
	if err := sqlstore.EnsureSecret(tx{d}, o.Rand); err != nil {
		return err
	}
	return d.conn.Exec("COMMIT")
}

// storedVersion returns the schema version, or 0 if the database is empty. It rejects a database
// that needs support for a version above newest.
func storedVersion(d *db, newest int64) (int64, error) {
	app, err := d.number("PRAGMA application_id")
	if err != nil {
		return 0, err
	}
	tables, err := d.number("SELECT count(*) FROM sqlite_schema")
	if err != nil {
		return 0, err
	}
	switch {
	case tables == 0:
		return 0, d.conn.Exec(fmt.Sprintf("PRAGMA application_id = %d", applicationID))
	case app != applicationID:
		return 0, tiers.E(tiers.InvalidConfig, "", "", "this SQLite database is not a Strandline control database: choose another data directory")
	}
	version, err := d.number("SELECT value FROM meta WHERE key = ?", keyVersion)
	if err != nil {
		return 0, err
	}
	reader, err := d.number("SELECT value FROM meta WHERE key = ?", keyReader)
	if err != nil {
		return 0, err
	}
	if reader > newest {
		return 0, tiers.E(tiers.UnsupportedVersion, "", "", "the control database was written by a newer release in format %d; reading it requires support for format %d, and this release supports up to %d: use the newer binary", version, reader, newest)
	}
	return version, sqlstore.CheckFormatLevel(tx{d})
}

func setVersion(d *db, m migration) error {
	// A format level may have raised min_reader further.
	const raise = "INSERT INTO meta (key, value) VALUES (?, ?) ON CONFLICT (key) DO UPDATE SET value = max(value, excluded.value)"
	for key, v := range map[string]int64{keyVersion: m.version, keyReader: m.minReader} {
		if err := d.exec(raise, key, v); err != nil {
			return err
		}
	}
	return nil
}

// configure sets and verifies the pragmas that durability depends on. The locking mode comes first:
// there is no shared memory, so SQLite needs it to read a file in WAL mode.
func configure(d *db, walPages int64) error {
	if err := set(d, "PRAGMA locking_mode = EXCLUSIVE", "exclusive"); err != nil {
		return err
	}
	version, err := d.text("SELECT sqlite_version()")
	if err != nil {
		return err
	}
	if err = checkVersion(version); err != nil {
		return err
	}
	if err = d.begin(); err != nil {
		return err
	}
	if err = set(d, "PRAGMA journal_mode = WAL", "wal"); err != nil {
		return err
	}
	if walPages == 0 {
		walPages = 1000
	}
	if _, err = d.number(fmt.Sprintf("PRAGMA wal_autocheckpoint = %d", walPages)); err != nil {
		return err
	}
	const full = 2
	err = d.conn.Exec(fmt.Sprintf("PRAGMA synchronous = FULL; PRAGMA journal_size_limit = 67108864; "+
		"PRAGMA cache_size = -%d; PRAGMA cell_size_check = ON; PRAGMA trusted_schema = OFF", cacheKiB))
	if err != nil {
		return err
	}
	got, err := d.number("PRAGMA synchronous")
	if err == nil && got != full {
		err = fmt.Errorf("SQLite did not apply PRAGMA synchronous = FULL: the value is %d", got)
	}
	return err
}

// set runs a pragma and verifies the value that it returns.
func set(d *db, pragma, want string) error {
	got, err := d.text(pragma)
	if err != nil {
		return fmt.Errorf("%s: %w", pragma, err)
	}
	if got != want {
		return fmt.Errorf("%s: SQLite returned %q", pragma, got)
	}
	return nil
}

// repair checks a file that lost its WAL, since a crash during a checkpoint leaves mixed page
// versions. Indexes can be rebuilt from their tables.
func repair(d *db) error {
	if check(d, "integrity_check") == nil {
		return nil
	}
	if err := d.conn.Exec("REINDEX"); err != nil {
		corrupt := tiers.E(tiers.StorageFailed, "", "", "the database file is corrupt: %w", err)
		return advice.RecoverBy(corrupt, restoreAdvice)
	}
	return check(d, "integrity_check")
}

// check runs quick_check, which covers the file's structure, or integrity_check, which also covers
// the indexes.
func check(d *db, pragma string) error {
	return d.each("PRAGMA "+pragma+"(10)", nil, func(st *sqlite3.Stmt) error {
		if s := st.ColumnText(0); s != "ok" {
			corrupt := tiers.E(tiers.StorageFailed, "", "", "SQLite's %s found corruption: %s", pragma, s)
			return advice.RecoverBy(corrupt, restoreAdvice)
		}
		return nil
	})
}

const minSQLite = "3.51.3"

// checkVersion rejects SQLite versions that have the WAL-reset bug.
func checkVersion(got string) error {
	var a, b [3]int
	if _, err := fmt.Sscanf(got, "%d.%d.%d", &a[0], &a[1], &a[2]); err != nil {
		return fmt.Errorf("parse SQLite version %q: %w", got, err)
	}
	if _, err := fmt.Sscanf(minSQLite, "%d.%d.%d", &b[0], &b[1], &b[2]); err != nil {
		return err
	}
	for i := range a {
		if a[i] != b[i] {
			if a[i] < b[i] {
				return tiers.E(tiers.UnsupportedVersion, "", "", "this binary embeds SQLite %s, which can lose a write-ahead log: build it with %s or later", got, minSQLite)
			}
			return nil
		}
	}
	return nil
}
