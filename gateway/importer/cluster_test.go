package importer

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// nodes starts a source with the topic t, and a target.
func (r *rig) nodes(settings map[string]string) (source, target *testenv.Node, producer *kgo.Client) {
	source = testenv.Start(r)
	source.CreateTopic("t", 2, settings)
	return source, testenv.Start(r), r.client(source.KafkaAddr())
}

func (r *rig) commit(addr, group string, offset int64) {
	r.Helper()
	r.must(kadm.NewClient(r.client(addr)).CommitAllOffsets(r.ctx, group,
		kadm.Offsets{"t": {0: {Topic: "t", At: offset, LeaderEpoch: 0, Metadata: "note"}}}))
}

func TestImportKeepsOffsetsRecordsSettingsAndGroups(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	source, target, producer := r.nodes(map[string]string{
		"retention.ms": "7200000", "segment.ms": "900000",
		"local.retention.ms": "60000",
	})
	addr := source.KafkaAddr()
	r.must(r.produce(producer, "a=1", "b=2", "c=3"))
	for _, codec := range []kgo.CompressionCodec{
		kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(),
		kgo.ZstdCompression(),
	} {
		r.must(r.produce(r.client(addr, kgo.ProducerBatchCompression(codec)), "z="+strings.Repeat("z", 500)))
	}
	txn := r.client(addr, kgo.TransactionalID("x"))
	for _, end := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit, kgo.TryAbort} {
		r.must(txn.BeginTransaction())
		r.must(r.produce(txn, "x=1"))
		r.must(txn.EndTransaction(r.ctx, end))
	}
	r.await("the last marker", func() bool { return r.partition(source.Admin()).LastStable == 13 })
	_, err := source.Admin().Trim(r.ctx, "t", 0, client.Trim{To: new(client.Position(1)), Confirm: true})
	r.must(err)
	r.commit(addr, "g", 4)

	im := r.plan(r.cluster(addr), target.Admin())
	if topics, _ := target.Admin().Topics(r.ctx); len(topics) > 0 {
		t.Fatalf("planning created %v", topics)
	}
	r.must(im.Finish(r.ctx))

	target = target.Rebuild() // everything is in the bucket when the topic opens
	r.has(target.Admin(), "1:b 2:c 3:z 4:z 5:z 6:z 9:x")
	r.same(source.Admin(), target.Admin())
	topic, err := target.Admin().Topic(r.ctx, "t")
	r.must(err)
	want := map[string]string{
		"retention.ms": "7200000", "retention.bytes": "-1", "cleanup.policy": "delete",
		"segment.ms": "900000",
	}
	if p := topic.Detail[0]; p.LogStart != 1 || p.LogEnd != 13 || topic.Partitions != 2 ||
		!maps.Equal(topic.Configs, want) {
		t.Errorf("the topic is %+v", topic)
	}
	if o := r.committed(target.KafkaAddr()); o.At != 4 || o.LeaderEpoch != -1 || o.Metadata != "note" {
		t.Errorf("the group has %+v", o)
	}
	_, err = target.Admin().Switch(r.ctx, "t", client.Switch{Action: client.SwitchStart})
	r.must(err)
	r.must(r.produce(r.client(target.KafkaAddr()), "new=1"))
	r.await("the switch", func() bool {
		status, err := target.Admin().SwitchStatus(r.ctx, "t")
		return err == nil && status.Done
	})
	r.has(target.Admin(), "1:b 2:c 3:z 4:z 5:z 6:z 9:x 13:new")
	_, err = r.tryPlan(r.cluster(addr), target.Admin(), "t")
	r.fails(err, "already imported")
	_, err = r.tryPlan(r.cluster(target.KafkaAddr()), source.Admin(), "t")
	r.fails(err, "never overwrites")
}

