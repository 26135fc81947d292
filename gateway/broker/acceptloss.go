package broker

// A request to accept a loss asks the running replicas before it opens a log without a lost segment, so that one
// with more records leads instead. It then continues on whichever replica leads. For a partition without a leader,
// it only holds the election, because nobody has been shown what the new leader lacks. A stopped replica may have the
// last copy of a range, and would delete it, so the request then accepts only what the status has shown.

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/pause"
)

const opAcceptLoss = "accept loss"

func (b *Broker) acceptLoss(ctx context.Context, tp tiers.TopicPartition) (struct{}, error) {
	s, err := b.host.slotOf(tp)
	if err != nil {
		return struct{}{}, err
	}
	var moved bool
	seen := s.logEnd().State == cluster.LogOpen // only then has the status shown its unreadable ranges
	switch id := s.identity; {
	case b.leaderless(tp):
		if err = b.o.Cluster.ElectUnclean(ctx, id.ID)[id.ID]; err == nil {
			err = b.AwaitElected(ctx, tp, id.Epoch)
		}
		return struct{}{}, err
	case !id.Leads(): // a forwarded request can arrive before the news of an election
		err = tiers.E(tiers.NotLeader, opAcceptLoss, tp.String(), "this node does not lead the partition yet")
	default:
		moved, err = b.openDespiteLoss(ctx, s)
	}
	skips := seen || !b.hasStoppedReplica(s.identity)
	switch {
	case err != nil:
	case moved && skips:
		err = b.acceptOnNextLeader(ctx, tp, s.identity.Epoch)
	case moved:
		err = b.AwaitLeader(ctx, tp, s.identity.Epoch)
	default:
		if skips {
			err = b.skipUnreadable(ctx, tp, s.identity.Epoch)
		}
		announced := b.announceLosses(ctx, tp, s.identity.Epoch) // a pass that fails may have given up other ranges
		err = cmp.Or(err, announced)
	}
	return struct{}{}, err
}

func (b *Broker) hasStoppedReplica(id partition.Identity) bool {
	stopped := func(node tiers.NodeID) bool { return !b.o.Cluster.State().Runs(node) }
	return b.o.Cluster != nil && slices.ContainsFunc(id.Replicas, stopped)
}

// openDespiteLoss opens a partition that this node leads, or reports that another replica has taken over.
func (b *Broker) openDespiteLoss(ctx context.Context, s *slot) (moved bool, err error) {
	id := s.identity
	if s.logEnd().State == cluster.LogOpen { // the repairs read the other replicas themselves
		b.reopenFollowers(ctx, id.Name)
		return false, nil
	}
	s.mu.Lock()
	shown := s.shown // before this request causes any attempt
	s.mu.Unlock()
	ends, err := b.askFollowers(ctx, id)
	if err != nil {
		return false, tiers.E(tiers.Other, opAcceptLoss, id.Name.String(), "%w", err)
	}
	if moved, err := b.yieldToReturned(ctx, s, ends, id.Replicas); moved || err != nil {
		return moved, err
	}
	accepted := &acceptance{replicaLineage: ends.BestLineage(b.row(id.Name))}
	if b.hasStoppedReplica(id) {
		accepted.only = &shown
	}
	for _, e := range ends {
		accepted.replicaEnd = max(accepted.replicaEnd, e.OnDisk)
	}
	if err = b.host.retry(ctx, s, accepted); err == nil {
		return false, nil
	}
	if accepted.only != nil && shown.Lacks(err) {
		return false, tiers.E(tiers.Conflict, opAcceptLoss, id.Name.String(), "the status had not shown the following "+
			"loss, and a stopped replica may have the records; start all replicas, or repeat this command to accept it: %s",
			err.Error())
	}
	holders := s.holders(ends)
	if len(holders) > 0 {
		b.offerToHolders(ctx, []*slot{s}, logEnds{id.ID: ends})
		pause.Unless(ctx, maxRemoteOpen, s.life.Done()) // a new leader epoch ends the slot
	}
	switch {
	case b.LeaderOf(id.Name) != id.Node: // the periodic checks may have come first
		return true, nil
	case len(holders) > 0:
		return false, tiers.E(tiers.TimedOut, opAcceptLoss, id.Name.String(), "nothing was given up, because node %d "+
			"can open the partition, and takes over once it is fit to lead; check `strandline status` and retry, "+
			"or stop that node if you must give up its records", holders[0])
	}
	return false, err
}

// askFollowers returns the log ends of a partition's running followers, and fails unless all of them answer.
func (b *Broker) askFollowers(ctx context.Context, id partition.Identity) (cluster.LogEnds, error) {
	if b.o.Cluster == nil {
		return cluster.LogEnds{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, cluster.AnswerWait)
	defer cancel()
	running := b.o.Cluster.State().Running(id.ID, b.row(id.Name))
	running = slices.DeleteFunc(running, func(r cluster.Replica) bool { return r.Node == id.Node })
	ends := b.askReplicas(ctx, running)[id.ID]
	return ends, ends.Require(running)
}

// acceptOnNextLeader repeats the request on the replica that was elected after an epoch, which may have
// damage of its own.
func (b *Broker) acceptOnNextLeader(ctx context.Context, tp tiers.TopicPartition, after tiers.LeaderEpoch) error {
	opened := b.AwaitLeader(ctx, tp, after)
	if opened != nil && tiers.KindOf(opened) != tiers.StorageFailed || b.leaderless(tp) {
		return opened
	}
	_, err := b.leaders.acceptLoss.Call(ctx, b.LeaderOf(tp), tp)
	if tiers.KindOf(err) != tiers.UnsupportedVersion {
		return err
	}
	// An earlier release takes the request only from the operator. The command shows the damage that remains.
	return opened
}

// skipUnreadable gives up the unreadable ranges of an open partition, which had the given epoch.
func (b *Broker) skipUnreadable(ctx context.Context, tp tiers.TopicPartition, epoch tiers.LeaderEpoch) error {
	o, err := b.Owner(tp.Topic, tp.Partition)
	if err == nil && !o.Identity().Leads() {
		err = tiers.E(tiers.NotLeader, opAcceptLoss, tp.String(), "this node no longer leads the partition")
	}
	if err == nil {
		err = b.AcrossEpochs(ctx, o, func(o *partition.Owner) error { return o.AcceptLoss(ctx) })
	}
	// A temporary leader gives the partition back as soon as it is open, and then every replica opens it again.
	if EpochEnded(err) || err != nil && b.row(tp).Epoch != epoch {
		return fmt.Errorf("%w; run `strandline verify`, and repeat this command if records are still missing", err)
	}
	return err
}
