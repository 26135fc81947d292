package broker

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/pause"
)

// Operations on the followers of a partition in a cluster.

// Throttle returns the bytes per second to which this node's new replicas are limited together, or 0.
func (b *Broker) Throttle() int64 {
	if b.o.Cluster == nil {
		return 0
	}
	return b.o.Cluster.State().Throttle.Rate
}

// Throttles reports whether Throttle applies to this node's replica of a partition.
func (b *Broker) Throttles(id tiers.PartitionID) bool {
	t, _ := b.Catalog().WithDeleted().TopicByID(id.Topic)
	return b.o.Cluster != nil && int(id.Index) < len(t.Partitions) && b.o.Cluster.Throttles(t, t.Partitions[id.Index])
}

// replicaRequest addresses one follower of a partition.
type replicaRequest struct {
	Partition tiers.TopicPartition
	Node      tiers.NodeID
	From, End tiers.Offset // the segments to verify
	Deep      bool
}

func (r replicaRequest) node() tiers.NodeID { return r.Node }

func (b *Broker) row(tp tiers.TopicPartition) (p control.Partition) {
	if t, _ := b.Catalog().Topic(tp.Topic); tp.Partition >= 0 && int(tp.Partition) < len(t.Partitions) {
		p = t.Partitions[tp.Partition]
	}
	return p
}

// toFollowers returns a copy of r for each follower, if the nodes support such requests.
func (b *Broker) toFollowers(r replicaRequest) (out []replicaRequest) {
	if p := b.row(r.Partition); b.o.Cluster != nil && b.o.Format.Level() >= format.Rebalancing {
		for _, r.Node = range p.Replicas {
			if r.Node != p.Leader {
				out = append(out, r)
			}
		}
	}
	return out
}

// reopenFollowers makes the followers retry now. One that stays offline remains out of sync.
func (b *Broker) reopenFollowers(ctx context.Context, tp tiers.TopicPartition) {
	ctx, cancel := context.WithTimeout(ctx, maxRemoteOpen)
	defer cancel()
	b.leaders.reopenReplica.Scatter(ctx, b.toFollowers(replicaRequest{Partition: tp}), replicaRequest.node)
}

func (b *Broker) reopenLocalReplica(ctx context.Context, r replicaRequest) (struct{}, error) {
	s, err := b.host.slotOf(r.Partition)
	if err == nil {
		err = b.host.retry(ctx, s, nil)
	}
	return struct{}{}, err
}

// maxElected limits the wait for a new leader to open its partition.
const maxElected = 30 * time.Second

// AwaitElected is AwaitLeader for the caller of an election. Its error says that the election itself has succeeded.
func (b *Broker) AwaitElected(ctx context.Context, tp tiers.TopicPartition, after tiers.LeaderEpoch) error {
	err := b.AwaitLeader(ctx, tp, after)
	if tiers.KindOf(err) == tiers.StorageFailed {
		return fmt.Errorf("node %d was elected, but cannot open its log: %w", b.row(tp).Leader, err)
	}
	return err
}

// AwaitLeader waits until a partition is served in a leader epoch after the given one. Otherwise it
// returns the reason.
func (b *Broker) AwaitLeader(ctx context.Context, tp tiers.TopicPartition, after tiers.LeaderEpoch) error {
	ctx, cancel := context.WithTimeout(ctx, maxElected)
	defer cancel()
	for {
		var err error = tiers.E(tiers.TimedOut, "find partition", tp.String(), "this node has not seen the election yet")
		if p := b.row(tp); p.Epoch > after || p.Gen == 0 {
			_, err = b.leaders.status.Call(ctx, b.LeaderOf(tp), tp)
		}
		kind := tiers.KindOf(err)
		lasting := kind == tiers.StorageFailed || kind == tiers.UnknownTopicOrPartition
		if err == nil || lasting || !pause.For(ctx, 20*time.Millisecond) {
			return err
		}
	}
}

// FollowerReport is the result of verifying one follower's disk.
type FollowerReport struct {
	Node     tiers.NodeID
	Segments int
	Bytes    int64
	Repairs  []string
	Problems []string // need the operator
	Notes    []string
	// Unchecked means that repairs could not read this replica, so it may have records that are reported lost.
	Unchecked bool
}

