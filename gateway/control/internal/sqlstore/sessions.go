package sqlstore

import (
	"context"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// OpenSession registers a node, fences its previous session and increments the leader epoch of each
// partition that it leads.
func (s *Store) OpenSession(ctx context.Context, node tiers.NodeID) (out control.Session, err error) {
	const op = "open session"
	err = s.write(ctx, op, func(tx txn) (err error) {
		if node < 0 {
			return tiers.E(tiers.InvalidRequest, op, "", "node id %d is negative", node)
		}
		epoch, err := tx.number("INSERT INTO nodes (node, epoch) VALUES ($1, 1) ON CONFLICT (node) DO UPDATE SET epoch = nodes.epoch + 1 RETURNING epoch", int64(node))
		if err != nil {
			return err
		}
		out = control.Session{Node: node, Epoch: epoch}
		if err := tx.Exec("UPDATE partitions SET epoch = epoch + 1 WHERE leader = $1", int64(node)); err != nil {
			return err
		}
		return publishLeaderEpochs(tx, node)
	})
	if err != nil {
		return control.Session{}, err
	}
	return out, nil
}

func checkSession(tx txn, op string, ses control.Session) error {
	var epoch int64
	_, err := tx.one("SELECT epoch FROM nodes WHERE node = $1", []any{int64(ses.Node)}, func(row Row) error {
		epoch = row.Int(0)
		return nil
	})
	if err != nil {
		return err
	}
	return control.CheckSession(op, ses, epoch)
}

// ProducerIDs reserves n consecutive producer IDs and returns the first.
func (s *Store) ProducerIDs(ctx context.Context, ses control.Session, n int64) (first int64, err error) {
	const op = "reserve producer ids"
	err = s.write(ctx, op, func(tx txn) (err error) {
		if err = checkSession(tx, op, ses); err != nil {
			return err
		}
		if first, err = meta(tx, keyProducer); err != nil {
			return err
		}
		if err := control.CheckProducerBlock(first, n); err != nil {
			return err
		}
		return setMeta(tx, keyProducer, first+n)
	})
	if err != nil {
		return 0, err
	}
	return first, nil
}

// Surpass raises all leader epochs to at least e and the next producer ID to at least producer.
func (s *Store) Surpass(ctx context.Context, e tiers.LeaderEpoch, producer int64) error {
	return s.write(ctx, "raise leader epochs", func(tx txn) error {
		if err := tx.Exec("UPDATE partitions SET epoch = $1 WHERE epoch < $1", int64(e)); err != nil {
			return err
		}
		if err := raiseEpoch(tx, e); err != nil {
			return err
		}
		return raiseMeta(tx, keyProducer, producer)
	})
}

// AdvanceAfterLoss skips the leader epochs and producer IDs that lost transactions may have
// assigned. The caller must have exclusive access to the database.
func AdvanceAfterLoss(t Tx) error {
	tx := txn{t}
	if err := tx.Exec("UPDATE partitions SET epoch = epoch + $1", int64(control.EpochGap)); err != nil {
		return err
	}
	e, err := metaOrZero(tx, keyEpoch)
	if err != nil {
		return err
	}
	if err := raiseMeta(tx, keyEpoch, e+control.EpochGap); err != nil {
		return err
	}
	return tx.Exec("UPDATE meta SET value = value + $1 WHERE key = $2", int64(control.ProducerGap), keyProducer)
}
