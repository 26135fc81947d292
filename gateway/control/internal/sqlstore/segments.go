package sqlstore

import (
	"context"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

const segmentColumns = `id, topic, idx, gen, base, "end", epochs, state, max_timestamp, size, meta_size, crc32c, has_aborted, copier_epoch, copier, created_at, generation`

func scanSegment(row Row) (tiers.RemoteSegment, error) {
	s := tiers.RemoteSegment{
		Partition:    tiers.PartitionID{Topic: topicID(row, 1), Index: int32(row.Int(2))},
		Gen:          tiers.HistoryGen(row.Int(3)),
		Base:         tiers.Offset(row.Int(4)),
		End:          tiers.Offset(row.Int(5)),
		State:        tiers.SegmentState(row.Int(7)),
		MaxTimestamp: row.Int(8),
		Size:         row.Int(9),
		MetaSize:     row.Int(10),
		CRC32C:       uint32(row.Int(11)),
		HasAborted:   row.Int(12) != 0,
		CopierEpoch:  tiers.LeaderEpoch(row.Int(13)),
		Copier:       tiers.NodeID(row.Int(14)),
		CreatedAt:    instant(row, 15),
		Generation:   row.Int(16),
	}
	copy(s.ID[:], row.Bytes(0))
	var err error
	if s.Epochs, err = decodeLineage(row.Bytes(6)); err != nil {
		return s, corruptRow("segments", err)
	}
	return s, nil
}

// readSegments returns the segments selected by rest, the SQL that follows the FROM clause.
func readSegments(tx txn, rest string, args ...any) (out []tiers.RemoteSegment, err error) {
	err = tx.Query("SELECT "+segmentColumns+" FROM segments "+rest, args, func(row Row) error {
		s, serr := scanSegment(row)
		if serr == nil {
			out = append(out, s)
		}
		return serr
	})
	return out, err
}

// readSegment returns the segment with the given ID, or nil if there is none.
func readSegment(tx txn, id tiers.SegmentID) (*tiers.RemoteSegment, error) {
	rows, err := readSegments(tx, "WHERE id = $1", id[:])
	if err != nil || len(rows) == 0 {
		return nil, err
	}
	return &rows[0], nil
}

func insertSegment(tx txn, s tiers.RemoteSegment, doomed bool) error {
	return tx.Exec("INSERT INTO segments ("+segmentColumns+", doomed) VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15, $16, $17, $18)",
		s.ID[:], s.Partition.Topic[:], int64(s.Partition.Index), int64(s.Gen), int64(s.Base), int64(s.End), encodeLineage(s.Epochs), int64(s.State),
		s.MaxTimestamp, s.Size, s.MetaSize, int64(s.CRC32C), flag(s.HasAborted), int64(s.CopierEpoch), int64(s.Copier), s.CreatedAt.UnixMilli(), s.Generation, flag(doomed))
}

// Segments returns the remote segments of one history generation of a partition.
func (s *Store) Segments(ctx context.Context, id tiers.PartitionID, gen tiers.HistoryGen) (out []tiers.RemoteSegment, err error) {
	const op = "list segments"
	err = s.read(ctx, op, func(tx txn) (err error) {
		_, _, ok, err := readPartition(tx, id)
		if err != nil {
			return err
		}
		if !ok {
			return tiers.E(tiers.UnknownTopicOrPartition, op, id.String(), "there is no such partition")
		}
		out, err = readSegments(tx, "WHERE topic = $1 AND idx = $2 AND gen = $3 ORDER BY base, id", id.Topic[:], int64(id.Index), int64(gen))
		return err
	})
	return out, err
}

// updateSegment locks the partition, checks the fence and calls do with the stored segment, which
// is nil if there is none.
func (s *Store) updateSegment(ctx context.Context, op string, f partition.Fence, id tiers.SegmentID, do func(tx txn, p control.Partition, row *tiers.RemoteSegment) error) error {
	return s.writeRows(ctx, op, "partitions", []string{f.Partition.String()}, func(tx txn) (err error) {
		p, err := checkFence(tx, op, f)
		if err != nil {
			return err
		}
		row, err := readSegment(tx, id)
		if err != nil {
			return err
		}
		return do(tx, p, row)
	})
}

// CopyStarted records the start of a segment upload.
func (s *Store) CopyStarted(ctx context.Context, f partition.Fence, seg tiers.RemoteSegment) error {
	return s.updateSegment(ctx, "start upload", f, seg.ID, func(tx txn, p control.Partition, row *tiers.RemoteSegment) error {
		r, write, err := control.StartCopy(f, p.Leader, s.o.Now(), row, seg)
		if err != nil || !write {
			return err
		}
		return insertSegment(tx, r, false)
	})
}

// CopyFinished marks an upload as complete and stores its sizes and checksum.
func (s *Store) CopyFinished(ctx context.Context, f partition.Fence, seg tiers.RemoteSegment) error {
	return s.updateSegment(ctx, "finish upload", f, seg.ID, func(tx txn, _ control.Partition, row *tiers.RemoteSegment) error {
		r, write, err := control.FinishCopy(f, row, seg)
		if err != nil || !write {
			return err
		}
		return storeFinished(tx, r)
	})
}

func storeFinished(tx txn, r tiers.RemoteSegment) error {
	return tx.Exec("UPDATE segments SET state = $1, max_timestamp = $2, size = $3, meta_size = $4, crc32c = $5, has_aborted = $6 WHERE id = $7",
		int64(r.State), r.MaxTimestamp, r.Size, r.MetaSize, int64(r.CRC32C), flag(r.HasAborted), r.ID[:])
}

// DeleteStarted marks a segment as pending deletion.
func (s *Store) DeleteStarted(ctx context.Context, f partition.Fence, id tiers.SegmentID) error {
	return s.updateSegment(ctx, "start delete", f, id, func(tx txn, _ control.Partition, row *tiers.RemoteSegment) error {
		write, err := control.StartDelete(f, id, row)
		if err != nil || !write {
			return err
		}
		return tx.Exec("UPDATE segments SET state = $1 WHERE id = $2", int64(tiers.DeleteStarted), id[:])
	})
}

// DeleteFinished removes the row of a segment whose objects have been deleted.
func (s *Store) DeleteFinished(ctx context.Context, f partition.Fence, id tiers.SegmentID) error {
	return s.updateSegment(ctx, "finish delete", f, id, func(tx txn, _ control.Partition, row *tiers.RemoteSegment) error {
		write, err := control.FinishDelete(f, id, row)
		if err != nil || !write {
			return err
		}
		return tx.Exec("DELETE FROM segments WHERE id = $1", id[:])
	})
}

// Doomed returns up to limit segments of deleted topics and purged histories.
func (s *Store) Doomed(ctx context.Context, limit int) (out []tiers.RemoteSegment, err error) {
	err = s.read(ctx, "list segments pending deletion", func(tx txn) (err error) {
		if err = control.CheckLimit(limit); err != nil {
			return err
		}
		out, err = readSegments(tx, "WHERE doomed = 1 ORDER BY topic, idx, gen, base, id LIMIT $1", int64(limit))
		return err
	})
	return out, err
}

// Buried removes the rows of segments listed by Doomed after their objects have been deleted.
func (s *Store) Buried(ctx context.Context, ses control.Session, ids ...tiers.SegmentID) error {
	const op = "garbage-collect"
	return s.write(ctx, op, func(tx txn) (err error) {
		if err := checkSession(tx, op, ses); err != nil {
			return err
		}
		for _, id := range ids {
			alive, err := readSegments(tx, "WHERE id = $1 AND doomed = 0", id[:])
			if err != nil {
				return err
			}
			if len(alive) > 0 {
				return control.NotDoomed(alive[0])
			}
			if err := tx.Exec("DELETE FROM segments WHERE id = $1", id[:]); err != nil {
				return err
			}
		}
		return nil
	})
}

// SegmentBytes implements control.UsageStore.
func (s *Store) SegmentBytes(ctx context.Context) (out map[tiers.TopicID]int64, err error) {
	err = s.read(ctx, "sum segment sizes", func(tx txn) error {
		out = map[tiers.TopicID]int64{}
		return tx.Query("SELECT topic, CAST(SUM(size + meta_size) AS BIGINT) FROM segments GROUP BY topic", nil, func(row Row) error {
			out[topicID(row, 0)] = row.Int(1)
			return nil
		})
	})
	return out, err
}

// SelectSegments returns the segments that an adapter's own WHERE clause selects.
func SelectSegments(tx Tx, where string, args ...any) ([]tiers.RemoteSegment, error) {
	return readSegments(txn{tx}, where, args...)
}
