package broker

import (
	"context"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/offsetbackup"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/wal"
)

// Drain ends the transactions that write to a topic, and keeps new ones out until release is called.
type Drain func(ctx context.Context, topic tiers.TopicID) (release func(), err error)

// DrainWith sets how a switch to object-first ends the transactions that are in its way.
func (b *Broker) DrainWith(d Drain) { b.drain.Store(&d) }

// draining runs a change that may begin a switch. If the control database rejects it because a
// transaction writes to the topic, draining drains the topic and repeats the change.
func (b *Broker) draining(ctx context.Context, topic string, skip bool, change func() error) error {
	err, drain := change(), b.drain.Load()
	if tiers.KindOf(err) != tiers.ConcurrentTransactions || drain == nil || skip {
		return err
	}
	t, _ := b.Catalog().Topic(topic)
	release, err := (*drain)(ctx, t.ID)
	if err != nil {
		return tiers.E(tiers.Other, opSwitch, topic, "%w", err)
	}
	defer release()
	return change()
}

// EndInWAL ends a transaction in object-first partitions, as wal.WAL.EndTransaction does, and tells
// their leaders. It adds offsets to t.
func (b *Broker) EndInWAL(ctx context.Context, t wal.Ending, offsets map[string][]control.OffsetCommit) error {
	if err := b.switcher.checkObjectFirst("end transaction", ""); err != nil {
		return err
	}
	for _, id := range t.Partitions {
		if err := b.host.checkContinuedByID(ctx, id); err != nil {
			return err
		}
	}
	t.Offsets = map[string][]wal.GroupOffset{}
	for group, commits := range offsets {
		for _, c := range commits {
			t.Offsets[group] = append(t.Offsets[group], offsetbackup.GroupOffset(c))
		}
	}
	if err := b.wal.EndTransaction(ctx, t); err != nil {
		return err
	}
	for _, id := range t.Partitions {
		topic, _ := b.Catalog().WithDeleted().TopicByID(id.Topic)
		leader := b.LeaderOf(tiers.TopicPartition{Topic: topic.Name, Partition: id.Index})
		if leader != noLeader && !b.o.Mesh.IsLocal(leader) {
			b.AnnounceCommits(leader)
		} else if o, err := b.ReplicaByID(id.Topic, id.Index); err == nil {
			o.AwaitMarkers(ctx) // a reader that starts after the commit must see it
		}
	}
	return nil
}

// ProducerLog is the producer state of a partition.
type ProducerLog interface {
	Producers(ctx context.Context, onlyOpen bool) ([]partition.ProducerState, error)
	EndOrphan(ctx context.Context, seen partition.ProducerState) (ended bool, _ error)
}

// ProducersOf returns the producer state of a partition that is object-first or that this node leads.
func (b *Broker) ProducersOf(tp tiers.TopicPartition) (tiers.PartitionID, ProducerLog, error) {
	t, ok := b.Catalog().Topic(tp.Topic)
	id := tiers.PartitionID{Topic: t.ID, Index: tp.Partition}
	if !ok {
		return id, nil, tiers.E(tiers.UnknownTopicOrPartition, "find partition", tp.Topic, "there is no such topic")
	}
	log, err := b.ProducersByID(id)
	return id, log, err
}

// ProducersByID is ProducersOf for the topics of Catalog.WithDeleted.
func (b *Broker) ProducersByID(id tiers.PartitionID) (ProducerLog, error) {
	t, _ := b.Catalog().WithDeleted().TopicByID(id.Topic)
	if b.wal != nil && id.Index >= 0 && int(id.Index) < len(t.Partitions) && t.Partitions[id.Index].Seal.Sealed() {
		p := t.Partitions[id.Index]
		log := b.wal.Writer(wal.Partition{ID: id, Gen: p.Gen, Topic: t.Deletion().Name, Seal: p.Seal, LeaderEpoch: p.Epoch})
		if b.o.recovering() { // a disk may have the markers of the transactions that seem to be open
			if err := log.CheckRegistered(); err != nil {
				return nil, err
			}
		}
		return walProducers{log, b.host, id}, nil
	}
	o, err := b.ReplicaByID(id.Topic, id.Index)
	if err != nil {
		return nil, err
	}
	return o, nil
}

// walProducers is the ProducerLog of an object-first partition. After a rollback, only a disk may know which
// transactions are open.
type walProducers struct {
	log  *wal.Log
	host *host
	id   tiers.PartitionID
}

func (p walProducers) Producers(ctx context.Context, onlyOpen bool) ([]partition.ProducerState, error) {
	if err := p.host.checkContinuedByID(ctx, p.id); err != nil {
		return nil, err
	}
	return p.log.Producers(ctx, onlyOpen)
}

func (p walProducers) EndOrphan(ctx context.Context, seen partition.ProducerState) (bool, error) {
	if err := p.host.checkContinuedByID(ctx, p.id); err != nil {
		return false, err
	}
	return p.log.EndOrphan(ctx, seen)
}
