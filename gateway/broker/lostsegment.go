package broker

import (
	"context"
	"errors"

	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
)

// electHolders hands over the object-first partitions that this node cannot open because the bucket
// lacks a segment. No follower can get in sync without a leader, so resignLoop does not move them.
// Only a replica that needs no rebuild is elected, so a partition that none can open stays here.
func (b *Broker) electHolders(ctx context.Context) {
	var slots []*slot
	var replicas []cluster.Replica
	for _, s := range b.Catalog().slots() {
		if _, ok := s.lostSegment(); ok && s.identity.Leads() {
			slots, replicas = append(slots, s), append(replicas, replicasOf(s.identity)...)
		}
	}
	b.offerToHolders(ctx, slots, b.openLogEnds(ctx, replicas))
}

// offerToHolders does that for some slots, given the ends of their replicas' logs.
func (b *Broker) offerToHolders(ctx context.Context, slots []*slot, ends logEnds) {
	rules := map[tiers.PartitionID]cluster.Rule{}
	for _, s := range slots {
		if holders := s.holders(ends[s.identity.ID]); len(holders) > 0 {
			rules[s.identity.ID] = cluster.HandOver(s.identity.Epoch, holders)
		}
	}
	if len(rules) > 0 {
		failed := b.o.Cluster.Apply(ctx, "resign leadership", rules)
		b.o.Log.Warn("transferring the leadership of partitions with missing segments to replicas that can open them",
			"partitions", len(rules), "failed_partitions", len(failed))
	}
}

// holders returns the replicas that do not need the segment that the bucket lacks, if it lacks one.
func (s *slot) holders(ends cluster.LogEnds) (nodes []tiers.NodeID) {
	lost, ok := s.lostSegment()
	for _, node := range s.identity.Replicas {
		if end, answered := ends[node]; ok && answered && end.State != cluster.LogUnopenable && end.OnDisk >= lost.WALStart {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// lostSegment returns the error of the last attempt to open the partition, if the bucket lacked a segment.
func (s *slot) lostSegment() (*seal.LostSegmentError, bool) {
	return errors.AsType[*seal.LostSegmentError](s.state.Load().err)
}
