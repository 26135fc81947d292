package broker

// The operator's side of the switch from a classic to an object-first log.

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/wal"
)

const opSwitch = "switch topic"

// SwitchOptions holds the options of [Broker.Switch].
type SwitchOptions struct {
	DryRun               bool          // only check the preconditions
	AllowOfflineReplicas bool          // do not require every replica to be in sync
	SkipDrain            bool          // fail with ConcurrentTransactions instead of waiting for transactions
	Topic                tiers.TopicID // if set, a topic with another ID is not switched
}

// Switch begins to switch the classic partitions of a topic to object-first, and restarts those that
// are pending. It returns once that is recorded; SwitchStatus reports the progress.
func (b *Broker) Switch(ctx context.Context, topic string, o SwitchOptions) error {
	return b.draining(ctx, topic, o.SkipDrain, func() error { return b.trySwitch(ctx, topic, o) })
}

func (b *Broker) trySwitch(ctx context.Context, topic string, o SwitchOptions) error {
	leadersErr := b.checkSwitchOnLeaders(ctx, topic)
	return b.switcher.changeSeal(ctx, topic, func(ctx context.Context, e *entry) error {
		if cmp.Or(o.Topic, e.topic.ID) != e.topic.ID {
			return tiers.E(tiers.UnknownTopicOrPartition, opSwitch, topic, "the topic was deleted and created again")
		}
		if !slices.ContainsFunc(e.topic.Partitions, func(p control.Partition) bool { return !p.Seal.Sealed() }) {
			return nil
		}
		enable := []ConfigOp{{Name: control.DisklessEnable, Value: new("true")}}
		configs, err := b.settings.Alter(opSwitch, e.topic, enable, false)
		if err == nil {
			err = cmp.Or(b.switcher.checkSwitch(e, configs, o), leadersErr)
		}
		if err != nil || o.DryRun {
			return cmp.Or(err, b.o.Format.Check(b.settings.LevelOf(configs)))
		}
		if err := b.o.Format.Require(ctx, b.settings.LevelOf(configs)); err != nil {
			return err
		}
		return b.switcher.beginSwitch(ctx, e.topic, configs)
	})
}

// changeSeal runs act as one change of a topic.
func (sw *switcher) changeSeal(ctx context.Context, topic string, act func(context.Context, *entry) error) error {
	var e *entry
	return sw.updates.change(ctx, opSwitch, topic, func(c *Catalog) error {
		if e = c.byName[topic]; e == nil {
			return tiers.E(tiers.UnknownTopicOrPartition, opSwitch, topic, "there is no such topic")
		}
		return sw.checkObjectFirst(opSwitch, topic)
	}, func(ctx context.Context) error { return act(ctx, e) })
}

func (sw *switcher) checkObjectFirst(op, topic string) error {
	switch {
	case sw.o.Cache == nil:
		return tiers.E(tiers.InvalidConfig, op, topic, "object-first topics need an object store: set bucket")
	case sw.wal == nil:
		return tiers.E(tiers.InvalidConfig, op, topic, "this node's control database does not support object-first topics")
	}
	return nil
}

// checkSwitch returns why the switch could not complete with the given settings.
func (sw *switcher) checkSwitch(e *entry, configs map[string]string, o SwitchOptions) error {
	reject := func(format string, args ...any) error {
		return tiers.E(tiers.InvalidConfig, opSwitch, e.topic.Name, format, args...)
	}
	if sw.settings.Config(configs).Retention.CopyPaused {
		return reject("uploads are paused, but the switch must upload the existing records: set remote.log.copy.disable=false")
	}
	for i, p := range e.topic.Partitions {
		switch {
		case p.Seal.Phase != seal.Classic:
		case sw.offline(p.Leader):
			return reject("the leader of partition %d, node %d, is offline", i, p.Leader)
		case len(p.InSync) < len(p.Replicas) && !o.AllowOfflineReplicas:
			return reject("partition %d has replicas %v, of which only %v are in sync: wait for them, or use `strandline topic switch --allow-offline-replicas`", i, p.Replicas, p.InSync)
		case p.Placement.Leaderless():
			return reject("partition %d has no leader: see `strandline topic reopen`", i)
		case p.Leader == sw.o.Node.ID:
			if err := e.slots[i].checkSwitch(); err != nil {
				return err
			}
		}
	}
	return sw.checkObjectFirst(opSwitch, e.topic.Name)
}

// checkSwitch returns why a leader could not upload all of its records.
func (s *slot) checkSwitch() error {
	switch st, name := s.state.Load(), s.identity.Name; {
	case s.identity.Seal.Phase != seal.Classic || !s.identity.Leads():
	case st.offline:
		return tiers.E(tiers.InvalidConfig, opSwitch, name.Topic, "partition %d is offline: %s", name.Partition, st.err)
	case st.owner != nil:
		if v := st.owner.View(); v.RemoteEnd < v.LocalLogStart {
			return tiers.E(tiers.InvalidConfig, opSwitch, name.Topic,
				"offset %d of partition %d is neither on local disk nor in the bucket: restore the missing objects, or delete the range with `strandline topic trim`", v.RemoteEnd, name.Partition)
		}
	}
	return nil
}

