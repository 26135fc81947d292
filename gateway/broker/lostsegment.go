package broker

import (
	"cmp"
	"context"
	"errors"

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
		if lost, ok := s.lostSegment(); ok && s.identity.Leads() {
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
// It reports whether another replica has taken over, and fails while one still may. opening has the followers
// whose logs are not known yet.
func (b *Broker) yieldToHolder(ctx context.Context, tp tiers.TopicPartition, opening []tiers.NodeID) (bool, error) {
	e := b.Catalog().byName[tp.Topic]
	if b.o.Cluster == nil || e == nil || tp.Partition < 0 || int(tp.Partition) >= len(e.slots) {
		return false, nil
	}
	s := e.slots[tp.Partition]
	if id := s.identity; !id.Leads() || !id.Seal.Sealed() || len(id.Replicas) < 2 {
		return false, nil
	}
	if _, known := s.lostSegment(); !known { // only an attempt to open the partition shows what it lacks
		err := b.host.reopen(ctx, tp.Topic, tp.Partition, false)
		if ctx.Err() != nil || s.life.Err() != nil {
			return false, cmp.Or(err, s.closing())
		}
		if _, lost := s.lostSegment(); !lost {
			return false, nil
		}
	}
	refuse := func(format string, node tiers.NodeID) error {
		return tiers.E(tiers.TimedOut, "accept loss", tp.String(), "nothing was given up, because "+format+
			"; check `strandline status` and retry, or stop that node if you must give up its records", node)
	}
	switch holders := b.offerToHolders(ctx, []*slot{s})[s.identity.ID]; {
	case len(holders) > 0:
		if err := b.AwaitLeader(ctx, tp, s.identity.Epoch); err == nil || b.row(tp).Epoch != s.identity.Epoch {
			return true, err
		}
		return false, refuse("node %d can open the partition, and takes over once it is fit to lead", holders[0])
	case len(opening) > 0:
		return false, refuse("node %d is still opening its replica or does not answer, and may have the records",
			opening[0])
	}
	return false, nil
}

// lostSegment returns the error of the last attempt to open the partition, if the bucket lacked a segment.
func (s *slot) lostSegment() (*seal.LostSegmentError, bool) {
	return errors.AsType[*seal.LostSegmentError](s.state.Load().err)
}
