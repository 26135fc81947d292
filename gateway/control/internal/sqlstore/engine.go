package sqlstore

import "context"

// Engine runs transactions on one database. It is safe for concurrent use.
//
// Both methods return a *tiers.Error from f to the caller, setting its Op to op if it is empty,
// and translate any other error into a *tiers.Error. Neither returns while f is running.
type Engine interface {
	// Read calls f at most once, on a consistent snapshot of durable data.
	Read(ctx context.Context, op string, f func(Tx) error) error
	// Write applies f atomically and returns nil only after its changes are durable. If f fails,
	// its changes are rolled back. Write may call f again after a rollback.
	Write(ctx context.Context, op string, f func(Tx) error) error
}

// Tx is an open transaction. Statements number their parameters $1, $2 and so on, and contain no
// other dollar sign. Arguments have type int64, string or []byte; a nil slice is empty, not NULL.
type Tx interface {
	// Exec runs a statement that returns no rows.
	Exec(sql string, args ...any) error
	// Query calls f for each result row and stops at the first error. f must not use the Tx.
	Query(sql string, args []any, f func(Row) error) error
	// Lock locks the row of table that key names until the transaction ends. The row need not
	// exist, and the lock is advisory: it only blocks other calls of Lock. Later statements see
	// the changes of previous holders. An engine that serializes all writes does nothing.
	Lock(mode LockMode, table, key string) error
	// Dialect describes the engine's schema.
	Dialect() Dialect
}

// Row is a result row, with columns numbered from 0. The Row and the slices that Bytes returns are
// valid only until the Query callback returns.
type Row interface {
	Int(col int) int64
	Text(col int) string
	Bytes(col int) []byte
}

// LockMode is the strength of a row lock.
type LockMode int

// A row has either one Exclusive holder or any number of Shared holders.
const (
	Exclusive LockMode = iota
	Shared
)

// Dialect holds the differences between the engines' schemas.
type Dialect struct {
	// MetaText and MetaBytes name the columns of the meta table that hold text and binary values.
	// Integers are always in the column "value", which in SQLite holds all three types.
	MetaText, MetaBytes string
	// KeyFunction, if set, is applied to group IDs in unique indexes, which cannot hold long keys.
	KeyFunction string
}

const (
	opDeleteTopic   = "delete topic"
	opPurge         = "purge"
	opRaiseLogStart = "raise log start"
	opSetConfigs    = "set configs"
)

// FreesSpace reports whether committing op can allow local log files to be deleted. An engine that
// shares a full disk with the logs spends its reserved space only on these operations.
func FreesSpace(op string) bool {
	switch op {
	case opDeleteTopic, opPurge, opRaiseLogStart, opSetConfigs:
		return true
	}
	return false
}

type yieldingKey struct{}

// yielding marks a write of the given number of rows that clients can request faster than the database
// commits it.
func yielding(ctx context.Context, rows int) context.Context {
	return context.WithValue(ctx, yieldingKey{}, rows)
}

// Yields reports whether a write must leave room for others, and its number of rows. Elections and
// topic changes wait for all writes in progress, so an engine limits the number and size of these.
func Yields(ctx context.Context) (rows int, ok bool) {
	rows, ok = ctx.Value(yieldingKey{}).(int)
	return rows, ok
}
