package broker

// Every decision that depends on the logs of other replicas asks them through leaderMethods.logEnd.

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/pause"
)

func nodeOf(r cluster.Replica) tiers.NodeID { return r.Node }

type logEnds map[tiers.PartitionID]cluster.LogEnds

func (all logEnds) add(r cluster.Replica, e cluster.LogEnd) {
	if all[r.Partition] == nil {
		all[r.Partition] = cluster.LogEnds{}
	}
	all[r.Partition][r.Node] = e
}

// openLogEnds asks each replica once, and returns the ends of the logs that are open.
func (b *Broker) openLogEnds(ctx context.Context, replicas []cluster.Replica) logEnds {
	out := logEnds{}
	ends, errs := b.leaders.logEnd.Scatter(ctx, replicas, nodeOf)
	for i, r := range replicas {
		if errs[i] == nil {
			out.add(r, ends[i])
		}
	}
	return out
}

// askReplicas is a cluster.AskFunc. A replica counts as unopenable only after another attempt, because its
// last one may be minutes old.
func (b *Broker) askReplicas(ctx context.Context, replicas []cluster.Replica) map[tiers.PartitionID]cluster.LogEnds {
	out := b.openLogEnds(ctx, replicas)
	answered := func(r cluster.Replica) bool { _, ok := out[r.Partition][r.Node]; return ok }
	pending := slices.DeleteFunc(slices.Clone(replicas), answered)
	failed := b.retryOpening(ctx, pending)
	for len(pending) > 0 {
		ends, errs := b.leaders.logEnd.Scatter(ctx, pending, nodeOf)
		for i, r := range pending {
			if ends[i].State == "" && errs[i] != nil && failed[r] { // an earlier release reports only the attempt
				ends[i].State = cluster.LogUnopenable
			}
			if errs[i] == nil || ends[i].State == cluster.LogUnopenable {
				out.add(r, ends[i])
			}
		}
		pending = slices.DeleteFunc(pending, answered)
		if len(pending) > 0 && !pause.For(ctx, 50*time.Millisecond) {
			break
		}
	}
	return out
}

// retryOpening makes replicas try to open their logs now, and returns those whose own disk is at fault.
func (b *Broker) retryOpening(ctx context.Context, replicas []cluster.Replica) map[cluster.Replica]bool {
	requests := make([]replicaRequest, len(replicas))
	for i, r := range replicas {
		t, _ := b.Catalog().WithDeleted().TopicByID(r.Partition.Topic)
		name := tiers.TopicPartition{Topic: t.Name, Partition: r.Partition.Index}
		requests[i] = replicaRequest{Partition: name, Node: r.Node}
	}
	_, errs := b.leaders.reopenReplica.Scatter(ctx, requests, replicaRequest.node)
	failed := map[cluster.Replica]bool{}
	for i, r := range replicas {
		// Releases up to 0.6.0 report the leader's lost disk on every node, whatever their own log is doing.
		p := b.row(requests[i].Partition)
		failed[r] = tiers.KindOf(errs[i]) == tiers.StorageFailed && (!p.Placement.DiskLost || p.Leader == r.Node)
	}
	return failed
}

// localLogEnd fails unless the log's end is known. The state that accompanies the error says why.
func (b *Broker) localLogEnd(_ context.Context, r cluster.Replica) (cluster.LogEnd, error) {
	end := cluster.LogEnd{State: cluster.LogOpening}
	if e := b.Catalog().byID[r.Partition.Topic]; e != nil && int(r.Partition.Index) < len(e.slots) {
		if s := e.slots[r.Partition.Index]; s.identity.Epoch == r.Epoch {
			end = s.logEnd()
		}
	}
	if end.State != cluster.LogOpen {
		return end, tiers.E(tiers.NotLeader, "read log end", r.Partition.String(),
			"this node has not opened its replica in leader epoch %d", r.Epoch)
	}
	return end, nil
}

func (s *slot) logEnd() cluster.LogEnd {
	switch st, remains := s.state.Load(), s.remains.Load(); {
	case remains != nil:
		return *remains
	case st.owner != nil:
		return logEndOf(st.owner)
	case st.offline && !st.remote && !s.diskLost:
		return cluster.LogEnd{State: cluster.LogUnopenable}
	}
	return cluster.LogEnd{State: cluster.LogOpening}
}

func logEndOf(o *partition.Owner) cluster.LogEnd {
	v := o.View()
	if v.Err != nil { // the partition is about to be opened again
		return cluster.LogEnd{State: cluster.LogOpening}
	}
	return cluster.LogEnd{
		Epoch: v.Lineage.Last(), Offset: v.LogEnd, OnDisk: v.LocalLogEnd, State: cluster.LogOpen,
		Lineage: v.KnownLineage(),
	}
}

// readRemains finds out what a leader with control.Placement.DiskLost has left. An outdated copy of its
// disk must not serve, but can have the longest log. It is opened as a follower, which changes no record.
func (s *slot) readRemains(ctx context.Context, id partition.Identity, c partition.Config, d partition.Deps) {
	if known := s.remains.Load(); known != nil && known.State == cluster.LogOpen {
		return
	}
	end := cluster.LogEnd{Epoch: tiers.NoEpoch, State: cluster.LogOpen}
	empty, err := local.HasNoSegments(d.FS, d.Dir, id.Gen)
	if err == nil && !empty {
		var o *partition.Owner
		id.Leader, d.AcceptLoss = noLeader, false
		if o, err = partition.Open(ctx, id, c, d); err == nil {
			end = logEndOf(o)
			err = errors.Join(o.View().Err, o.Close(context.WithoutCancel(ctx)))
		}
	}
	switch {
	case err == nil:
	case remoteCause(err) || ctx.Err() != nil:
		end = cluster.LogEnd{State: cluster.LogOpening}
	default:
		end = cluster.LogEnd{State: cluster.LogUnopenable}
	}
	s.remains.Store(&end)
}

// followerLags implements partition.Deps.FollowerLags. It ignores followers that do not respond promptly, and
// those that report no local log end, as early releases do.
func (b *Broker) followerLags(ctx context.Context, id partition.Identity, end tiers.Offset) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	for node, got := range b.openLogEnds(ctx, replicasOf(id))[id.ID] {
		if node != id.Node && got.OnDisk > 0 && got.OnDisk < end {
			return true
		}
	}
	return false
}

func replicasOf(id partition.Identity) (out []cluster.Replica) {
	for _, node := range id.Replicas {
		out = append(out, cluster.Replica{Partition: id.ID, Epoch: id.Epoch, Node: node})
	}
	return out
}