// checkSwitchOnLeaders checks the classic partitions that other nodes lead. The caller must not hold
// the token, or an unresponsive node would delay elections.
func (b *Broker) checkSwitchOnLeaders(ctx context.Context, topic string) error {
	if b.o.Mesh == nil {
		return nil
	}
	if err := b.updates.refresh(ctx); err != nil { // a leader may have just been replaced
		return err
	}
	t, _ := b.Catalog().Topic(topic)
	elsewhere := slices.DeleteFunc(PartitionsOf(t), func(tp tiers.TopicPartition) bool {
		p := t.Partitions[tp.Partition]
		return p.Seal.Phase != seal.Classic || b.o.Mesh.IsLocal(p.Leader)
	})
	_, errs := OnLeaders(ctx, b, ThroughElection, b.leaders.checkSwitch, elsewhere, itself)
	return cmp.Or(errs...)
}

func (b *Broker) checkLocalSwitch(_ context.Context, tp tiers.TopicPartition) (struct{}, error) {
	if e := b.Catalog().byName[tp.Topic]; e != nil && int(tp.Partition) < len(e.slots) {
		return struct{}{}, e.slots[tp.Partition].checkSwitch()
	}
	return struct{}{}, nil
}

// offline reports whether another node is known to be offline.
func (v *env) offline(node tiers.NodeID) bool {
	return node != v.o.Node.ID && slices.ContainsFunc(v.knownNodes(), func(n control.NodeInfo) bool { return n.ID == node && n.Away() })
}

// beginSwitch stores the settings and marks the partitions as pending, in one transaction.
func (sw *switcher) beginSwitch(ctx context.Context, before control.Topic, configs map[string]string) error {
	return sw.editSeals(ctx, before, func(t *control.Topic) (err error) {
		if !maps.Equal(t.Configs, before.Configs) {
			return tiers.E(tiers.Conflict, opSwitch, t.Name, "the topic's settings were changed concurrently: try again")
		}
		t.Configs = configs
		for i := range t.Partitions {
			if p := &t.Partitions[i]; !p.Seal.Sealed() {
				err = errors.Join(err, p.Switch((*seal.Partition).Begin))
			}
		}
		return err
	})
}

// editSeals stores an edit of the topic and logs the phases that changed.
func (sw *switcher) editSeals(ctx context.Context, before control.Topic, edit func(*control.Topic) error) error {
	after, err := sw.o.Seals.SwitchTopic(ctx, sw.o.Session, before.ID, edit)
	if err != nil {
		return err
	}
	moved := map[seal.Phase][]int32{}
	for i, was := range before.Partitions {
		if now := after.Partitions[i].Seal.Phase; now != was.Seal.Phase {
			moved[now] = append(moved[now], was.Index)
		}
	}
	for phase, partitions := range moved {
		sw.o.Log.Info("switch to object-first storage entered a new phase", "topic", after.Name, "phase", phase.String(), "partitions", partitions)
	}
	return nil
}

func isPending(p control.Partition) bool { return p.Seal.Phase == seal.Pending }

// AbortSwitch returns the pending partitions of a topic to the classic log. Partitions that are
// already sealed stay object-first, and Switch can be called again for the others.
func (b *Broker) AbortSwitch(ctx context.Context, topic string) error {
	return b.switcher.changeSeal(ctx, topic, func(ctx context.Context, e *entry) error {
		return b.switcher.editSeals(ctx, e.topic, func(t *control.Topic) (err error) {
			if !slices.ContainsFunc(t.Partitions, isPending) {
				return tiers.E(tiers.InvalidRequest, "abort switch", topic, "no partition is in the pending phase: the switch to object-first storage was not started, or has passed the point where it can be aborted")
			}
			for i, p := range t.Partitions {
				if isPending(p) {
					err = errors.Join(err, t.Partitions[i].Switch((*seal.Partition).Abort))
				}
			}
			if !t.UsesSeal() {
				delete(t.Configs, control.DisklessEnable)
				t.Configs[topicconfig.EnableRemote] = "true"
			}
			return err
		})
	})
}

// Reseal moves the seal of a partition in phase 1 down to an offset that this node's replica has,
// and makes this node its leader and only in-sync replica. It returns the discarded offsets, and
// changes nothing without acceptLoss. It is possible only until the first object-first write.
func (b *Broker) Reseal(ctx context.Context, topic string, index int32, to tiers.Offset, acceptLoss bool) (lost seal.Range, err error) {
	lost, err = b.reseal(ctx, overridden{topic, index, false}, to, acceptLoss)
	b.offsets.NoteAll() // those above the new seal were lowered
	return lost, err
}

// PlanReseal is Reseal without a change. It does not find out whether the WAL already has records of the partition,
// because that takes closing it.
func (b *Broker) PlanReseal(
	ctx context.Context, topic string, index int32, to tiers.Offset, acceptLoss bool,
) (seal.Range, error) {
	return b.reseal(ctx, overridden{topic, index, true}, to, acceptLoss)
}

