package controltest

import (
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// purged purges a partition and returns its topic.
func (b *bench) purged(p tiers.PartitionID, to tiers.HistoryGen) control.Topic {
	b.t.Helper()
	out, err := b.Purge(b.ctx, b.ses, p.Topic, map[int32]tiers.HistoryGen{p.Index: to})
	b.must(err)
	return out
}

func testPurge(b *bench) {
	topic := b.topic("t", 3)
	p := tiers.PartitionID{Topic: topic.ID, Index: 1}
	_, err := b.RaiseLogStart(b.ctx, b.fence(p), 40)
	b.must(err)
	before := b.topics()[0]
	got := b.purged(p, 2)
	want := before.Clone()
	want.Rev = before.Rev + 2 // raising the log start takes one revision
	want.Partitions[1] = control.Partition{Index: 1, Gen: 2, Leader: 1, Epoch: before.Partitions[1].Epoch + 1, FirstEpoch: before.Partitions[1].Epoch + 1}
	equal(b.t, "topic", got, want)
	changes, err := b.Changes(b.ctx, want.Rev-1)
	b.must(err)
	equal(b.t, "change", changes, []control.Change{{Rev: want.Rev, Topic: want}})
	b.unchanged("a purge that is repeated", func() { equal(b.t, "topic", b.purged(p, 2), want) })
	b.unchanged("a late one", func() { equal(b.t, "topic", b.purged(p, 1), want) })
	b.unchanged("a rejected call", func() {
		_, err := b.Purge(b.ctx, b.ses, p.Topic, map[int32]tiers.HistoryGen{0: 2, 3: 2})
		b.rejected(err, tiers.UnknownTopicOrPartition)
		_, err = b.Purge(b.ctx, b.ses, p.Topic, map[int32]tiers.HistoryGen{0: 2, 1: 4})
		b.rejected(err, tiers.InvalidRequest)
		_, err = b.Purge(b.ctx, b.ses, tiers.TopicID{9}, map[int32]tiers.HistoryGen{0: 2})
		b.rejected(err, tiers.UnknownTopicID)
		_, err = b.Purge(b.ctx, control.Session{Node: 1, Epoch: b.ses.Epoch - 1}, p.Topic, map[int32]tiers.HistoryGen{0: 2})
		b.rejected(err, tiers.StaleFence)
	})
}

func testPurgeDeletesOffsets(b *bench) {
	topic := b.topic("t", 2)
	p, other := tiers.PartitionID{Topic: topic.ID}, tiers.PartitionID{Topic: topic.ID, Index: 1}
	s, kept := b.copied(b.fence(p), 0), b.copied(b.fence(other), 0)
	b.must(b.CommitOffsets(b.ctx, b.ses, []control.OffsetCommit{
		{Group: "g", Partition: p, Gen: 1, Offset: 9, Epoch: 0}, {Group: "g", Partition: other, Gen: 1, Offset: 8, Epoch: 0},
	}))
	first := b.purged(p, 2).Partitions[0].FirstEpoch
	if got := b.offsets("g"); len(got) != 1 || got[0].Partition != other {
		b.t.Fatalf("offsets %+v", got)
	}
	if n := len(b.dump().Offsets); n != 1 {
		b.t.Fatalf("%d offsets are kept", n)
	}
	s.State = tiers.DeleteStarted
	obsolete, err := b.Doomed(b.ctx, 9)
	b.must(err)
	equal(b.t, "segments pending deletion", obsolete, []tiers.RemoteSegment{s})
	b.rejected(b.Buried(b.ctx, b.ses, kept.ID), tiers.Conflict)
	b.must(b.Buried(b.ctx, b.ses, s.ID))

	// An offset committed with a leader epoch of the old history refers to the old records,
	// regardless of the history that the commit names.
	commit := control.OffsetCommit{Group: "g", Partition: p, Gen: 2, Offset: 9, Epoch: first - 1}
	b.unchanged("an offset of the old history", func() {
		b.rejected(b.CommitOffsets(b.ctx, b.ses, []control.OffsetCommit{commit}), tiers.FencedLeaderEpoch)
	})
	for _, e := range []tiers.LeaderEpoch{first, tiers.NoEpoch} {
		commit.Epoch = e
		b.must(b.CommitOffsets(b.ctx, b.ses, []control.OffsetCommit{commit}))
	}
}

// testPurgeFences checks that operations in flight from the owner of a purged history change
// nothing.
func testPurgeFences(b *bench) {
	topic := b.topic("t", 1)
	p := tiers.PartitionID{Topic: topic.ID}
	old := b.fence(p)
	started, done := b.segment(old, 10), b.copied(old, 0)
	b.must(b.CopyStarted(b.ctx, old, started))
	b.purged(p, 2)
	late := old
	late.Epoch = b.fence(p).Epoch // even if it learned the epoch
	for _, f := range []partition.Fence{old, late} {
		b.unchanged("a late call", func() {
			b.rejected(b.CopyFinished(b.ctx, f, finished(started)), tiers.StaleFence)
			b.rejected(b.CopyStarted(b.ctx, f, b.segment(f, 20)), tiers.StaleFence)
			b.rejected(b.DeleteStarted(b.ctx, f, done.ID), tiers.StaleFence)
			b.rejected(b.DeleteFinished(b.ctx, f, done.ID), tiers.StaleFence)
			_, err := b.RaiseLogStart(b.ctx, f, 10)
			b.rejected(err, tiers.StaleFence)
			b.rejected(b.CommitOffsets(b.ctx, b.ses, []control.OffsetCommit{{Group: "g", Partition: p, Gen: 1, Offset: 1}}), tiers.StaleFence)
		})
	}
}
