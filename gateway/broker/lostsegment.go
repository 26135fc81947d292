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
	var requests []logEndRequest
	needed := map[tiers.PartitionID]tiers.Offset{}
	for _, s := range b.Catalog().slots() {
		if lost, ok := errors.AsType[*seal.LostSegmentError](s.state.Load().err); ok && s.identity.Leads() {
			needed[s.identity.ID] = lost.WALStart
			for _, node := range s.identity.Replicas {
				requests = append(requests, logEndRequest{s.identity.ID, s.identity.Epoch, node})
			}
		}
	}
	ends, errs := b.leaders.logEnd.Scatter(ctx, requests, func(r logEndRequest) tiers.NodeID { return r.Node })
	holders, rules := map[tiers.PartitionID][]tiers.NodeID{}, map[tiers.PartitionID]cluster.Rule{}
	for i, r := range requests {
		if errs[i] == nil && ends[i].OnDisk >= needed[r.Partition] {
			holders[r.Partition] = append(holders[r.Partition], r.Node)
			rules[r.Partition] = cluster.HandOver(r.Epoch, holders[r.Partition])
		}
	}
	if len(rules) > 0 {
		failed := b.o.Cluster.Apply(ctx, "resign leadership", rules)
		b.o.Log.Warn("transferring the leadership of partitions with missing segments to replicas that can open them",
			"partitions", len(rules), "failed_partitions", len(failed))
	}
}
