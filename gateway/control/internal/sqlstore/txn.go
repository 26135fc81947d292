package sqlstore

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/advice"
	"github.com/strandline-io/strandline/tiers"
)

// txn adds query shorthands to a Tx.
type txn struct{ Tx }

// one calls f for the first row and reports whether there was one.
func (tx txn) one(sql string, args []any, f func(row Row) error) (found bool, err error) {
	err = tx.Query(sql, args, func(row Row) error {
		if found {
			return nil
		}
		found = true
		return f(row)
	})
	return found, err
}

// number returns the first column of the first row.
func (tx txn) number(sql string, args ...any) (n int64, err error) {
	found, err := tx.one(sql, args, func(row Row) error {
		n = row.Int(0)
		return nil
	})
	if err == nil && !found {
		err = fmt.Errorf("query %q returned no row", sql)
	}
	return n, err
}

// exists reports whether the query returns a row.
func (tx txn) exists(sql string, args ...any) (bool, error) {
	return tx.one(sql, args, func(Row) error { return nil })
}

// longKey returns the expression under which a unique index holds a column of unbounded length.
func (tx txn) longKey(column string) string {
	if f := tx.Dialect().KeyFunction; f != "" {
		return f + "(" + column + ")"
	}
	return column
}

// upsert builds a statement that inserts a row or overwrites the row with the same key. key and
// columns are lists separated by ", ". The statement has one parameter for each of columns.
func upsert(table, key, columns string) string {
	var params, updates []string
	keys := strings.Split(key, ", ")
	for i, col := range strings.Split(columns, ", ") {
		params = append(params, fmt.Sprintf("$%d", i+1))
		if !slices.Contains(keys, col) {
			updates = append(updates, col+" = excluded."+col)
		}
	}
	return fmt.Sprintf("INSERT INTO %s (%s) VALUES (%s) ON CONFLICT (%s) DO UPDATE SET %s",
		table, columns, strings.Join(params, ", "), key, strings.Join(updates, ", "))
}

// flag returns the stored form of b.
func flag(b bool) int64 {
	if b {
		return 1
	}
	return 0
}

func topicID(row Row, col int) (id tiers.TopicID) {
	copy(id[:], row.Bytes(col))
	return id
}

func instant(row Row, col int) time.Time { return time.UnixMilli(row.Int(col)).UTC() }

// RebuildAdvice is the remedy that errors give for a corrupt control database.
const RebuildAdvice = "run `strandline recover`, which recreates the control database from the bucket and keeps " +
	"the local records"

// corruptRow returns the error for a row that cannot be decoded.
func corruptRow(table string, err error) error {
	return advice.RecoverBy(tiers.E(tiers.StorageFailed, "", "table "+table, "a row is corrupt: %w", err), RebuildAdvice)
}