func TestImportingTopicIsClosedAndResumesAfterCrashAndRebuild(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	source, target, producer := r.nodes(map[string]string{"retention.ms": "-1"})
	r.must(r.produce(producer, "a=1", "b=2"))
	r.must(r.catchUp(r.plan(r.cluster(source.KafkaAddr()), target.Admin())))
	r.must(target.Admin().AlterConfigs(r.ctx, "t",
		map[string]*string{"retention.ms": new("1"), "cleanup.policy": new("delete,compact")}))
	r.must(target.Admin().Roll(r.ctx, "t", 0))
	r.must(target.Admin().Copy(r.ctx, "t", 0, true))
	r.must(r.produce(producer, "c=3"))
	r.must(r.catchUp(r.plan(r.cluster(source.KafkaAddr()), target.Admin())))
	for _, step := range []struct {
		crash func(*testenv.Node) *testenv.Node
		want  string
	}{{(*testenv.Node).Kill, "0:a 1:b 2:c"}, {(*testenv.Node).Rebuild, "0:a 1:b"}} {
		target = step.crash(target)
		if err := r.produce(r.client(target.KafkaAddr()), "intruder=1"); err == nil ||
			!strings.Contains(err.Error(), kerr.PolicyViolation.Message) {
			t.Fatalf("a producer got %v", err)
		}
		r.has(target.Admin(), step.want)
	}
	txn := r.client(target.KafkaAddr(), kgo.TransactionalID("x"))
	r.must(txn.BeginTransaction())
	r.fails(r.produce(txn, "intruder=1"), kerr.PolicyViolation.Message)
	r.must(txn.EndTransaction(r.ctx, kgo.TryAbort))
	_, err := target.Admin().Switch(r.ctx, "t", client.Switch{Action: client.SwitchStart})
	r.fails(err, "while it is being imported")
	r.must(target.Admin().Retain(r.ctx, "t", 0, true))
	if p := r.partition(target.Admin()); p.LogStart != 0 || p.LogEnd != 2 || p.LocalBytes != 0 {
		t.Fatalf("after retention: %+v", p)
	}
	r.must(target.Admin().AlterConfigs(r.ctx, "t", map[string]*string{"retention.ms": new("-1")}))

	follower, followed := r.plan(r.cluster(source.KafkaAddr()), target.Admin()), make(chan error, 1)
	go func() { followed <- follower.Follow(r.ctx) }()
	r.must(r.produce(producer, "d=4"))
	r.await("the follower", func() bool { return r.partition(target.Admin()).LogEnd == 4 })
	_, err = source.Admin().AddPartitions(r.ctx, "t", client.PartitionCount{Partitions: 3})
	r.must(err)
	r.await("the new partition",
		func() bool { topic, _ := target.Admin().Topic(r.ctx, "t"); return topic.Partitions == 3 })
	r.must(r.plan(r.cluster(source.KafkaAddr()), target.Admin()).Finish(r.ctx))
	r.must(<-followed)
	r.same(source.Admin(), target.Admin())
	topic, _ := target.Admin().Topic(r.ctx, "t")
	restart := client.ImportChange{TopicID: topic.ID, Restart: &client.History{HistoryGen: 1}}
	r.fails(target.Admin().ChangeImport(r.ctx, "t", restart), "not being imported")
}

func TestFinalStepFailsWhileTheSourceIsInUse(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	source, target, producer := r.nodes(nil)
	addr := source.KafkaAddr()
	r.must(r.produce(producer, "a=1"))
	txn, member := r.client(addr, kgo.TransactionalID("x")), r.client(addr, kgo.ConsumerGroup("g"),
		kgo.ConsumeTopics("t"))
	r.must(txn.BeginTransaction())
	r.must(r.produce(txn, "b=2"))
	r.must(member.PollRecords(r.ctx, 1).Err())
	r.fails(r.plan(r.cluster(addr), target.Admin()).Finish(r.ctx), "t/0 has an open transaction",
		"group g has active members")
	r.has(target.Admin(), "0:a")
	r.must(txn.EndTransaction(r.ctx, kgo.TryCommit))
	member.Close()
	r.await("the marker", func() bool { return r.partition(source.Admin()).LastStable == 3 })

	busy := &busySource{Cluster: r.cluster(addr)}
	busy.act = func() { busy.calls++; r.must(r.produce(producer, "c=3")); r.commit(addr, "manual", busy.calls) }
	r.fails(r.plan(busy, target.Admin()).Finish(r.ctx), "t/0 has a writer", "group manual is committing")
	r.must(r.plan(r.cluster(addr), target.Admin()).Finish(r.ctx))
	r.same(source.Admin(), target.Admin())
}

