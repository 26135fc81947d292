package sqlstore

import (
	"bytes"
	"context"
	"encoding/binary"
	"math"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/txnstate"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
)

var _ control.SealStore = (*Store)(nil)

// SwitchTopic applies edit to a topic's configs and partitions.
func (s *Store) SwitchTopic(ctx context.Context, ses control.Session, id tiers.TopicID, edit func(*control.Topic) error) (control.Topic, error) {
	return s.updateTopic(ctx, "switch topic", ses, id, func(tx txn, t *control.Topic) (bool, error) {
		before := t.Clone()
		resealed, err := t.Edit(edit)
		if err == nil {
			active := func() ([]txnstate.Row, error) { return readTransactions(tx, txnstate.InProgress) }
			err = txnstate.CheckSwitch(before, *t, active)
		}
		if err != nil {
			return false, err
		}
		for _, p := range resealed {
			err := tx.Exec(`UPDATE offsets SET "offset" = $3, epoch = $4 WHERE topic = $1 AND idx = $2 AND "offset" > $3`,
				id[:], int64(p.Index), int64(p.Seal.Offset), int64(p.Seal.RecordedEpoch()))
			if err != nil {
				return false, err
			}
		}
		for _, table := range []string{"configs", "partitions"} {
			if err := tx.Exec("DELETE FROM "+table+" WHERE topic = $1", id[:]); err != nil {
				return false, err
			}
		}
		if err := insertConfigs(tx, *t); err != nil {
			return false, err
		}
		return true, insertPartitions(tx, id, t.Partitions)
	})
}

// writeWAL runs f with the wal table locked and the session checked.
func (s *Store) writeWAL(ctx context.Context, op string, ses control.Session, f func(tx txn) error) error {
	return s.writeRows(ctx, op, "wal", []string{""}, func(tx txn) error {
		if err := checkSession(tx, op, ses); err != nil {
			return err
		}
		return f(tx)
	})
}

// AppendWAL stores the next entry of the WAL index.
func (s *Store) AppendWAL(ctx context.Context, ses control.Session, seq int64, entry []byte) error {
	const op = "append WAL entry"
	return s.writeWAL(ctx, op, ses, func(tx txn) error { return appendWAL(tx, op, seq, entry) })
}

func appendWAL(tx txn, op string, seq int64, entry []byte) error {
	last, err := tx.number("SELECT coalesce(max(seq), 0) FROM wal")
	if err != nil {
		return err
	}
	if seq == last+1 {
		return tx.Exec("INSERT INTO wal (seq, checkpoint, body) VALUES ($1, 0, $2)", seq, entry)
	}
	repeated, err := tx.exists("SELECT 1 FROM wal WHERE seq = $1 AND checkpoint = 0 AND body = $2", seq, entry)
	if err == nil && !repeated {
		err = tiers.E(tiers.Conflict, op, "", "write-ahead log index entry %d is out of sequence: the last stored entry is %d", seq, last)
	}
	return err
}

// ReadWAL returns the checkpoint and the entries that are newer than entry after.
func (s *Store) ReadWAL(ctx context.Context, after int64) (checkpoint []byte, entries [][]byte, err error) {
	err = s.read(ctx, "read WAL entries", func(tx txn) error {
		return tx.Query("SELECT checkpoint, body FROM wal WHERE seq > $1 ORDER BY seq", []any{after}, func(row Row) error {
			if body := bytes.Clone(row.Bytes(1)); row.Int(0) != 0 {
				checkpoint = body
			} else {
				entries = append(entries, body)
			}
			return nil
		})
	})
	return checkpoint, entries, err
}

// CheckpointWAL replaces the entries up to seq with a checkpoint.
func (s *Store) CheckpointWAL(ctx context.Context, ses control.Session, seq int64, checkpoint []byte) error {
	return s.writeWAL(ctx, "store WAL checkpoint", ses, func(tx txn) error {
		if newer, err := tx.exists("SELECT 1 FROM wal WHERE seq > $1 AND checkpoint = 1", seq); err != nil || newer {
			return err
		}
		if err := tx.Exec("DELETE FROM wal WHERE seq <= $1", seq); err != nil {
			return err
		}
		return tx.Exec("INSERT INTO wal (seq, checkpoint, body) VALUES ($1, 1, $2)", seq, checkpoint)
	})
}

// encodeSeal encodes the phase and, for a sealed partition, the seal, the object-first epoch, the
// recorded lineage and the lost ranges.
func encodeSeal(s seal.State) []byte {
	b := []byte{byte(s.Phase)}
	if !s.Sealed() {
		return b
	}
	b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(s.Offset)), uint64(s.Epoch))
	b = binary.AppendUvarint(appendString(b, string(encodeLineage(s.Lineage))), uint64(len(s.Lost)))
	for _, r := range s.Lost {
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(r.From)), uint64(r.End))
	}
	return b
}

func (r *reader) seal() seal.State {
	s := seal.State{Phase: seal.Phase(r.uvarint(uint64(seal.Native)))}
	if !s.Sealed() {
		return s
	}
	s.Offset, s.Epoch = tiers.Offset(r.uvarint(math.MaxInt64)), tiers.LeaderEpoch(r.uvarint(math.MaxInt32))
	if lineage, err := decodeLineage(r.bytes(math.MaxInt32)); r.err == nil {
		s.Lineage, r.err = append(s.Lineage, lineage...), err
	}
	for range r.count(math.MaxInt32, 2) {
		s.Lost = append(s.Lost, seal.Range{From: tiers.Offset(r.uvarint(math.MaxInt64)), End: tiers.Offset(r.uvarint(math.MaxInt64))})
	}
	return s
}