func (b *Broker) reseal(
	ctx context.Context, of overridden, to tiers.Offset, acceptLoss bool,
) (lost seal.Range, err error) {
	topic := of.topic
	err = b.switcher.override(ctx, of, func(ctx context.Context, s *slot, p *control.Partition, t seal.Tiers) error {
		lost = seal.Range{From: to, End: p.Seal.Offset}
		if err := p.Switch(func(p *seal.Partition) error { return p.Reseal(to) }); err != nil {
			return err
		}
		o := s.state.Load().owner
		switch covered := t.PruneBound(); {
		case to != covered && (o == nil || !o.EndsBatchAt(to)):
			return tiers.E(tiers.InvalidRequest, "", "", "the new seal offset (where object-first storage begins) must be a batch boundary in this node's log or the end of the uploaded records; offset %d is neither, and the uploaded records end at %d", to, covered)
		case !acceptLoss:
			return tiers.E(tiers.InvalidRequest, "", "", "lowering the seal offset (where object-first storage begins) discards the records at offsets %s: add --accept-loss to confirm", lost)
		case of.dryRun:
			return nil
		}
		return b.wal.CloseForReseal(ctx, wal.Partition{ID: s.identity.ID, Gen: p.Gen, Topic: topic, Seal: p.Seal, LeaderEpoch: p.Epoch, LogStart: p.LogStart})
	})
	return lost, err
}

// ForcePhase2 completes the switch of a partition whose in-sync replicas are lost, and makes this
// node its leader. It returns the offsets that the bucket lacks, which needs acceptLoss. Those that
// this node's replica still has are kept.
func (b *Broker) ForcePhase2(ctx context.Context, topic string, index int32, acceptLoss bool) (lost []seal.Range, err error) {
	return b.forcePhase2(ctx, overridden{topic, index, false}, acceptLoss)
}

// PlanForcePhase2 is ForcePhase2 without a change.
func (b *Broker) PlanForcePhase2(
	ctx context.Context, topic string, index int32, acceptLoss bool,
) ([]seal.Range, error) {
	return b.forcePhase2(ctx, overridden{topic, index, true}, acceptLoss)
}

func (b *Broker) forcePhase2(ctx context.Context, of overridden, acceptLoss bool) (lost []seal.Range, err error) {
	err = b.switcher.override(ctx, of, func(_ context.Context, _ *slot, p *control.Partition, t seal.Tiers) error {
		lost = t.Missing(t.Offset)
		return p.Switch(func(p *seal.Partition) error { return p.ForcePhase2(lost, acceptLoss) })
	})
	return lost, err
}

// overridden is the partition of an override.
type overridden struct {
	topic  string
	index  int32
	dryRun bool // the decision is not stored
}

// override lets decide change a copy of a partition's row, and stores it with this node as leader.
func (sw *switcher) override(
	ctx context.Context, of overridden, decide func(context.Context, *slot, *control.Partition, seal.Tiers) error,
) error {
	topic, index := of.topic, of.index
	place := tiers.TopicPartition{Topic: topic, Partition: index}.String()
	return sw.changeSeal(ctx, topic, func(ctx context.Context, e *entry) error {
		if index < 0 || int(index) >= len(e.slots) {
			return tiers.E(tiers.UnknownTopicOrPartition, opSwitch, topic, "partition %d does not exist; the topic's partition count is %d", index, len(e.slots))
		}
		s, was := e.slots[index], e.topic.Partitions[index]
		if !sw.has(s.identity) {
			return tiers.E(tiers.NotLeader, opSwitch, place, "this node has no replica of the partition: send the request to one of the nodes %v", was.Replicas)
		}
		if was.Placement.Rebuilt { // until its election, the WAL and the bucket do not show what the disks have
			return errRebuilt(s.identity)
		}
		if err := sw.configs.CheckHold(opSwitch, e.topic.Configs, topic); err != nil {
			return err
		}
		rows, err := sw.o.Store.Segments(ctx, s.identity.ID, was.Gen)
		t, next := seal.Tiers{State: was.Seal, Start: was.LogStart}, was
		if err == nil {
			t.Remote, err = remoteindex.New(s.identity.ID, was.Gen, rows)
		}
		if err == nil {
			err = decide(ctx, s, &next, t)
		}
		if err != nil {
			return tiers.E(tiers.Other, opSwitch, place, "%w", err)
		}
		if of.dryRun {
			return nil
		}
		if next.Leader = sw.o.Node.ID; len(next.Replicas) > 0 {
			next.InSync = []tiers.NodeID{next.Leader}
		}
		sw.o.Log.Warn("applying an operator override to a partition's switch to object-first storage", "partition", place, "phase", next.Seal.Phase.String(), "old_seal_offset", was.Seal.Offset, "seal_offset", next.Seal.Offset, "lost_offsets", next.Seal.Lost)
		return sw.editSeals(ctx, e.topic, func(t *control.Topic) error {
			if p := t.Partitions[index]; p.Epoch != was.Epoch || p.LogStart != was.LogStart {
				return tiers.E(tiers.Conflict, opSwitch, place, "the partition's leader epoch or log start offset changed concurrently: repeat the request")
			}
			t.Partitions[index] = next
			return nil
		})
	})
}
