package postgres

import (
	"context"

	"github.com/strandline-io/strandline/gateway/control/internal/sqlstore"
)

// transactionStamp identifies the current transaction. A restored database reuses transaction IDs,
// so the stamp includes the transaction's start time in microseconds.
const transactionStamp = `(pg_current_xact_id()::text || '/' || extract(epoch FROM now())::text)`

// schema2 stamps each partition with the last transaction that changed its segments. A trigger
// maintains the stamp, so it also covers the writes of nodes that only know schema 1. The trigger
// cannot deadlock, because a transaction that writes segments holds the partition's lock or the
// exclusive metadata lock.
//
// The column's default must not be volatile. PostgreSQL would rewrite the table, which then appears
// empty to the open read transactions of other nodes.
const schema2 = `
ALTER TABLE partitions ADD COLUMN segments_version text NOT NULL DEFAULT ` + transactionStamp + `;
CREATE FUNCTION stamp_partition() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
	UPDATE partitions SET segments_version = DEFAULT
	WHERE topic = coalesce(NEW.topic, OLD.topic) AND idx = coalesce(NEW.idx, OLD.idx)
		AND segments_version <> ` + transactionStamp + `;
	RETURN NULL;
END $$;
CREATE TRIGGER stamp_partition AFTER INSERT OR UPDATE OR DELETE ON segments
	FOR EACH ROW EXECUTE FUNCTION stamp_partition();
UPDATE schema_version SET version = 2;
`

// allSegmentsSQL digests the stamps of all partitions. The segments of a deleted topic have no partition to
// stamp, so it adds those rows themselves, which have their own index.
const allSegmentsSQL = `SELECT count(*) || '/' || coalesce(sum(hashtextextended(item, 0)), 0) FROM (
	SELECT (topic, idx, segments_version)::text AS item FROM partitions
	UNION ALL SELECT s::text FROM segments s WHERE doomed = 1) items`

// AllSegmentsVersion implements [control.AllSegmentsVersion].
func (s *Store) AllSegmentsVersion(ctx context.Context) (version string, err error) {
	err = engine{s}.Read(ctx, "read the version of the segments", func(tx sqlstore.Tx) error {
		return tx.Query(allSegmentsSQL, nil, func(r sqlstore.Row) error {
			version = r.Text(0)
			return nil
		})
	})
	return version, err
}
