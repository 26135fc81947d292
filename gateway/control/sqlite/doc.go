// Package sqlite is the control database in one SQLite file: the shipped engine of a
// single node. The operations are in gateway/control/internal/sqlstore; this package
// provides their transactions, the schema and the file handling.
//
// One goroutine owns the only connection. It runs up to 256 queued mutations in one BEGIN
// IMMEDIATE transaction, each in its own savepoint, and acknowledges them after the commit. A
// successful mutation therefore survives power loss, and a failed one rolls back alone. Reads run
// between transactions, so nothing pins the write-ahead log and no shared memory is needed
// (locking_mode=EXCLUSIVE). The lock also keeps out programs such as sqlite3, which would remove
// the log. Dump reads an image of the pages on the caller's goroutine.
//
// All file operations go through tiers/fsys so that tests can inject crashes. A failed fsync
// leaves the on-disk state unknown and takes the store offline until it is reopened.
//
// Invariants: synchronous=FULL, WAL, one process per file (a lock file beside
// it), SQLite >= 3.51.3 (the WAL-reset bug). The tables are described in
// docs/internals/format/control-plane.md, and a golden test keeps docs/internals/format/control-plane.sql current.
package sqlite