func TestTruncatedSourceIsDetected(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	source, target, producer := r.nodes(nil)
	r.must(r.produce(producer, "a=1", "b=2"))
	running := r.plan(r.cluster(source.KafkaAddr()), target.Admin())
	r.must(r.catchUp(running))
	_, err := source.Admin().Purge(r.ctx, "t",
		client.Purge{Confirm: true, Partitions: []client.History{{HistoryGen: 1}}})
	r.must(err)
	r.fails(r.plan(r.cluster(source.KafkaAddr()), target.Admin()).Finish(r.ctx), "ends at offset 2 here, but at 0",
		"truncated")
	r.must(r.produce(r.client(source.KafkaAddr()), "a=1", "other=2", "c=3"))
	r.fails(r.catchUp(running), "differs from the source at offset 1", "truncated")
	r.has(target.Admin(), "0:a 1:b")
}

func TestCompactedPartitionStartsAgainAfterMissingATombstone(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	source, target, producer := r.nodes(map[string]string{"cleanup.policy": "compact", "delete.retention.ms": "0"})
	compact := func(want string) {
		r.await("compaction", func() bool {
			r.must(source.Admin().Roll(r.ctx, "t", 0))
			r.must(source.Admin().Copy(r.ctx, "t", 0, true))
			_, _ = source.Admin().Compact(r.ctx, "t", 0)
			_, got := r.records(source.Admin())
			return got == want
		})
	}
	r.must(r.produce(producer, "old=1", "old=2", "a=1", "b=1"))
	compact("1:old 2:a 3:b")
	running := r.plan(r.cluster(source.KafkaAddr()), target.Admin())
	r.must(r.catchUp(running))
	if r.warned("starting again") {
		t.Fatal("a source that did not change needs no second copy")
	}
	r.must(r.produce(producer, "a", "c=1"))
	compact("1:old 3:b 5:c")
	r.must(r.catchUp(running))
	r.has(target.Admin(), "1:old 3:b 5:c")

	r.must(r.produce(producer, "b", "d=1"))
	compact("1:old 5:c 7:d")
	r.must(r.plan(r.cluster(source.KafkaAddr()), target.Admin()).Finish(r.ctx))
	r.same(source.Admin(), target.Admin())
}

// startCluster starts three nodes that share an in-memory control database and bucket.
func (r *rig) startCluster() (nodes []*gateway.Node) {
	store, bucket := model.New(model.Options{}), memory.New()
	for id := range 3 {
		c := testenv.Config()
		c.NodeID, c.Control, c.Cluster.Listen = int32(id+1), "postgres://127.0.0.1/unused", "127.0.0.1:0"
		c.RetentionCheck = time.Hour
		node, err := gateway.Start(r.ctx, c, gateway.Deps{FS: mem.New(), Store: store, Bucket: bucket})
		r.must(err)
		r.Cleanup(func() { _ = node.Stop(context.WithoutCancel(r.ctx)) })
		nodes = append(nodes, node)
	}
	return nodes
}