// VerifyFollowers checks the followers' segments that begin in [from, end). It runs on the leader,
// whose owner it takes. It returns nothing below format level 2.
func (b *Broker) VerifyFollowers(
	ctx context.Context, leader *partition.Owner, from, end tiers.Offset, deep bool,
) []FollowerReport {
	id := leader.Identity()
	requests := b.toFollowers(replicaRequest{Partition: id.Name, From: from, End: end, Deep: deep})
	results, errs := b.leaders.verifyReplica.Scatter(ctx, requests, replicaRequest.node)
	out := make([]FollowerReport, len(requests))
	for i, got := range results {
		r, node := &out[i], requests[i].Node
		*r = FollowerReport{Node: node, Segments: got.Segments, Bytes: got.Bytes, Repairs: got.Repairs}
		remedy := fmt.Sprintf("; to copy the replica again, stop node %d, delete %s and start it", node, got.Dir)
		if tiers.KindOf(errs[i]) == tiers.StorageFailed {
			r.Problems = append(r.Problems, "the replica is offline: "+errs[i].Error())
		} else if errs[i] != nil {
			r.Notes = append(r.Notes, "not verified: "+errs[i].Error())
		}
		r.Unchecked = errs[i] != nil || b.o.Format.Check(format.ReplicaRepair) != nil
		for _, d := range got.Damage {
			text := fmt.Sprintf("[%d,%d): %s", d.From, d.End, d.Reason)
			switch {
			case id.Seal.Phase == seal.Phase2 || leader.Uploaded(d.From, d.End):
				r.Notes = append(r.Notes, text+"; the bucket has these records")
			case got.Refetches:
				r.Repairs = append(r.Repairs, text+"; the replica fetches the records again")
			default:
				r.Problems = append(r.Problems, text+remedy)
			}
		}
		start, inSync := leader.View().LocalLogStart, slices.Contains(b.row(id.Name).InSync, node)
		if errs[i] == nil && inSync && id.Seal.Phase != seal.Phase2 &&
			start < got.Start && !leader.Uploaded(start, got.Start) {
			r.Problems = append(r.Problems,
				fmt.Sprintf("[%d,%d): the oldest segments are missing%s", start, got.Start, remedy))
		}
	}
	return out
}

// RestoreFollowers makes the running followers copy the oldest records that they and the bucket lack, as after an
// undone trim. It runs on the leader, and fails if one is not ready. VerifyFollowers reports any other failure.
func (b *Broker) RestoreFollowers(ctx context.Context, tp tiers.TopicPartition) error {
	requests := b.toFollowers(replicaRequest{Partition: tp})
	_, errs := b.leaders.verifyReplica.Scatter(ctx, requests, replicaRequest.node)
	for i, err := range errs {
		node, kind := b.o.Cluster.State().Node(requests[i].Node), tiers.KindOf(err)
		if kind == tiers.Conflict || kind == tiers.NotLeader && node != nil && node.Status == cluster.Online {
			return tiers.E(tiers.Conflict, "verify", tp.String(), "the follower on node %d: %w", requests[i].Node, err)
		}
	}
	return nil
}

// replicaState is a follower's response to a request to verify.
type replicaState struct {
	partition.Verified
	Damage    []partition.Damage // of its disk
	Refetches bool               // see resignLoop
	Start     tiers.Offset       // of its local log
	Dir       string
}

func (b *Broker) verifyLocalReplica(ctx context.Context, r replicaRequest) (out replicaState, err error) {
	o, err := b.Owner(r.Partition.Topic, r.Partition.Partition)
	if err != nil {
		return out, err
	}
	if o.Unaligned() { // its log start may still fall
		return out, tiers.E(tiers.Conflict, "", "", "the replica has yet to compare its log with the leader's; "+
			"if that persists, the node's log has the cause")
	}
	out.Verified, out.Damage, err = o.RepairDisk(ctx, r.From, r.End, r.Deep)
	out.Refetches, out.Start = o.Incomplete(), o.View().LocalLogStart
	out.Dir = PartitionDir(b.o.DataDir, o.Identity().ID)
	return out, err
}
