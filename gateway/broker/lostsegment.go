package broker

import (
	"context"
	"errors"
	"fmt"

	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
)

// electHolders hands over the object-first partitions that this node cannot open because the bucket
// lacks a segment. No follower can get in sync without a leader, so resignLoop does not move them.
// Only a replica that needs no rebuild is elected, so a partition that none can open stays here.
func (b *Broker) electHolders(ctx context.Context) { b.offerToHolders(ctx, b.Catalog().slots()) }

// offerToHolders does that for some slots. It returns the replicas that need no rebuild, elected or not.
func (b *Broker) offerToHolders(ctx context.Context, slots []*slot) map[tiers.PartitionID][]tiers.NodeID {
	var requests []logEndRequest
	needed := map[tiers.PartitionID]tiers.Offset{}
	for _, s := range slots {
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
	return holders
}

// yieldToHolder must precede an accepted loss, which could otherwise come before the next pass of electHolders.
// It reports whether another replica has the records, and then waits until the partition is served.
func (b *Broker) yieldToHolder(ctx context.Context, tp tiers.TopicPartition) (held bool, err error) {
	e := b.Catalog().byName[tp.Topic]
	if b.o.Cluster == nil || e == nil || tp.Partition < 0 || int(tp.Partition) >= len(e.slots) {
		return false, nil
	}
	s := e.slots[tp.Partition]
	if !s.identity.Leads() || !s.identity.Seal.Sealed() {
		return false, nil
	}
	select {
	case <-s.tried: // only an attempt to open the partition shows what it lacks
	case <-s.life.Done():
		return false, s.closing()
	case <-ctx.Done():
		return false, tiers.E(tiers.TimedOut, "accept loss", tp.String(),
			"the partition is still opening, and no loss was accepted: %w", context.Cause(ctx))
	}
	holders := b.offerToHolders(ctx, []*slot{s})[s.identity.ID]
	if len(holders) == 0 {
		return false, nil
	}
	if err := b.AwaitLeader(ctx, tp, s.identity.Epoch); err != nil {
		return true, fmt.Errorf("no loss was accepted, because node %d can open the partition; it has not taken over "+
			"yet, so check `strandline status`, or stop that node to accept the loss anyway: %w", holders[0], err)
	}
	return true, nil
}
