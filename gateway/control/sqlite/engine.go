package sqlite

import (
	"context"

	"github.com/ncruces/go-sqlite3"

	"github.com/strandline-io/strandline/gateway/control/internal/sqlstore"
)

// engine implements sqlstore.Engine on the group-commit writer.
type engine struct{ s *Store }

func (e engine) Read(ctx context.Context, op string, f func(sqlstore.Tx) error) error {
	return e.s.do(ctx, op, false, func(d *db) error { return f(tx{d}) })
}

func (e engine) Write(ctx context.Context, op string, f func(sqlstore.Tx) error) error {
	return e.s.do(ctx, op, true, func(d *db) error { return f(tx{d}) })
}

// tx implements sqlstore.Tx on a connection.
type tx struct{ d *db }

func (t tx) Exec(sql string, args ...any) error { return t.d.exec(sql, args...) }

func (t tx) Query(sql string, args []any, f func(sqlstore.Row) error) error {
	return t.d.each(sql, args, func(st *sqlite3.Stmt) error { return f(row{st}) })
}

// Lock does nothing, because one goroutine runs all transactions.
func (tx) Lock(sqlstore.LockMode, string, string) error { return nil }

func (tx) Dialect() sqlstore.Dialect { return sqlstore.Dialect{MetaText: "value", MetaBytes: "value"} }

// row implements sqlstore.Row on a statement's current row.
type row struct{ st *sqlite3.Stmt }

func (r row) Int(col int) int64    { return r.st.ColumnInt64(col) }
func (r row) Text(col int) string  { return r.st.ColumnText(col) }
func (r row) Bytes(col int) []byte { return r.st.ColumnRawBlob(col) }
