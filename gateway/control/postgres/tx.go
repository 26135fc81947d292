package postgres

import (
	"context"
	"encoding/binary"
	"hash/crc32"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/strandline-io/strandline/gateway/control/internal/sqlstore"
)

// maxQueued limits the statements that are sent in one round trip.
const maxQueued = 2000

// tx implements sqlstore.Tx. Statements without a result are queued and sent with the next query.
type tx struct {
	ctx   context.Context //nolint:containedctx // of this transaction
	s     *Store
	conn  *pgx.Conn
	queue pgx.Batch
}

// transact calls f with a connection, and rolls back a transaction that f leaves open.
func (s *Store) transact(ctx context.Context, f func(*tx) error) error {
	return s.use(ctx, s.pool, func(conn *pgx.Conn) error {
		err := f(&tx{ctx: ctx, s: s, conn: conn})
		if conn.PgConn().TxStatus() != 'I' {
			_, _ = conn.Exec(ctx, "ROLLBACK") // if this fails, the pool closes the connection
		}
		return err
	})
}

// add queues a statement. Strings are sent as bytea, and no argument is NULL.
func (t *tx) add(sql string, args ...any) *pgx.QueuedQuery {
	args = slices.Clone(args)
	for i, arg := range args {
		switch v := arg.(type) {
		case string:
			args[i] = append([]byte{}, v...)
		case []byte:
			args[i] = append([]byte{}, v...)
		}
	}
	return t.queue.Queue(sql, args...)
}

func (t *tx) flush() error {
	batch := t.queue
	t.queue = pgx.Batch{}
	return t.conn.SendBatch(t.ctx, &batch).Close()
}

// commit sends the queued statements and COMMIT.
func (t *tx) commit() error {
	t.add("COMMIT")
	return committing(t.conn, t.flush)
}

func (t *tx) Exec(sql string, args ...any) error {
	if t.add(sql, args...); t.queue.Len() < maxQueued {
		return nil
	}
	return t.flush()
}

func (t *tx) Query(sql string, args []any, f func(sqlstore.Row) error) error {
	var failed error
	t.add(sql, args...).Query(func(rows pgx.Rows) error {
		for failed == nil && rows.Next() {
			failed = f(row(rows.RawValues()))
		}
		return rows.Err()
	})
	if err := t.flush(); err != nil {
		return err
	}
	return failed
}

func (t *tx) Lock(mode sqlstore.LockMode, table, key string) error {
	sql := "SELECT pg_advisory_xact_lock($1, $2)"
	if mode == sqlstore.Shared {
		sql = "SELECT pg_advisory_xact_lock_shared($1, $2)"
	}
	t.add(sql, lockKey(t.s.schema), lockKey(table+"/"+key))
	if table == "meta" && mode == sqlstore.Exclusive { // NOTIFY is too slow for the frequent writes
		t.add("SELECT pg_notify(current_schema(), '')")
	}
	return nil
}

// lockKey returns one half of an advisory lock's key. A collision only causes a needless wait.
func lockKey(name string) int32 { return int32(crc32.ChecksumIEEE([]byte(name)) >> 1) }

func (*tx) Dialect() sqlstore.Dialect {
	return sqlstore.Dialect{MetaText: "data", MetaBytes: "data", KeyFunction: "sha256"}
}

// row implements sqlstore.Row on values in the binary format.
type row [][]byte

func (r row) Int(col int) int64 {
	if len(r[col]) == 4 {
		return int64(int32(binary.BigEndian.Uint32(r[col])))
	}
	return int64(binary.BigEndian.Uint64(r[col]))
}

func (r row) Text(col int) string  { return string(r[col]) }
func (r row) Bytes(col int) []byte { return r[col] }
