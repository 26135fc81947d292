package model

import (
	"bytes"
	"context"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/txnstate"
	"github.com/strandline-io/strandline/tiers"
)

var _ control.SealStore = (*Store)(nil)

// walIndex is the stored form of the WAL index.
type walIndex struct {
	base       int64 // the last entry in checkpoint
	checkpoint []byte
	entries    [][]byte // after base
}

// after returns the entries after number seq.
func (w *walIndex) after(seq int64) [][]byte {
	return w.entries[min(max(seq-w.base, 0), int64(len(w.entries))):]
}

// SwitchTopic applies edit to a topic's configs and partitions.
func (s *Store) SwitchTopic(ctx context.Context, ses control.Session, id tiers.TopicID, edit func(*control.Topic) error) (control.Topic, error) {
	return s.edit(ctx, "switch topic", ses, id, func(t *control.Topic) (bool, error) {
		before := t.Clone()
		resealed, err := t.Edit(edit)
		if err == nil {
			active := func() ([]txnstate.Row, error) { return s.transactionRows(txnstate.InProgress) }
			err = txnstate.CheckSwitch(before, *t, active)
		}
		for _, p := range resealed {
			for k, c := range s.offsets {
				if k.partition == (tiers.PartitionID{Topic: id, Index: p.Index}) && c.Offset > p.Seal.Offset {
					c.Offset, c.Epoch = p.Seal.Offset, p.Seal.RecordedEpoch()
					s.offsets[k] = c
				}
			}
		}
		*t = t.Clone()
		return true, err
	})
}

// AppendWAL stores the next entry of the WAL index.
func (s *Store) AppendWAL(ctx context.Context, ses control.Session, seq int64, entry []byte) error {
	const op = "append WAL entry"
	return s.do(ctx, op, func() error {
		if err := s.session(op, ses); err != nil {
			return err
		}
		return s.appendWAL(op, seq, entry)
	})
}

func (s *Store) appendWAL(op string, seq int64, entry []byte) error {
	switch last := s.wal.base + int64(len(s.wal.entries)); {
	case seq == last+1:
		s.wal.entries = append(s.wal.entries, bytes.Clone(entry))
	case seq <= s.wal.base || seq > last || !bytes.Equal(s.wal.after(seq - 1)[0], entry):
		return tiers.E(tiers.Conflict, op, "", "write-ahead log index entry %d is out of sequence: the last stored entry is %d", seq, last)
	}
	return nil
}

// ReadWAL returns the checkpoint and the entries that are newer than entry after.
func (s *Store) ReadWAL(ctx context.Context, after int64) (checkpoint []byte, entries [][]byte, err error) {
	err = s.do(ctx, "read WAL entries", func() error {
		if after < s.wal.base {
			checkpoint = bytes.Clone(s.wal.checkpoint)
		}
		for _, e := range s.wal.after(after) {
			entries = append(entries, bytes.Clone(e))
		}
		return nil
	})
	return checkpoint, entries, err
}

// CheckpointWAL replaces the entries up to seq with a checkpoint.
func (s *Store) CheckpointWAL(ctx context.Context, ses control.Session, seq int64, checkpoint []byte) error {
	const op = "store WAL checkpoint"
	return s.do(ctx, op, func() error {
		err := s.session(op, ses)
		if err == nil && seq >= s.wal.base {
			s.wal = walIndex{seq, bytes.Clone(checkpoint), s.wal.after(seq)}
		}
		return err
	})
}
