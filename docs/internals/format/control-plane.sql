CREATE TABLE meta (
	key   TEXT PRIMARY KEY,
	value ANY NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE nodes (
	node  INTEGER PRIMARY KEY,
	epoch INTEGER NOT NULL
, info BLOB NOT NULL DEFAULT x'') STRICT;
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
	log_start INTEGER NOT NULL, first_epoch INTEGER NOT NULL DEFAULT 0, replicas BLOB NOT NULL DEFAULT x'', in_sync BLOB NOT NULL DEFAULT x'', seal BLOB NOT NULL DEFAULT x'00', placement BLOB NOT NULL DEFAULT x'000000',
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
	created_at    INTEGER NOT NULL, generation INTEGER NOT NULL DEFAULT 0,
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
CREATE TABLE groups (
	id            TEXT PRIMARY KEY,
	generation    INTEGER NOT NULL,
	protocol_type TEXT NOT NULL,
	since         INTEGER NOT NULL,
	size          INTEGER NOT NULL,
	members       BLOB NOT NULL
) STRICT;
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
CREATE TABLE slots (
	slot   INTEGER PRIMARY KEY,
	holder INTEGER NOT NULL,
	epoch  INTEGER NOT NULL
) STRICT;
CREATE TABLE wal (
	seq        INTEGER PRIMARY KEY,
	checkpoint INTEGER NOT NULL,
	body       BLOB NOT NULL
) STRICT;
CREATE TABLE documents (
	kind    TEXT NOT NULL,
	key     TEXT NOT NULL,
	version INTEGER NOT NULL,
	body    BLOB NOT NULL,
	PRIMARY KEY (kind, key)
) STRICT;
CREATE TABLE transactions (
	id         BLOB PRIMARY KEY,
	activity   INTEGER NOT NULL,
	updated_at INTEGER NOT NULL,
	body       BLOB NOT NULL
) STRICT;
CREATE INDEX transactions_active ON transactions (id) WHERE activity > 0;
