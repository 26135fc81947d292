package sqlstore

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/txnstate"
	"github.com/strandline-io/strandline/tiers"
)

var _ txnstate.Store = (*Store)(nil)

// UpdateTransaction applies edit to the row of a transactional ID.
func (s *Store) UpdateTransaction(
	ctx context.Context, ses control.Session, id string, edit txnstate.Edit,
) (txnstate.Row, error) {
	const op = "update transaction"
	var u txnstate.Update
	err := s.writeRows(ctx, op, "transactions", []string{id}, func(tx txn) error {
		if err := checkSession(tx, op, ses); err != nil {
			return err
		}
		body, err := readTransaction(tx, id)
		if err != nil {
			return err
		}
		if u, err = txnstate.Apply(id, body, tables{tx, op, ses}, edit, s.o.Now()); err != nil || u.Body == nil {
			return err
		}
		for _, c := range u.Offsets {
			if err := insertOffset(tx, c); err != nil {
				return err
			}
		}
		return writeTransaction(tx, &u.Row, u.Body)
	})
	return u.Row, err
}

func writeTransaction(tx txn, r *txnstate.Row, body []byte) error {
	return tx.Exec(upsert("transactions", "id", "id, activity, updated_at, body"),
		[]byte(r.ID), int64(r.Activity()), r.UpdatedMs, body)
}

// transactionsPage is the most rows that one database transaction handles in bulk.
const transactionsPage = 10_000

// ClearTransactions deletes all rows, such as those of a failed import.
func (s *Store) ClearTransactions(ctx context.Context) error {
	return s.write(ctx, "delete transactional IDs", func(tx txn) error { return tx.Exec("DELETE FROM transactions") })
}