func TestImportIntoAClusterSurvivesAFailover(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	source, nodes := testenv.Start(t), r.startCluster()
	source.CreateTopic("t", 1, map[string]string{"segment.bytes": "100"})
	producer := r.client(source.KafkaAddr())
	for range 5 {
		r.must(r.produce(producer, "a=1"))
	}
	_, err := source.Admin().Trim(r.ctx, "t", 0, client.Trim{To: new(client.Position(2)), Confirm: true})
	r.must(err)
	r.commit(source.KafkaAddr(), "g", 3)
	im := r.plan(r.cluster(source.KafkaAddr()), client.New(nodes[2].AdminAddr(), nil))
	im.o.Replication = new(int16(3))
	r.must(r.catchUp(im))
	leader := int(nodes[2].Broker().LeaderOf(tiers.TopicPartition{Topic: "t"})) - 1
	follower := nodes[(leader+1)%3]
	r.await("eviction on a follower", func() bool {
		o, err := follower.Broker().Owner("t", 0)
		return err == nil && o.View().LocalLogStart > 2
	})
	r.must(nodes[leader].Stop(r.ctx))
	r.must(r.produce(producer, "b=2"))
	admin := client.New(follower.AdminAddr(), nil)
	r.must(r.plan(r.cluster(source.KafkaAddr()), admin).Finish(r.ctx))
	r.same(source.Admin(), admin)
	r.must(r.produce(r.client(follower.KafkaAddr()), "c=3"))
	r.has(admin, "2:a 3:a 4:a 5:b 6:c")
	if o := r.committed(follower.KafkaAddr()); o.At != 3 {
		t.Errorf("the group has %+v", o)
	}
}

// busySource has clients that act before every look at the groups.
type busySource struct {
	*Cluster
	act   func()
	calls int64
}

func (s *busySource) groups(ctx context.Context, topics []sourceTopic, expected []string) ([]group, error) {
	s.act()
	return s.Cluster.groups(ctx, topics, expected)
}

// An exactly-once application nearly always has offsets in an open transaction.
func TestPendingOffsetsDelayOnlyTheFinalStep(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	source, target, producer := r.nodes(nil)
	addr := source.KafkaAddr()
	r.must(r.produce(producer, "a=1", "b=2"))
	r.commit(addr, "g", 1)
	id, epoch, err := r.client(addr, kgo.TransactionalID("x")).ProducerID(r.ctx)
	r.must(err)
	commit := kmsg.NewPtrTxnOffsetCommitRequest()
	commit.TransactionalID, commit.Group, commit.ProducerID, commit.ProducerEpoch = "x", "g", id, epoch
	commit.Topics = []kmsg.TxnOffsetCommitRequestTopic{{
		Topic: "t", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 2, LeaderEpoch: -1}},
	}}
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(commit.Key(), 5) // names the topic, and adds the group to the transaction
	pending, err := commit.RequestWith(r.ctx, r.client(addr, kgo.MaxVersions(versions)))
	r.must(err)
	r.must(kerr.ErrorForCode(pending.Topics[0].Partitions[0].ErrorCode))

	r.fails(r.plan(r.cluster(addr), target.Admin()).Finish(r.ctx), "group g has offsets in an open transaction")
	r.has(target.Admin(), "0:a 1:b")

	_, _, err = r.client(addr, kgo.TransactionalID("x")).ProducerID(r.ctx) // aborts the transaction
	r.must(err)
	r.await("the abort", func() bool { return !r.plan(r.cluster(addr), target.Admin()).seen.groups[0].pending })
	r.must(r.plan(r.cluster(addr), target.Admin()).Finish(r.ctx))
	if o := r.committed(target.KafkaAddr()); o.At != 1 {
		t.Errorf("the group has %+v", o)
	}
}

// The final step may run beside --follow, so the copy can be newer than the bounds that a run has read.
func TestAnotherRunsProgressIsNoTruncation(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	source, target, producer := r.nodes(nil)
	r.must(r.produce(producer, "a=1"))
	slow := r.plan(r.cluster(source.KafkaAddr()), target.Admin())
	r.must(r.produce(producer, "b=2"))
	r.must(r.catchUp(r.plan(r.cluster(source.KafkaAddr()), target.Admin())))
	if err := slow.copyUpTo(r.ctx, slow.seen.bounds, slow.seen.at); err == nil || !transient(err) {
		t.Fatalf("got %v, want an error that is retried", err)
	}
	r.must(slow.Finish(r.ctx))
	r.same(source.Admin(), target.Admin())
}

