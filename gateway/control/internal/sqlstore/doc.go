// Package sqlstore implements the control database's operations for any SQL database. An adapter
// embeds [Store] and supplies an [Engine], the schema, Dump (using [ReadState]), Err and Close.
// Every exported method of Store therefore becomes part of the adapter's public API. The database
// owns all state; docs/internals/format/control-plane.md describes the tables.
//
// # SQL
//
// Statements use only syntax that SQLite and PostgreSQL share: upserts name their conflict target,
// reserved words ("end", "offset") are quoted, and flags are the integers 0 and 1. The schema must
// provide 64-bit integers. Strings must sort bytewise and may contain NUL or invalid UTF-8, so
// PostgreSQL has to store them as bytea.
//
// # Locking
//
// Every write first takes the metadata lock. Most hold it exclusively, so revisions commit in
// order. Frequent writes that change only segments, offsets or groups hold it in shared mode,
// which keeps their session, slot and fence checks valid until they commit. They then lock either
// one partition or their groups in sorted order, so writes cannot deadlock.
package sqlstore