// LoadTransactions stores the rows of another database as they are. It can be repeated.
func (s *Store) LoadTransactions(ctx context.Context, rows []txnstate.Row) error {
	for page := range slices.Chunk(rows, transactionsPage) {
		err := s.write(ctx, "load transactional IDs", func(tx txn) error {
			for _, r := range page {
				body, err := json.Marshal(r)
				if err == nil {
					err = writeTransaction(tx, &r, body)
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func readTransaction(tx txn, id string) (body []byte, err error) {
	_, err = tx.one("SELECT body FROM transactions WHERE id = $1", []any{[]byte(id)}, func(row Row) error {
		body = bytes.Clone(row.Bytes(0))
		return nil
	})
	return body, err
}

// Transaction returns the row of a transactional ID.
func (s *Store) Transaction(ctx context.Context, id string) (r txnstate.Row, err error) {
	err = s.read(ctx, "read transaction", func(tx txn) error {
		body, err := readTransaction(tx, id)
		if err == nil {
			r, err = txnstate.Decode(id, body)
		}
		return err
	})
	return r, err
}

// Transactions returns the rows that have at least the given activity.
func (s *Store) Transactions(ctx context.Context, least txnstate.Activity) (out []txnstate.Row, err error) {
	err = s.read(ctx, "list transactions", func(tx txn) (err error) {
		out, err = readTransactions(tx, least)
		return err
	})
	return out, err
}

func readTransactions(tx txn, least txnstate.Activity) (out []txnstate.Row, err error) {
	where := "" // the condition of the partial index must be literal
	if least > txnstate.Idle {
		where = fmt.Sprintf("WHERE activity > 0 AND activity >= %d", least)
	}
	err = tx.Query("SELECT id, body FROM transactions "+where+" ORDER BY id", nil, func(row Row) error {
		r, err := txnstate.Decode(string(row.Bytes(0)), row.Bytes(1))
		out = append(out, r)
		return err
	})
	return out, err
}

// ScanTransactions visits the rows whose ID is wanted, a page at a time.
func (s *Store) ScanTransactions(
	ctx context.Context, wanted func(id string) bool, visit func(txnstate.Row) error,
) error {
	const query = "SELECT id, body FROM transactions WHERE id >= $1 ORDER BY id LIMIT $2"
	for from, seen := "\x00", transactionsPage; seen == transactionsPage; {
		var page []txnstate.Row
		var last string
		err := s.read(ctx, "list transactions", func(tx txn) error {
			page, seen = nil, 0
			return tx.Query(query, []any{[]byte(from), int64(transactionsPage)}, func(row Row) error {
				last, seen = string(row.Bytes(0)), seen+1
				if !wanted(last) {
					return nil
				}
				r, err := txnstate.Decode(last, row.Bytes(1))
				page = append(page, r)
				return err
			})
		})
		for i := 0; err == nil && i < len(page); i++ {
			err = visit(page[i])
		}
		if err != nil {
			return err
		}
		from = last + "\x00"
	}
	return nil
}

// ExpireTransactions deletes the idle rows that last changed before a time. There can be millions of
// rows, so it reads a page at a time, and writes only for a page that has such a row.
func (s *Store) ExpireTransactions(ctx context.Context, ses control.Session, before time.Time) (left int64, _ error) {
	const (
		op     = "expire transactional IDs"
		query  = "SELECT id, activity, updated_at FROM transactions WHERE id >= $1 ORDER BY id LIMIT $2"
		remove = "DELETE FROM transactions WHERE id >= $1 AND id <= $2 AND activity = 0 AND updated_at < $3"
	)
	for from, seen := []byte{0}, transactionsPage; seen == transactionsPage; {
		var last []byte
		var expired int
		err := s.read(ctx, op, func(tx txn) error {
			seen, expired = 0, 0
			return tx.Query(query, []any{from, int64(transactionsPage)}, func(row Row) error {
				last, seen = append(last[:0], row.Bytes(0)...), seen+1
				if txnstate.Activity(row.Int(1)) == txnstate.Idle && row.Int(2) < before.UnixMilli() {
					expired++
				}
				return nil
			})
		})
		if err == nil && expired > 0 {
			err = s.writeRows(ctx, op, "transactions", []string{""}, func(tx txn) error {
				if err := checkSession(tx, op, ses); err != nil {
					return err
				}
				return tx.Exec(remove, from, last, before.UnixMilli())
			})
		}
		if err != nil {
			return 0, err
		}
		left, from = left+int64(seen-expired), append(last, 0)
	}
	return left, nil
}

// drainKey is the key in the meta table that holds the end of a topic's drain.
func drainKey(topic tiers.TopicID) string { return "drain/" + topic.Hex() }

// DrainTopic keeps new transactions out of a topic until a time.
func (s *Store) DrainTopic(ctx context.Context, ses control.Session, topic tiers.TopicID, until time.Time) error {
	const op = "drain topic"
	return s.write(ctx, op, func(tx txn) error {
		if err := checkSession(tx, op, ses); err != nil {
			return err
		}
		if until.IsZero() {
			return tx.Exec("DELETE FROM meta WHERE key = $1", drainKey(topic))
		}
		return raiseMeta(tx, drainKey(topic), until.UnixMilli())
	})
}

// tables implements txnstate.Tables. The shared metadata lock keeps topics and slots unchanged.
type tables struct {
	tx  txn
	op  string
	ses control.Session
}

// Partitions reads one range of rows for each topic.
func (t tables) Partitions(ids []tiers.PartitionID) (map[tiers.PartitionID]control.Partition, error) {
	const query = "SELECT idx, gen, epoch, first_epoch, seal FROM partitions WHERE topic = $1 AND idx BETWEEN $2 AND $3"
	out, indexes := map[tiers.PartitionID]control.Partition{}, map[tiers.TopicID][]int64{}
	for _, id := range ids {
		indexes[id.Topic] = append(indexes[id.Topic], int64(id.Index))
	}
	for topic, some := range indexes {
		err := t.tx.Query(query, []any{topic[:], slices.Min(some), slices.Max(some)}, func(row Row) error {
			r := reader{b: row.Bytes(4)}
			p := control.Partition{
				Index: int32(row.Int(0)), Gen: tiers.HistoryGen(row.Int(1)), Epoch: tiers.LeaderEpoch(row.Int(2)),
				FirstEpoch: tiers.LeaderEpoch(row.Int(3)), Seal: r.seal(),
			}
			if out[tiers.PartitionID{Topic: topic, Index: p.Index}] = p; r.err != nil {
				return corruptRow("partitions", r.err)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return out, nil
}

func (t tables) DrainsUntil(topic tiers.TopicID) (time.Time, error) {
	ms, err := metaOrZero(t.tx, drainKey(topic))
	return time.UnixMilli(ms), err
}

func (t tables) Offsets(group string) (out []control.OffsetCommit, err error) {
	if err := t.tx.Lock(Exclusive, "groups", group); err != nil {
		return nil, err
	}
	err = t.tx.Query("SELECT "+offsetColumns+fromCurrentOffsets+"WHERE o.group_id = $1", []any{group}, func(row Row) error {
		out = append(out, scanOffset(row))
		return nil
	})
	return out, err
}

func (t tables) CheckSlot(name string) error { return checkSlot(t.tx, t.op, t.ses, name) }

func (t tables) AppendWAL(seq int64, entry []byte) error {
	if err := t.tx.Lock(Exclusive, "wal", ""); err != nil {
		return err
	}
	return appendWAL(t.tx, t.op, seq, entry)
}
