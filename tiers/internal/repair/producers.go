package repair

// A repaired segment needs the producer snapshot at its end, and a gap the one at its start.

import (
	"context"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/opentxn"
)

func (p *Pass) openTxns(v *view.View) opentxn.Log { return opentxn.Cached(p.Cache, v.Index, v.Whole()) }

// producersAfter returns the producer snapshot for r, which replaces row. If no tier has it, r is replayed, because
// only a snapshot shows that a transaction is still open there.
func (p *Pass) producersAfter(
	ctx context.Context, v *view.View, row tiers.RemoteSegment, r segmentRecords,
) ([]byte, error) {
	if r.unmarked {
		return nil, nil
	}
	if r.replayed && row.End < v.Files.Start() { // only an unconfirmed log may have another
		return r.producers, nil
	}
	snapshot, _ := withOpenTransactions(p.producersAt(ctx, v, row), r.producers)
	if snapshot != nil || r.sparse || v.Compacted { // a replay of a compacted log would miss open transactions
		return snapshot, nil
	}
	producers, err := p.producersIn(ctx, v.Without(row.ID), r, row.End)
	if err != nil {
		return nil, err
	}
	return producers.Snapshot(), nil
}

// producersAt returns the producer snapshot at the end of row, or nil if no tier has it.
func (p *Pass) producersAt(ctx context.Context, v *view.View, row tiers.RemoteSegment) []byte {
	meta, err := p.Cache.Meta(ctx, row)
	described := err == nil && meta.Segment.End == row.End // row can be a part of a longer segment
	if described && v.WAL != nil {                         // it may have outcomes whose markers the local log lacks
		return p.openTxns(v).Recorded(meta.Segment, meta.Producers)
	}
	if row.End >= v.Files.Start() && row.End <= v.LocalLogEnd {
		if snapshot, err := v.Files.Producers(row.End); err == nil {
			return snapshot
		}
	}
	if described {
		return p.openTxns(v).Recorded(meta.Segment, meta.Producers)
	}
	return producersOnDisks(ctx, p.Replicas, row)
}

// producersOnDisks returns a replica's producer snapshot at the end of row, or nil if none has it.
func producersOnDisks(ctx context.Context, replicas []Source, row tiers.RemoteSegment) []byte {
	for _, replica := range replicas {
		// The last batch shows that the replica has not diverged before the snapshot.
		last, _ := replica(ctx, local.Range{From: row.End - 1, To: row.End})
		if h, err := batch.Parse(last.Records); err != nil || h.LeaderEpoch != row.Epochs.Last() {
			continue
		}
		if page, _ := replica(ctx, local.Range{From: row.End, To: row.End}); page.Producers != nil {
			return page.Producers
		}
	}
	return nil
}
