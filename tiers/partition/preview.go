package partition

import (
	"cmp"
	"context"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/cleaner"
	"github.com/strandline-io/strandline/tiers/local"
)

const (
	previewMapBytes  = 32 << 20 // small, because a preview runs beside the cleaner's own key map
	previewReadBytes = 4 << 20
)

// PreviewCompaction counts the records that compaction under c would remove in the end, if nothing
// more were appended. It reads the log as a consumer does, so it includes the active segment, does
// not wait for the cleaner, and works on a topic that is not compacted yet. Delays and the policy's
// drop limit are ignored: every tombstone counts as expired.
func (o *Owner) PreviewCompaction(ctx context.Context, c Config) (CompactionCounts, error) {
	v, rules := o.View(), c.Compaction
	if v.Err != nil || v.LastStable <= v.LogStart {
		return CompactionCounts{}, v.Err
	}
	log := &cleaner.Log{
		Name: o.id.Name, Start: v.LogStart, Lineage: v.Lineage, Aborted: map[int64][]local.AbortedTxn{},
		Now: o.deps.Now().UnixMilli(), DeleteRetention: rules.DeleteRetention.Milliseconds(),
		Survivor:      cleaner.Survivor{Timestamp: rules.ByTimestamp, Header: rules.ByHeader},
		MaxBatchBytes: cmp.Or(c.MaxDecompressedBytes, batch.DefaultMaxValidated), MaxDropPercent: 100, DryRun: true,
	}
	log.Segments = []cleaner.Segment{{Base: v.LogStart, End: v.LastStable, Read: func(visit func(batch.Batch) error) error {
		return o.readCommitted(ctx, log, visit)
	}}}
	if policies := o.deps.Cleaner.Policies; rules.Policy != (Policy{}) && policies != nil {
		policy, err := policies.OpenCompactor(ctx, rules.Policy, o.id.Name, RoleDryRun)
		if err != nil {
			return CompactionCounts{}, err
		}
		defer policy.Close()
		log.Policy = policy
	}
	round, err := log.DecideAll(cleaner.NewKeyMap(previewMapBytes, int64(v.LastStable-v.LogStart), log.Survivor))
	if err != nil {
		return CompactionCounts{}, err
	}
	n := round.Records
	return CompactionCounts{
		Kept: n[cleaner.Latest] + n[cleaner.PolicyKept] + n[cleaner.Pinned], Superseded: n[cleaner.Superseded],
		Tombstones: n[cleaner.Expired] + n[cleaner.Retained], PolicyDropped: n[cleaner.PolicyDropped],
		Keyless: n[cleaner.Keyless],
	}, nil
}

// readCommitted visits the data batches of log, and adds the aborted transactions that it meets.
func (o *Owner) readCommitted(ctx context.Context, log *cleaner.Log, visit func(batch.Batch) error) error {
	for from := log.Start; from < log.End(); {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		res, err := o.Read(ctx, ReadRequest{
			From: from, CurrentEpoch: tiers.NoEpoch, FetchedEpoch: tiers.NoEpoch,
			MaxBytes: previewReadBytes, MinOne: true, Isolation: ReadCommitted,
		})
		if err != nil || len(res.Records) == 0 {
			return err
		}
		for _, txn := range res.Aborted {
			if known := log.Aborted[txn.ProducerID]; len(known) == 0 || known[len(known)-1].Last < txn.Last {
				log.Aborted[txn.ProducerID] = append(known, txn)
			}
		}
		for b, err := range batch.Split(res.Records) {
			if err == nil && b.BaseOffset < log.End() && !b.Control() {
				err = visit(b)
			}
			if err != nil {
				return err
			}
			from = b.Next()
		}
	}
	return nil
}
