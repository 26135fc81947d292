package broker

import (
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// noLeader is the leader of a partition with control.Placement.Rebuilt. All of its replicas open
// as followers and fetch nothing, so that their logs can be compared.
const noLeader tiers.NodeID = -1

func errRebuilt(id partition.Identity) error {
	return tiers.E(tiers.NotLeader, "find partition", id.Name.String(), "after a rebuild from the bucket, no leader is elected until the replicas on nodes %v have opened their logs: "+
		"start those nodes, or continue without their records by running `strandline topic reopen TOPIC --accept-loss`", id.Replicas)
}

type logEndRequest struct {
	Partition tiers.PartitionID
	Epoch     tiers.LeaderEpoch
	Node      tiers.NodeID
}

// electRebuilt holds the elections of the rebuilt partitions that this node last led.
func (b *Broker) electRebuilt(ctx context.Context) {
	var requests []logEndRequest
	for _, t := range b.Catalog().WithDeleted().Topics() {
		for _, p := range t.Partitions {
			if p.Placement.Rebuilt && p.Leader == b.o.Node.ID {
				for _, node := range p.Replicas {
					requests = append(requests, logEndRequest{tiers.PartitionID{Topic: t.ID, Index: p.Index}, p.Epoch, node})
				}
			}
		}
	}
	results, errs := b.leaders.logEnd.Scatter(ctx, requests, func(r logEndRequest) tiers.NodeID { return r.Node })
	ends, rules := map[tiers.PartitionID]map[tiers.NodeID]cluster.LogEnd{}, map[tiers.PartitionID]cluster.Rule{}
	for i, r := range requests {
		if ends[r.Partition] == nil {
			ends[r.Partition] = map[tiers.NodeID]cluster.LogEnd{}
			rules[r.Partition] = cluster.ElectLongest(r.Epoch, ends[r.Partition])
		}
		if errs[i] == nil {
			ends[r.Partition][r.Node] = results[i]
		} else {
			delete(rules, r.Partition) // the next pass retries
		}
	}
	if len(rules) > 0 {
		failed := b.o.Cluster.Apply(ctx, "elect leader", rules)
		b.o.Log.Info("electing the replicas with the newest records as leaders after a rebuild from the bucket", "partitions", len(rules), "failed_partitions", len(failed))
	}
}

func (b *Broker) localLogEnd(_ context.Context, r logEndRequest) (cluster.LogEnd, error) {
	if e := b.Catalog().byID[r.Partition.Topic]; e != nil && int(r.Partition.Index) < len(e.slots) {
		if o := e.slots[r.Partition.Index].state.Load().owner; o != nil && o.Identity().Epoch == r.Epoch {
			v := o.View()
			return cluster.LogEnd{Epoch: v.Lineage.Last(), Offset: v.LogEnd, OnDisk: v.LocalLogEnd}, v.Err
		}
	}
	return cluster.LogEnd{}, tiers.E(tiers.NotLeader, "read log end", r.Partition.String(), "this node has not opened its replica in leader epoch %d", r.Epoch)
}

// followerLags implements partition.Deps.FollowerLags. It ignores followers that do not respond promptly, and
// those that report no local log end, as early releases do.
func (b *Broker) followerLags(ctx context.Context, id partition.Identity, end tiers.Offset) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return slices.ContainsFunc(id.Replicas, func(n tiers.NodeID) bool {
		if n == id.Node || b.offline(n) {
			return false
		}
		got, err := b.leaders.logEnd.Call(ctx, n, logEndRequest{id.ID, id.Epoch, n})
		return err == nil && got.OnDisk > 0 && got.OnDisk < end
	})
}
