package model

import (
	"context"
	"maps"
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
	err := s.do(ctx, op, func() (err error) {
		if err := s.session(op, ses); err != nil {
			return err
		}
		u, err = txnstate.Apply(id, s.transactions[id], tables{s, op, ses}, edit, s.o.Now())
		if err != nil || u.Body == nil {
			return err
		}
		s.transactions[id] = u.Body
		for _, c := range u.Offsets {
			s.offsets[offsetKey{c.Group, c.Partition, c.Gen}] = c
		}
		return nil
	})
	return u.Row, err
}

// Transaction returns the row of a transactional ID.
func (s *Store) Transaction(ctx context.Context, id string) (r txnstate.Row, err error) {
	err = s.do(ctx, "read transaction", func() (err error) {
		r, err = txnstate.Decode(id, s.transactions[id])
		return err
	})
	return r, err
}

// Transactions returns the rows that have at least the given activity.
func (s *Store) Transactions(ctx context.Context, least txnstate.Activity) (out []txnstate.Row, err error) {
	err = s.do(ctx, "list transactions", func() (err error) {
		out, err = s.transactionRows(least)
		return err
	})
	return out, err
}

func (s *Store) transactionRows(least txnstate.Activity) (out []txnstate.Row, _ error) {
	for _, id := range slices.Sorted(maps.Keys(s.transactions)) {
		r, err := txnstate.Decode(id, s.transactions[id])
		if err != nil {
			return nil, err
		}
		if r.Activity() >= least {
			out = append(out, r)
		}
	}
	return out, nil
}

// ScanTransactions visits the rows whose ID is wanted.
func (s *Store) ScanTransactions(
	ctx context.Context, wanted func(id string) bool, visit func(txnstate.Row) error,
) error {
	rows, err := s.Transactions(ctx, txnstate.Idle)
	for _, r := range rows {
		if err == nil && wanted(r.ID) {
			err = visit(r)
		}
	}
	return err
}

// ExpireTransactions deletes the idle rows that last changed before a time.
func (s *Store) ExpireTransactions(ctx context.Context, ses control.Session, before time.Time) (left int64, err error) {
	const op = "expire transactional IDs"
	err = s.do(ctx, op, func() error {
		if err := s.session(op, ses); err != nil {
			return err
		}
		rows, err := s.transactionRows(txnstate.Idle)
		for _, r := range rows {
			if r.Activity() == txnstate.Idle && r.UpdatedMs < before.UnixMilli() {
				delete(s.transactions, r.ID)
			}
		}
		left = int64(len(s.transactions))
		return err
	})
	return left, err
}

// DrainTopic keeps new transactions out of a topic until a time.
func (s *Store) DrainTopic(ctx context.Context, ses control.Session, topic tiers.TopicID, until time.Time) error {
	const op = "drain topic"
	return s.do(ctx, op, func() error {
		err := s.session(op, ses)
		if err == nil && (until.IsZero() || until.After(s.drains[topic])) {
			s.drains[topic] = until
		}
		return err
	})
}

// tables implements txnstate.Tables under the store's lock.
type tables struct {
	s   *Store
	op  string
	ses control.Session
}

func (t tables) Partitions(ids []tiers.PartitionID) (map[tiers.PartitionID]control.Partition, error) {
	out := map[tiers.PartitionID]control.Partition{}
	for _, id := range ids {
		if p, ok := t.s.partition(id); ok {
			out[id] = p
		}
	}
	return out, nil
}

func (t tables) DrainsUntil(topic tiers.TopicID) (time.Time, error) { return t.s.drains[topic], nil }

func (t tables) Offsets(group string) (out []control.OffsetCommit, _ error) {
	for _, c := range t.s.offsets {
		if c.Group == group && t.s.current(c) {
			out = append(out, c)
		}
	}
	return out, nil
}

func (t tables) CheckSlot(name string) error { return t.s.coordinator(t.op, t.ses, name) }

func (t tables) AppendWAL(seq int64, entry []byte) error { return t.s.appendWAL(t.op, seq, entry) }
