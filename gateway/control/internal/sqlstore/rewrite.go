package sqlstore

import (
	"context"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

var _ control.RewriteStore = (*Store)(nil)

// ReplaceSegments implements control.RewriteStore.
func (s *Store) ReplaceSegments(ctx context.Context, f partition.Fence, seg tiers.RemoteSegment, old []tiers.SegmentID) error {
	return s.updateSegment(ctx, "replace segments", f, seg.ID, func(tx txn, _ control.Partition, row *tiers.RemoteSegment) error {
		r, write, err := control.FinishCopy(f, row, seg)
		if err != nil || !write {
			return err
		}
		for _, id := range old {
			source, err := readSegment(tx, id)
			if err != nil {
				return err
			}
			if err := control.CheckReplace(f, r, source); err != nil {
				return err
			}
		}
		for _, id := range old {
			if err := tx.Exec("UPDATE segments SET state = $1 WHERE id = $2", int64(tiers.DeleteStarted), id[:]); err != nil {
				return err
			}
		}
		return storeFinished(tx, r)
	})
}

// AbortRewrites implements control.RewriteStore.
func (s *Store) AbortRewrites(ctx context.Context, f partition.Fence) error {
	const op = "abort rewrites"
	return s.writeRows(ctx, op, "partitions", []string{f.Partition.String()}, func(tx txn) error {
		if _, err := checkFence(tx, op, f); err != nil {
			return err
		}
		return tx.Exec("UPDATE segments SET state = $1 WHERE topic = $2 AND idx = $3 AND gen = $4 AND state = $5 AND generation > 0",
			int64(tiers.DeleteStarted), f.Partition.Topic[:], int64(f.Partition.Index), int64(f.Gen), int64(tiers.CopyStarted))
	})
}
