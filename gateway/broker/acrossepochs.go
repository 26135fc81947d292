package broker

import (
	"context"
	"slices"

	"github.com/strandline-io/strandline/gateway/internal/mesh"
	"github.com/strandline-io/strandline/gateway/internal/pause"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// EpochEnded reports whether an error can mean that a leader epoch ended under the operation.
func EpochEnded(err error) bool {
	kind := tiers.KindOf(err)
	return kind == tiers.StaleFence || kind == tiers.FencedLeaderEpoch || kind == tiers.NotLeader || kind == tiers.Closed
}

// OnLeader calls do with the leader of a partition. If the leader epoch ends under the call, it
// repeats the call with the next leader, so do must be safe to repeat. It does not follow a
// partition through a purge or the deletion of its topic, and gives up if no leader is ready in time.
func (b *Broker) OnLeader(ctx context.Context, tp tiers.TopicPartition, do func(leader tiers.NodeID) error) error {
	return b.onLeaders(ctx, []tiers.TopicPartition{tp}, func([]int) []error { return []error{do(b.LeaderOf(tp))} })[0]
}

// OnLeaders is OnLeader for a method of many partitions, with one request to each leader.
func OnLeaders[In, Out any](
	ctx context.Context, b *Broker, m mesh.Method[In, Out], ins []In, partitionOf func(In) tiers.TopicPartition,
) ([]Out, []error) {
	outs, partitions := make([]Out, len(ins)), make([]tiers.TopicPartition, len(ins))
	for i, in := range ins {
		partitions[i] = partitionOf(in)
	}
	errs := b.onLeaders(ctx, partitions, func(pending []int) []error {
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
	outs, errs := OnLeaders(ctx, b, m, []In{in}, func(In) tiers.TopicPartition { return tp })
	return outs[0], errs[0]
}

func itself(tp tiers.TopicPartition) tiers.TopicPartition { return tp }

// onLeaders repeats attempt with the indexes of the partitions whose epoch ended under it. The pauses
// add up to maxRemoteOpen, and start over with each new epoch.
func (b *Broker) onLeaders(ctx context.Context, tps []tiers.TopicPartition, attempt func(pending []int) []error) []error {
	const firstPause = maxRemoteOpen >> 8
	errs, pending, seen := make([]error, len(tps)), make([]int, len(tps)), b.Catalog()
	for i := range pending {
		pending[i] = i
	}
	for wait := firstPause; ; wait *= 2 {
		for k, err := range attempt(pending) {
			errs[pending[k]] = err
		}
		pending = slices.DeleteFunc(pending, func(i int) bool { return !EpochEnded(errs[i]) })
		if len(pending) == 0 || wait >= maxRemoteOpen || b.Fenced() != nil || !pause.For(ctx, wait) {
			return errs
		}
		refreshing, cancel := context.WithTimeout(ctx, maxRemoteOpen)
		err := b.Refresh(refreshing)
		cancel()
		now := b.Catalog()
		pending = slices.DeleteFunc(pending, func(i int) bool {
			was, _ := seen.Topic(tps[i].Topic)
			t, _ := now.Topic(tps[i].Topic)
			index := int(tps[i].Partition)
			if t.ID != was.ID || index < 0 || index >= min(len(was.Partitions), len(t.Partitions)) {
				return true
			}
			before, p := was.Partitions[index], t.Partitions[index]
			if p.Epoch > before.Epoch {
				wait = firstPause
			}
			return p.Gen != before.Gen || p.Placement.Leaderless() || b.offline(p.Leader)
		})
		if err != nil || len(pending) == 0 {
			return errs
		}
		seen = now
	}
}

// AcrossEpochs is OnLeader for work that cannot move to another node. It calls do with o, and repeats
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
