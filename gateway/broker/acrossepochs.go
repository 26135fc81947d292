package broker

import (
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/mesh"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/pause"
)

// EpochEnded reports whether an error can mean that a leader epoch ended under the operation.
func EpochEnded(err error) bool {
	kind := tiers.KindOf(err)
	return kind == tiers.StaleFence || kind == tiers.FencedLeaderEpoch || kind == tiers.NotLeader || kind == tiers.Closed
}

// Patience is how long a request waits for the next leader of a partition.
type Patience time.Duration

const (
	// Briefly suits a status, which must still be shown if a partition stays unavailable.
	Briefly = Patience(time.Second)
	// ThroughElection outlasts a new epoch whose leader is online.
	ThroughElection = Patience(maxRemoteOpen)
	// ThroughFailover also waits for a leader that has failed to be replaced.
	ThroughFailover = Patience(30 * time.Second)
)

func (p Patience) outlasts(err error) bool {
	kind := tiers.KindOf(err)
	failover := kind == tiers.TimedOut || kind == tiers.UnknownLeaderEpoch || kind == tiers.OffsetNotAvailable
	return EpochEnded(err) || p == ThroughFailover && failover
}

// OnLeader is FollowLeaders for one partition, through an election.
func (b *Broker) OnLeader(ctx context.Context, tp tiers.TopicPartition, do func(leader tiers.NodeID) error) error {
	attempt := func([]int) []error { return []error{do(b.LeaderOf(tp))} }
	return b.FollowLeaders(ctx, ThroughElection, []tiers.TopicPartition{tp}, attempt)[0]
}

// OnLeaders is FollowLeaders for a method of many partitions, with one request to each leader.
func OnLeaders[In, Out any](
	ctx context.Context, b *Broker, patience Patience,
	m mesh.Method[In, Out], ins []In, partitionOf func(In) tiers.TopicPartition,
) ([]Out, []error) {
	outs, partitions := make([]Out, len(ins)), make([]tiers.TopicPartition, len(ins))
	for i, in := range ins {
		partitions[i] = partitionOf(in)
	}
	errs := b.FollowLeaders(ctx, patience, partitions, func(pending []int) []error {
		again := make([]In, len(pending))
		for k, i := range pending {
			again[k] = ins[i]
		}
		values, errs := m.Scatter(ctx, again, func(in In) tiers.NodeID { return b.LeaderOf(partitionOf(in)) })
		for k, i := range pending {
			outs[i] = values[k]
		}
		return errs
	})
	return outs, errs
}

func callLeader[In, Out any](
	ctx context.Context, b *Broker, m mesh.Method[In, Out], tp tiers.TopicPartition, in In,
) (Out, error) {
	outs, errs := OnLeaders(ctx, b, ThroughElection, m, []In{in}, func(In) tiers.TopicPartition { return tp })
	return outs[0], errs[0]
}

func itself(tp tiers.TopicPartition) tiers.TopicPartition { return tp }

// FollowLeaders calls attempt with the indexes of the partitions, and again with those whose leader epoch
// ended under it, so attempt must be safe to repeat. It does not follow a partition through a purge or
// the deletion of its topic. Its pauses add up to the patience, and start over with each new epoch.
func (b *Broker) FollowLeaders(
	ctx context.Context, patience Patience, tps []tiers.TopicPartition, attempt func(pending []int) []error,
) []error {
	const firstPause, longestPause = 20 * time.Millisecond, 500 * time.Millisecond
	errs, pending, seen := make([]error, len(tps)), make([]int, len(tps)), b.Catalog().WithDeleted()
	for i := range pending {
		pending[i] = i
	}
	for waited := time.Duration(0); ; {
		for k, err := range attempt(pending) {
			errs[pending[k]] = err
		}
		pending = slices.DeleteFunc(pending, func(i int) bool { return !patience.outlasts(errs[i]) })
		wait := min(max(waited, firstPause), longestPause)
		if len(pending) == 0 || waited >= time.Duration(patience) || b.Fenced() != nil || !pause.For(ctx, wait) {
			return errs
		}
		waited += wait
		refreshing, cancel := context.WithTimeout(ctx, min(time.Duration(patience), maxRemoteOpen))
		err := b.Refresh(refreshing)
		cancel()
		now := b.Catalog().WithDeleted()
		pending = slices.DeleteFunc(pending, func(i int) bool {
			was, _ := seen.Topic(tps[i].Topic)
			t, _ := now.Topic(tps[i].Topic)
			index := int(tps[i].Partition)
			if t.ID != was.ID || index < 0 || index >= min(len(was.Partitions), len(t.Partitions)) {
				return true
			}
			before, p := was.Partitions[index], t.Partitions[index]
			if p.Epoch > before.Epoch {
				waited = 0
			}
			failed := p.Placement.Leaderless() || b.offline(p.Leader)
			return p.Gen != before.Gen || failed && patience != ThroughFailover
		})
		if err != nil || len(pending) == 0 {
			return errs
		}
		seen = now
	}
}

// AcrossEpochs is FollowLeaders for work that cannot move to another node. It calls do with o, and repeats
// the call with the new owner if a new leader epoch begins on this node. A switch or a change of the
// eligible replicas begins such an epoch.
func (b *Broker) AcrossEpochs(ctx context.Context, o *partition.Owner, do func(*partition.Owner) error) error {
	for {
		err := do(o)
		if !EpochEnded(err) {
			return err
		}
		if o = b.awaitSuccessor(ctx, o); o == nil {
			return err
		}
	}
}

// awaitSuccessor returns the owner that continues the log of o as its leader, or nil. The control
// database rejects the old epoch a moment before the catalog has the new one.
func (b *Broker) awaitSuccessor(ctx context.Context, o *partition.Owner) *partition.Owner {
	ctx, cancel := context.WithTimeout(ctx, maxRemoteOpen)
	defer cancel()
	was := o.Identity()
	for {
		changed := b.OwnersChanged()
		next, err := b.OwnerByID(was.ID.Topic, was.ID.Index)
		switch {
		case err != nil && tiers.KindOf(err) != tiers.NotLeader, b.LeaderOf(was.Name) != was.Node, b.Fenced() != nil:
			return nil
		case err == nil && next.Identity().Gen != was.Gen:
			return nil
		case err == nil && next != o:
			return next
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}
