package partition

// When the last in-sync replica gives up records on its disk, a replica that is out of sync may still have them.
// The leader first takes what the running replicas have. A stopped one would not diverge from it afterwards,
// because the empty batches keep the leader epochs of the lost records. The leader therefore raises its excision
// level, so that every follower discards its log and copies the leader's before it can be in sync again (T11).
// That needs no bucket, but does not bind a replica that is elected uncleanly; package repair covers that case.

import (
	"context"
	"math"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/repair"
	"github.com/strandline-io/strandline/tiers/internal/replication"
	"github.com/strandline-io/strandline/tiers/local"
)

// outdateFollowers must precede the step in which a leader gives up local records.
func (s *state) outdateFollowers() error {
	if s.id.alone() || s.sealed() { // the replicas of a sealed partition have no levels
		return nil
	}
	if len(s.isr.Electable()) > 0 { // it has caught up meanwhile, and may restore the records
		return errLogChanged(s.place)
	}
	level, err := s.raiseExcisionLevel()
	if err != nil {
		return err
	}
	for _, f := range s.isr.followers() { // the level of a follower is checked only until its progress counts
		s.progress.Revoke(Member{Node: f.Node, Epoch: f.Life}, level)
	}
	return nil
}

// outdatedFollower returns a follower that this leader does not know to have reached its required level.
func (s *state) outdatedFollower() (tiers.NodeID, bool) {
	if s.id.Leads() && !s.sealed() && s.excisions.Required > 0 {
		for _, f := range s.isr.followers() {
			if !s.progress.Reached(f.Node, s.excisions.Required) {
				return f.Node, true
			}
		}
	}
	return 0, false
}

// copyLostTail appends the batches below end that the log has lost and a running replica has.
func (s *state) copyLostTail(o opening, end tiers.Offset) error {
	for _, node := range s.id.Replicas {
		for node != s.id.Node && o.deps.ReadReplica != nil && s.local.LogEnd() < min(end, o.deps.ReplicaEnd) {
			want := local.Range{From: s.local.LogEnd(), To: end}
			var page DiskPage
			var err error
			o.outside(func() { page, err = o.deps.ReadReplica(o.ctx, node, s.id, want) })
			if err != nil {
				return tiers.E(tiers.Other, "open", s.place, "%w", err)
			}
			headers := continuing(page.Records, want, o.lineage)
			if len(headers) == 0 {
				break
			}
			if err := s.appendFollowed(page.Records, headers); err != nil {
				return tiers.E(tiers.StorageFailed, "open", s.place, "append the records of node %d: %w", node, err)
			}
			s.log.Warn("restored lost records from another replica", "node", node,
				"from_offset", want.From, "end_offset", s.local.LogEnd())
		}
	}
	if err := s.local.Sync(); err != nil {
		return tiers.E(tiers.StorageFailed, "open", s.place, "%w", err)
	}
	return nil
}

// continuing returns the leading batches of records that fill want without a gap and belong to a lineage. A
// replica that missed an election can have other records at those offsets, but not in the same leader epoch.
func continuing(records []byte, want local.Range, lineage tiers.Lineage) []batch.Header {
	headers, _ := replication.Check(records, want.From, 0, math.MaxInt32, "") // a corrupt page has none
	end := slices.IndexFunc(headers, func(h batch.Header) bool {
		fits := h.BaseOffset == want.From && h.Next() <= want.To && h.LeaderEpoch == lineage.EpochFor(h.Last())
		want.From = h.Next()
		return !fits
	})
	if end >= 0 {
		return headers[:end]
	}
	return headers
}

// publishLosses makes the bucket show which offsets a pass has given up on disk or in the WAL.
func (o *Owner) publishLosses(ctx context.Context, p *repair.Pass) error {
	rows := p.Unpublished()
	if len(rows) == 0 {
		return nil
	}
	if err := o.cleaning.Acquire(ctx, 1); err != nil {
		return err
	}
	defer o.cleaning.Release(1)
	for _, row := range rows {
		if err := p.Publish(ctx, row); err != nil {
			return tiers.E(tiers.Other, "accept loss", o.place, "offsets in [%d,%d) were given up, but a replica that "+
				"is stopped now may keep its copy; delete the partition's directory there before you start it: %w",
				row.Base, row.End, err)
		}
	}
	return nil
}
