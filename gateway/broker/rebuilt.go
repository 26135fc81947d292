package broker

import (
	"context"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// noLeader is the leader of a partition with control.Placement.Rebuilt. All of its replicas open
// as followers and fetch nothing, so that their logs can be compared.
const noLeader tiers.NodeID = -1

func errRebuilt(id partition.Identity) error {
	return tiers.E(tiers.NotLeader, "find partition", id.Name.String(), "after a recovery or a rollback, no leader is "+
		"elected until all replicas have opened their logs: `strandline status` names the nodes that are still awaited")
}

// electRebuilt holds the elections of the rebuilt partitions that this node last led.
func (b *Broker) electRebuilt(ctx context.Context) {
	rebuilt := map[tiers.PartitionID]control.Partition{}
	var replicas []cluster.Replica
	for _, e := range b.Catalog().entries {
		for i, p := range e.topic.Partitions {
			id := e.slots[i].identity
			if p.Placement.Rebuilt && p.Leader == b.o.Node.ID && b.o.Cluster.MayElectRebuilt(id.ID, p) {
				rebuilt[id.ID], replicas = p, append(replicas, replicasOf(id)...)
			}
		}
	}
	ends, rules := b.openLogEnds(ctx, replicas), map[tiers.PartitionID]cluster.Rule{}
	for id, p := range rebuilt {
		if len(ends[id]) == len(p.Replicas) {
			rules[id] = cluster.ElectLongest(p.Epoch, ends[id])
		} else { // the next pass retries
			delete(rebuilt, id)
		}
	}
	if len(rules) == 0 {
		return
	}
	if err := b.recordContinuations(ctx, rebuilt, ends); err != nil {
		b.o.Log.Warn("failed to elect leaders after a recovery or a rollback; retrying", "err", err)
		return
	}
	failed := b.o.Cluster.Apply(ctx, "elect leader", rules)
	b.o.Log.Info("electing the replicas with the newest records as leaders after a recovery or a rollback",
		"partitions", len(rules), "failed_partitions", len(failed))
}

// checkLeaving is a cluster.LeaveFunc. A recovery can wait for a node that is lost, so that one may leave.
func (b *Broker) checkLeaving(ctx context.Context, id tiers.PartitionID, online bool) error {
	if b.host.losses != nil {
		if _, err := b.host.losses.read(ctx); err != nil { // which the client can retry
			return err
		}
	}
	if b.host.checkContinuedByID(ctx, id) == nil && (!online || !b.o.recovering()) {
		return nil
	}
	return tiers.E(tiers.InvalidRequest, "", "", "after a recovery or a rollback, a replica may have records that "+
		"the bucket lacks: follow `strandline status`, and move the partition once `strandline status --check` passes")
}

func (o *Options) recovering() bool { return o.Recovering != nil && o.Recovering() }
