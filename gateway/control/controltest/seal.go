package controltest

import (
	"errors"
	"fmt"
	"testing"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
)

// RunSeal runs the suite for an engine whose stores implement control.SealStore.
func RunSeal(t *testing.T, e Engine) {
	t.Helper()
	for name, test := range map[string]func(*bench){
		"Switch": testSwitch, "Reseal": testReseal, "Elections": testSealedElections, "ObjectFirst": testObjectFirst, "WAL": testWAL,
	} {
		t.Run(name, func(t *testing.T) { test(open(t, e)) })
	}
}

func (b *bench) seals() control.SealStore { return b.Store.(control.SealStore) }

func (b *bench) reopen() {
	if b.e.Reopen != nil {
		b.Store = b.e.Reopen(b.t, b.Store)
	}
}

func (b *bench) transition(id tiers.PartitionID, f func(*seal.Partition) error) (control.Topic, error) {
	return b.seals().SwitchTopic(b.ctx, b.ses, id.Topic, func(t *control.Topic) error {
		t.Configs[control.DisklessEnable] = "true"
		return t.Partitions[id.Index].Switch(f)
	})
}

func sealAt100(p *seal.Partition) error {
	if err := p.Begin(); err != nil {
		return err
	}
	return p.Advance(seal.Proposal{To: seal.Phase1, LeaderEpoch: p.LeaderEpoch, Start: 20, Offset: 100, Lineage: tiers.Lineage{{Start: 20}}})
}

func forcePhase2(p *seal.Partition) error {
	return p.ForcePhase2([]seal.Range{{From: 90, End: 100}}, true)
}

func testSwitch(b *bench) {
	id := tiers.PartitionID{Topic: b.topic("t", 2).ID, Index: 1}
	classic := b.fence(id)
	b.unchanged("an invalid state", func() {
		_, err := b.transition(id, func(p *seal.Partition) error { p.Offset = 5; return nil })
		b.rejected(err, tiers.InvalidRequest)
	})
	for _, step := range []func(*seal.Partition) error{(*seal.Partition).Begin, sealAt100, forcePhase2} {
		t, err := b.transition(id, step)
		b.must(err)
		b.reopen()
		changes, err := b.Changes(b.ctx, t.Rev-1)
		b.must(err)
		equal(b.t, "changes", changes, []control.Change{{Rev: t.Rev, Topic: t}})
		loaded := open(b.t, b.e)
		b.must(loaded.Load(b.ctx, b.dump()))
		equal(b.t, "topics after dump and load", loaded.topics(), []control.Topic{t})
	}
	equal(b.t, "seal", show(b.topics()[0].Partitions[1].Seal), "{Phase:phase-2 Offset:100 Epoch:2 Lineage:{0:20} Lost:[[90,100)]}")
	_, err := b.RaiseLogStart(b.ctx, classic, 50)
	b.rejected(err, tiers.StaleFence)
}

func testReseal(b *bench) {
	id := tiers.PartitionID{Topic: b.topic("t", 2).ID}
	b.must(b.CommitOffsets(b.ctx, b.ses, []control.OffsetCommit{
		{Group: "a", Partition: id, Gen: 1, Offset: 50},
		{Group: "b", Partition: id, Gen: 1, Offset: 100},
		{Group: "c", Partition: tiers.PartitionID{Topic: id.Topic, Index: 1}, Gen: 1, Offset: 100},
	}))
	for _, step := range []func(*seal.Partition) error{sealAt100, func(p *seal.Partition) error { return p.Reseal(90) }} {
		_, err := b.transition(id, step)
		b.must(err)
	}
	for group, want := range map[string]tiers.Offset{"a": 50, "b": 90, "c": 100} {
		equal(b.t, "offset of "+group, b.offsets(group)[0].Offset, want)
	}
}

func testSealedElections(b *bench) {
	b.others()
	_, id := b.replicated()
	_, err := b.Elect(b.ctx, b.ses, control.Election{Partition: id, Leader: 1, Without: []tiers.NodeID{2}})
	b.must(err)
	for _, step := range []func(*seal.Partition) error{(*seal.Partition).Begin, sealAt100} {
		_, err = b.transition(id, step)
		b.must(err)
		_, err = b.Elect(b.ctx, b.ses, control.Election{Partition: id, Leader: 2, Unclean: true})
		b.rejected(err, tiers.InvalidRequest)
	}
	_, err = b.transition(id, forcePhase2)
	b.must(err)
	_, err = b.Elect(b.ctx, b.ses, control.Election{Partition: id, Leader: 2})
	b.must(err)
}

func testObjectFirst(b *bench) {
	t, err := b.CreateTopic(b.ctx, b.ses, control.NewTopic{Name: "t", Partitions: 2, Configs: map[string]string{control.DisklessEnable: "true"}})
	b.must(err)
	_, err = b.AddPartitions(b.ctx, b.ses, t.ID, 3)
	b.must(err)
	b.session()
	_, err = b.Purge(b.ctx, b.ses, t.ID, map[int32]tiers.HistoryGen{1: 2})
	b.must(err)
	for i, epoch := range []tiers.LeaderEpoch{0, 2, 0} {
		equal(b.t, "seal", b.topics()[0].Partitions[i].Seal, seal.State{Phase: seal.Native, Epoch: epoch})
	}
}

func testWAL(b *bench) {
	add := func(seq int64, entry string) error { return b.seals().AppendWAL(b.ctx, b.ses, seq, []byte(entry)) }
	checkpoint := func(seq int64) error { return b.seals().CheckpointWAL(b.ctx, b.ses, seq, fmt.Append(nil, "K", seq)) }
	holds := func(after int64, want string) {
		b.t.Helper()
		k, entries, err := b.seals().ReadWAL(b.ctx, after)
		b.must(err)
		equal(b.t, "WAL", fmt.Sprintf("%s%s", k, entries), want)
	}
	b.rejected(add(2, "x"), tiers.Conflict)
	b.must(errors.Join(add(1, "a"), add(2, "b"), add(1, "a"), add(3, "c")))
	b.rejected(add(3, "x"), tiers.Conflict)
	holds(1, "[b c]")
	b.must(errors.Join(checkpoint(2), checkpoint(1)))
	b.reopen()
	holds(1, "K2[c]")
	holds(2, "[c]")
	b.rejected(add(2, "b"), tiers.Conflict)
	b.must(errors.Join(checkpoint(9), add(10, "d")))
	b.ses.Epoch++
	b.rejected(add(11, "x"), tiers.StaleFence)
	b.rejected(checkpoint(10), tiers.StaleFence)
	holds(0, "K9[d]")
}
