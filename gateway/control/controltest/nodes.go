package controltest

import (
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// others registers the nodes 2 and 3.
func (b *bench) others() (two, three control.Session) {
	b.t.Helper()
	var err error
	two, err = b.OpenSession(b.ctx, 2)
	b.must(err)
	three, err = b.OpenSession(b.ctx, 3)
	b.must(err)
	return two, three
}

// replicated creates a topic with one partition on nodes 1, 2 and 3.
func (b *bench) replicated() (control.Topic, tiers.PartitionID) {
	b.t.Helper()
	t, err := b.CreateTopic(b.ctx, b.ses, control.NewTopic{Name: "r", Partitions: 1, Replicas: [][]tiers.NodeID{{1, 2, 3}}})
	b.must(err)
	return t, tiers.PartitionID{Topic: t.ID}
}

func testNodes(b *bench) {
	two, _ := b.others()
	b.must(b.Announce(b.ctx, two, control.NodeInfo{ID: 9, Kafka: "a:1", Peer: "a:2", Rack: "r"}))
	again, err := b.OpenSession(b.ctx, 2)
	b.must(err)
	nodes, err := b.Nodes(b.ctx)
	b.must(err)
	equal(b.t, "nodes", nodes, []control.NodeInfo{{ID: 1, Epoch: 1}, {ID: 2, Epoch: 2, Kafka: "a:1", Peer: "a:2", Rack: "r"}, {ID: 3, Epoch: 1}})
	b.rejected(b.Announce(b.ctx, two, control.NodeInfo{}), tiers.StaleFence)
	b.must(b.Announce(b.ctx, again, control.NodeInfo{Kafka: "b:1"}))
}

func testReplicas(b *bench) {
	for name, replicas := range map[string][][]tiers.NodeID{
		"a node that is not known": {{1, 2}}, "too few partitions": {}, "too many": {{1}, {1}}, "a node twice": {{1, 1}}, "no node": {{}},
	} {
		b.unchanged(name, func() {
			_, err := b.CreateTopic(b.ctx, b.ses, control.NewTopic{Name: "r", Partitions: 1, Replicas: replicas})
			b.rejected(err, tiers.InvalidReplicaAssignment)
		})
	}
	b.others()
	t, _ := b.replicated()
	all := []tiers.NodeID{1, 2, 3}
	equal(b.t, "partition", t.Partitions[0], control.Partition{Gen: 1, Leader: 1, Replicas: all, InSync: all})
	t, err := b.AddPartitions(b.ctx, b.ses, t.ID, 2, []tiers.NodeID{3, 1})
	b.must(err)
	equal(b.t, "partition", t.Partitions[1], control.Partition{Index: 1, Gen: 1, Leader: 3, Replicas: []tiers.NodeID{3, 1}, InSync: []tiers.NodeID{3, 1}})
	equal(b.t, "topics", b.topics(), []control.Topic{t})

	// The other nodes learn the new leader epoch of a restarted node.
	alone := b.topic("alone", 1)
	b.session()
	changes, err := b.Changes(b.ctx, alone.Rev)
	b.must(err)
	if len(changes) != 1 || changes[0].Topic.ID != t.ID || changes[0].Topic.Partitions[0].Epoch != 1 || changes[0].Topic.Partitions[1].Epoch != 0 {
		b.t.Fatalf("changes %+v", changes)
	}
}

func testElect(b *bench) {
	b.others()
	t, p := b.replicated()
	old := b.fence(p)
	b.must(b.SetInSync(b.ctx, old, []partition.Member{{Node: 1}, {Node: 2, Epoch: 1}}))
	b.unchanged("a rejected call", func() {
		_, err := b.Elect(b.ctx, b.ses, control.Election{Partition: p, Leader: 3})
		b.rejected(err, tiers.Conflict)
		_, err = b.Elect(b.ctx, b.ses, control.Election{Partition: p, Leader: 4, Unclean: true})
		b.rejected(err, tiers.InvalidReplicaAssignment)
		_, err = b.Elect(b.ctx, b.ses, control.Election{Partition: tiers.PartitionID{Topic: t.ID, Index: 1}, Leader: 1})
		b.rejected(err, tiers.UnknownTopicOrPartition)
	})
	t, err := b.Elect(b.ctx, b.ses, control.Election{Partition: p, Leader: 2})
	b.must(err)
	if got := t.Partitions[0]; got.Leader != 2 || got.Epoch != 1 || len(got.InSync) != 2 {
		b.t.Fatalf("elected %+v", got)
	}
	_, err = b.RaiseLogStart(b.ctx, old, 5)
	b.rejected(err, tiers.StaleFence)
	t, err = b.Elect(b.ctx, b.ses, control.Election{Partition: p, Leader: 2, Without: []tiers.NodeID{1, 2}})
	b.must(err)
	equal(b.t, "in sync without node 1", t.Partitions[0].InSync, []tiers.NodeID{2})
	t, err = b.Elect(b.ctx, b.ses, control.Election{Partition: p, Leader: 3, Unclean: true})
	b.must(err)
	equal(b.t, "in sync after an unclean election", t.Partitions[0].InSync, []tiers.NodeID{3})
}

func testInSync(b *bench) {
	b.others()
	_, p := b.replicated()
	f := b.fence(p)
	all := []partition.Member{{Node: 1}, {Node: 2, Epoch: 1}, {Node: 3, Epoch: 1}}
	b.unchanged("an unchanged ISR", func() { b.must(b.SetInSync(b.ctx, f, all)) })
	b.must(b.SetInSync(b.ctx, f, all[:1]))
	_, err := b.OpenSession(b.ctx, 2)
	b.must(err)
	b.unchanged("a rejected call", func() {
		b.rejected(b.SetInSync(b.ctx, f, all), tiers.Conflict) // node 2 may have lost its disk
		b.rejected(b.SetInSync(b.ctx, f, all[1:]), tiers.Conflict)
		b.rejected(b.SetInSync(b.ctx, f, all[2:]), tiers.InvalidRequest) // without the leader
		b.rejected(b.SetInSync(b.ctx, f, []partition.Member{{Node: 1}, {Node: 4}}), tiers.InvalidRequest)
	})
	all[1].Epoch = 2
	b.must(b.SetInSync(b.ctx, f, all))
	equal(b.t, "in sync", b.topics()[0].Partitions[0].InSync, []tiers.NodeID{1, 2, 3})
}
