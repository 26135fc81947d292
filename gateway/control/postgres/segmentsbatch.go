package postgres

import (
	"context"
	"fmt"
	"slices"

	"github.com/strandline-io/strandline/gateway/control/internal/sqlstore"
	"github.com/strandline-io/strandline/tiers"
)

// After an election, thousands of replicas read their segments at once. Reads that wait together
// share one transaction. It begins after all of them were requested, so each sees every earlier write.

const (
	segmentReaders  = 2
	maxSegmentBatch = 256
)

// segmentRead is a request for the version of a partition's segments, and possibly for the rows.
type segmentRead struct {
	id       tiers.PartitionID
	gen      tiers.HistoryGen
	withRows bool
	done     chan struct{}

	version string // empty if the partition does not exist
	rows    []tiers.RemoteSegment
	err     error
}

// Segments returns the remote segments of one history generation of a partition.
func (s *Store) Segments(
	ctx context.Context, id tiers.PartitionID, gen tiers.HistoryGen,
) ([]tiers.RemoteSegment, error) {
	const op = "list segments"
	r, err := s.readTogether(ctx, op, &segmentRead{id: id, gen: gen, withRows: true})
	switch {
	case err != nil:
		return nil, err
	case r.version == "":
		return nil, tiers.E(tiers.UnknownTopicOrPartition, op, id.String(), "there is no such partition")
	}
	return r.rows, nil
}

// SegmentsVersion implements [control.SegmentsVersion] with a lookup of the partition's row.
func (s *Store) SegmentsVersion(ctx context.Context, id tiers.PartitionID, gen tiers.HistoryGen) (string, error) {
	r, err := s.readTogether(ctx, "read segments version", &segmentRead{id: id, gen: gen})
	if err != nil {
		return "", err
	}
	return r.version, nil
}

// readTogether returns a completed copy of want.
func (s *Store) readTogether(ctx context.Context, op string, want *segmentRead) (*segmentRead, error) {
	if ctx.Value(inspectKey{}) == nil && ctx.Err() == nil { // an inspection reads an untrusted incarnation
		r := *want
		r.done = make(chan struct{})
		for queue := s.segmentReads; ; queue = nil {
			select {
			case queue <- &r:
				continue
			case <-r.done:
			case <-ctx.Done():
				return nil, s.explain(op, ctx.Err())
			case <-s.life.Done():
				return nil, s.explain(op, s.life.Err())
			}
			break
		}
		if r.err == nil || tiers.KindOf(r.err) == tiers.TimedOut {
			return &r, r.err
		} // otherwise the cause may be another partition's corrupt row
	}
	return want, s.readSegments(ctx, op, []*segmentRead{want})
}

// serveSegmentReads runs batches of reads until the store is closed.
func (s *Store) serveSegmentReads() {
	for {
		var batch []*segmentRead
		select {
		case r := <-s.segmentReads:
			batch = append(batch, r)
		case <-s.life.Done():
			return
		}
		for more := true; more && len(batch) < maxSegmentBatch; {
			select {
			case r := <-s.segmentReads:
				batch = append(batch, r)
			default:
				more = false
			}
		}
		err := s.readSegments(s.life, "list segments", batch)
		for _, r := range batch {
			r.err = err
			close(r.done)
		}
	}
}

// readSegments completes the reads in one transaction, with at most two queries.
func (s *Store) readSegments(ctx context.Context, op string, batch []*segmentRead) error {
	const (
		keys     = "unnest($1::bytea[], $2::bigint[], $3::bigint[])"
		versions = "SELECT n, (SELECT segments_version FROM partitions p WHERE p.topic = k.topic AND p.idx = k.idx) " +
			"FROM " + keys + " WITH ORDINALITY AS k(topic, idx, gen, n)"
		rows = "WHERE (topic, idx, gen) IN (SELECT * FROM " + keys + ") ORDER BY base, id"
	)
	withRows := slices.DeleteFunc(slices.Clone(batch), func(r *segmentRead) bool { return !r.withRows })
	return engine{s}.Read(ctx, op, func(tx sqlstore.Tx) error {
		err := tx.Query(versions, keysOf(batch), func(row sqlstore.Row) error {
			if r, stamp := batch[row.Int(0)-1], row.Text(1); stamp != "" {
				r.version = fmt.Sprintf("%s/%d", stamp, r.gen)
			}
			return nil
		})
		if err != nil || len(withRows) == 0 {
			return err
		}
		all, err := sqlstore.SelectSegments(tx, rows, keysOf(withRows)...)
		distribute(all, withRows)
		return err
	})
}

func keysOf(batch []*segmentRead) []any {
	var topics [][]byte
	var indexes, gens []int64
	for _, r := range batch {
		topics, indexes = append(topics, r.id.Topic[:]), append(indexes, int64(r.id.Index))
		gens = append(gens, int64(r.gen))
	}
	return []any{topics, indexes, gens}
}

// distribute gives each read its own copy of its rows.
func distribute(all []tiers.RemoteSegment, batch []*segmentRead) {
	readsOf := map[tiers.PartitionID][]*segmentRead{}
	for _, r := range batch {
		readsOf[r.id] = append(readsOf[r.id], r)
	}
	for _, row := range all {
		for _, r := range readsOf[row.Partition] {
			if r.gen == row.Gen {
				r.rows = append(r.rows, row)
			}
		}
	}
}