func TestImportFromSeveralBrokersWithAServerSideGroup(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	nodes, target := r.startCluster(), testenv.Start(t)
	addr := nodes[0].KafkaAddr()
	producer := r.client(addr)
	_, err := nodes[2].Broker().CreateTopic(r.ctx, broker.CreateTopic{Name: "t", Partitions: 3, Replication: 3})
	r.must(err)
	r.await("every node to know the topic", func() bool {
		return !slices.ContainsFunc(nodes, func(n *gateway.Node) bool {
			_, ok := n.Broker().Catalog().Topic("t")
			return !ok
		})
	})
	leaders, want := map[tiers.NodeID]bool{}, map[int32]string{}
	produce := func(value string) {
		for p := range int32(3) {
			record := &kgo.Record{Partition: p, Value: fmt.Append(nil, value, p)}
			r.must(producer.ProduceSync(r.ctx, record).FirstErr())
			want[p] += fmt.Sprintf("%d:%s ", record.Offset, record.Value)
			leaders[nodes[0].Broker().LeaderOf(tiers.TopicPartition{Topic: "t", Partition: p})] = true
		}
	}
	if produce("a"); len(leaders) < 2 {
		t.Fatalf("the leaders are %v", leaders)
	}
	member := r.client(addr, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.ServerSideBalancer(),
		kgo.DisableAutoCommit())
	r.must(member.PollRecords(r.ctx, 1).Err())
	r.await("a group of the consumer protocol", func() bool {
		listed, _ := kadm.NewClient(producer).ListGroups(r.ctx)
		return listed["g"].GroupType == "consumer"
	})
	im := r.plan(r.cluster(addr), target.Admin())
	r.fails(im.Finish(r.ctx), "group g has active members")
	r.await("the commit", func() bool {
		return member.CommitRecords(r.ctx, &kgo.Record{Topic: "t", LeaderEpoch: -1}) == nil
	})
	member.Close()
	r.await("the member to leave", func() bool {
		seen, err := im.observe(r.ctx)
		return err == nil && len(seen.groups) == 1 && !seen.groups[0].active
	})

	r.must(nodes[2].Stop(r.ctx))
	produce("b")
	r.must(im.Finish(r.ctx))
	for p, records := range want {
		page, err := target.Admin().Poll(r.ctx, "t", p, client.Poll{Strategy: "first", Count: 10})
		r.must(err)
		got := ""
		for _, record := range page.Records {
			got += fmt.Sprintf("%d:%s ", record.Offset, record.Value)
		}
		if got != records {
			t.Errorf("partition %d has %q, want %q", p, got, records)
		}
	}
	if o := r.committed(target.KafkaAddr()); o.At != 1 {
		t.Errorf("the group has %+v", o)
	}
}

func TestGroupThatIsNoLongerListedIsAskedFor(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	source, target, producer := r.nodes(nil)
	addr := source.KafkaAddr()
	r.must(r.produce(producer, "a=1"))
	r.commit(addr, "deleted", 1)
	cluster := r.cluster(addr)
	im := r.plan(cluster, target.Admin())
	r.must(r.catchUp(im))
	deleted, err := kadm.NewClient(producer).DeleteGroup(r.ctx, "deleted")
	r.must(cmp.Or(err, deleted.Err))
	if listed, err := cluster.listGroups(r.ctx, im.expectedGroups()); err != nil ||
		listed["deleted"].State != unlisted {
		t.Errorf("the groups are %v, %v", listed, err)
	}
	if r.must(im.Finish(r.ctx)); len(im.seen.groups) > 0 {
		t.Errorf("the import copied %+v", im.seen.groups)
	}
}
