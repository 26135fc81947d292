package sqlstore

import (
	"bytes"
	"context"
	"io"

	"github.com/strandline-io/strandline/gateway/control"
)

// Keys of the meta table. An adapter may add its own.
const (
	keyCluster  = "cluster"       // cluster ID
	keyRev      = "rev"           // revision of the last change
	keyFloor    = "floor"         // revision of the last trimmed change
	keyProducer = "next_producer" // next producer ID
	keyEpoch    = "next_epoch"    // initial leader epoch of new partitions; 0 if missing
	keySecret   = "secret"        // cluster secret
	keyBegun    = "snapshots"     // number of snapshots started; 0 if missing
	keyEnded    = "last_snapshot" // last snapshot known to be in the bucket; 0 if missing

	keySkipped   = "skipped_epochs" // control.ClusterRecord.SkippedEpochs; 0 if missing
	keySkippedAt = "skipped_at"     // control.ClusterRecord.SkippedAt in microseconds; missing before the first gap
)

// Initialize writes a new cluster ID and the initial counters to an empty database.
func Initialize(t Tx, rand io.Reader) error {
	tx := txn{t}
	id, err := control.RandomID(rand)
	if err != nil {
		return err
	}
	if err := setCluster(tx, id.String()); err != nil {
		return err
	}
	for _, key := range []string{keyRev, keyFloor, keyProducer} {
		if err := tx.Exec("INSERT INTO meta (key, value) VALUES ($1, $2)", key, int64(0)); err != nil {
			return err
		}
	}
	return nil
}

// EnsureSecret generates the cluster secret if the database has none.
func EnsureSecret(t Tx, rand io.Reader) error {
	tx := txn{t}
	old, err := readSecret(tx)
	if err != nil || old != nil {
		return err
	}
	secret, err := control.RandomSecret(rand)
	if err != nil {
		return err
	}
	return setSecret(tx, secret)
}

// Cluster returns the cluster id.
func (s *Store) Cluster(ctx context.Context) (id string, err error) {
	err = s.read(ctx, "read cluster id", func(tx txn) (err error) {
		id, err = readCluster(tx)
		return err
	})
	return id, err
}

func readCluster(tx txn) (id string, err error) {
	_, err = tx.one("SELECT "+tx.Dialect().MetaText+" FROM meta WHERE key = $1", []any{keyCluster}, func(row Row) error {
		id = row.Text(0)
		return nil
	})
	return id, err
}

func setCluster(tx txn, id string) error {
	return tx.Exec(upsert("meta", "key", "key, "+tx.Dialect().MetaText), keyCluster, id)
}

// Secret returns the cluster secret.
func (s *Store) Secret(ctx context.Context) (out []byte, err error) {
	err = s.read(ctx, "read cluster secret", func(tx txn) (err error) {
		out, err = readSecret(tx)
		return err
	})
	return out, err
}

func readSecret(tx txn) (out []byte, err error) {
	_, err = tx.one("SELECT "+tx.Dialect().MetaBytes+" FROM meta WHERE key = $1", []any{keySecret}, func(row Row) error {
		out = bytes.Clone(row.Bytes(0))
		return nil
	})
	return out, err
}

func setSecret(tx txn, secret []byte) error {
	return tx.Exec(upsert("meta", "key", "key, "+tx.Dialect().MetaBytes), keySecret, secret)
}

func meta(tx txn, key string) (int64, error) {
	return tx.number("SELECT value FROM meta WHERE key = $1", key)
}

func setMeta(tx txn, key string, v int64) error {
	return tx.Exec("UPDATE meta SET value = $1 WHERE key = $2", v, key)
}

// metaOrZero reads a counter that may be missing.
func metaOrZero(tx txn, key string) (int64, error) {
	return tx.number("SELECT coalesce(max(value), 0) FROM meta WHERE key = $1", key)
}

// raiseMeta raises a counter to at least v, creating it if necessary.
func raiseMeta(tx txn, key string, v int64) error {
	return tx.Exec("INSERT INTO meta (key, value) VALUES ($1, $2) ON CONFLICT (key) DO UPDATE SET value = excluded.value WHERE meta.value < excluded.value", key, v)
}
