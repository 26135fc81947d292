package cluster

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"github.com/strandline-io/strandline/gateway/control/sqlite"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// request sends a request to one node.
func request[R kmsg.Response](c *Cluster, client *kgo.Client, node int32, req kmsg.Request) R {
	c.t.Helper()
	resp, err := client.Broker(int(node)).Request(c.t.Context(), req)
	c.must(err)
	out, ok := resp.(R)
	if !ok {
		c.t.Fatalf("the response is a %T", resp)
	}
	return out
}

// described is the metadata of topic r in words.
func (c *Cluster) described(client *kgo.Client, node int32) string {
	c.t.Helper()
	req := kmsg.NewPtrMetadataRequest()
	topic := kmsg.NewMetadataRequestTopic()
	topic.Topic = new("r")
	req.Topics = append(req.Topics, topic)
	m := request[*kmsg.MetadataResponse](c, client, node, req)
	out := ""
	for _, b := range m.Brokers {
		out += fmt.Sprintf("%d at %s:%d, ", b.NodeID, b.Host, b.Port)
	}
	for _, p := range m.Topics[0].Partitions {
		slices.Sort(p.ISR)
		out += fmt.Sprintf("%d led by %d in %d, on %v, in sync %v, offline %v, %v; ", p.Partition, p.Leader, p.LeaderEpoch, p.Replicas, p.ISR, p.OfflineReplicas, kerr.ErrorForCode(p.ErrorCode))
	}
	return out
}

// TestEveryNodeDescribesTheCluster: the metadata lists node addresses, leaders, replicas and offline nodes.
func TestEveryNodeDescribesTheCluster(t *testing.T) {
	c := Start(t, Options{Lag: time.Minute})
	c.CreateTopic("r", 2, nil)
	client := c.Client()
	at := c.Seeds()
	want := fmt.Sprintf("1 at %s, 2 at %s, 3 at %s, "+
		"0 led by 1 in 0, on [1 2 3], in sync [1 2 3], offline [], <nil>; 1 led by 2 in 0, on [2 3 1], in sync [1 2 3], offline [], <nil>; ", at[0], at[1], at[2])
	for n := range int32(3) {
		c.await("node to know all", func() bool { return c.described(client, n+1) == want })
	}
	c.Crash(2)
	offline := fmt.Sprintf("1 at %s, 3 at %s, "+
		"0 led by 1 in 0, on [1 2 3], in sync [1 3], offline [2], <nil>; 1 led by -1 in 0, on [2 3 1], in sync [1 3], offline [2], %v; ", at[0], at[2], kerr.LeaderNotAvailable)
	c.await("node 2 to be offline", func() bool { return c.described(client, 1) == offline && c.described(client, 3) == offline })
	c.Elect("r", 1, 3)
	elected := fmt.Sprintf("1 at %s, 3 at %s, "+
		"0 led by 1 in 0, on [1 2 3], in sync [1 3], offline [2], <nil>; 1 led by 3 in 1, on [2 3 1], in sync [1 3], offline [2], <nil>; ", at[0], at[2])
	c.await("node 3 to lead", func() bool { return c.described(client, 1) == elected })
	nodes := request[*kmsg.DescribeClusterResponse](c, client, 1, kmsg.NewPtrDescribeClusterRequest())
	if len(nodes.Brokers) != 2 || nodes.Brokers[1].NodeID != 3 || fmt.Sprintf("%s:%d", nodes.Brokers[1].Host, nodes.Brokers[1].Port) != at[2] {
		t.Errorf("the cluster is %+v", nodes)
	}
}

// TestCreateTopicsReturnsTheReplicationFactor, also with ValidateOnly.
func TestCreateTopicsReturnsTheReplicationFactor(t *testing.T) {
	c := Start(t, Options{})
	client := c.Client()
	for _, check := range []bool{true, false} {
		for requested, want := range map[int16]int16{-1: 3, 2: 2, 1: 1} {
			req := kmsg.NewPtrCreateTopicsRequest()
			req.TimeoutMillis, req.ValidateOnly = 10_000, check
			topic := kmsg.NewCreateTopicsRequestTopic()
			topic.Topic, topic.NumPartitions, topic.ReplicationFactor = fmt.Sprintf("of%d", requested), 2, requested
			req.Topics = append(req.Topics, topic)
			if made := request[*kmsg.CreateTopicsResponse](c, client, 1, req).Topics[0]; made.ErrorCode != 0 || made.ReplicationFactor != want {
				t.Errorf("requested %d (only checked: %v): %d replicas, code %d", requested, check, made.ReplicationFactor, made.ErrorCode)
			}
		}
	}
}

// TestTheFirstReplicaLeadsAgain with all records, after a client requests the election from any
// node.
func TestTheFirstReplicaLeadsAgain(t *testing.T) {
	c := Start(t, Options{})
	c.CreateTopic("r", 1, nil)
	client := c.Client()
	c.Elect("r", 0, 3)
	c.Leader("r", 0)
	c.AwaitInSync("r", 0, 1, 2, 3)
	if code := c.write(client, 3); code != 0 {
		t.Fatalf("write: code %d", code)
	}
	c.await("node 2 to know who leads", func() bool {
		topic, _ := c.Node(2).Catalog().Topic("r")
		return topic.Partitions[0].Leader == 3
	})
	elect := kmsg.NewPtrElectLeadersRequest()
	elect.TimeoutMillis = 10_000
	if p := request[*kmsg.ElectLeadersResponse](c, client, 2, elect).Topics[0].Partitions; len(p) != 1 || p[0].ErrorCode != 0 {
		t.Fatalf("%+v", p)
	}
	if n, o := c.Leader("r", 0); n.ID != 1 || o.View().LogEnd != 1 {
		t.Errorf("node %d leads, the log ends at %d", n.ID, o.View().LogEnd)
	}
}

// TestWrongNodeNamesTheRightOne (KIP-951): a request to a follower gets NOT_LEADER_OR_FOLLOWER.
// Produce and Fetch also return the leader and its address.
func TestWrongNodeNamesTheRightOne(t *testing.T) {
	c := Start(t, Options{})
	made := c.CreateTopic("r", 1, nil)
	client := c.Client()
	write := kmsg.NewPtrProduceRequest()
	wt, wp := kmsg.NewProduceRequestTopic(), kmsg.NewProduceRequestTopicPartition()
	wp.Records = []byte("never parsed")
	wt.TopicID, wt.Partitions = made.ID, append(wt.Partitions, wp)
	write.Topics = append(write.Topics, wt)
	wrote := request[*kmsg.ProduceResponse](c, client, 2, write)
	if p := wrote.Topics[0].Partitions[0]; p.CurrentLeader.LeaderID == 1 && len(wrote.Brokers) == 1 {
		if at := fmt.Sprintf("%s:%d", wrote.Brokers[0].Host, wrote.Brokers[0].Port); at != c.Seeds()[0] || wrote.Brokers[0].NodeID != 1 {
			t.Errorf("the leader is at %s", at)
		}
	} else {
		t.Errorf("produce: %+v", wrote)
	}
	read := kmsg.NewPtrFetchRequest()
	read.SessionEpoch, read.MaxBytes = -1, 1<<20
	rt, rp := kmsg.NewFetchRequestTopic(), kmsg.NewFetchRequestTopicPartition()
	rt.TopicID, rt.Partitions = made.ID, append(rt.Partitions, rp)
	read.Topics = append(read.Topics, rt)
	got := request[*kmsg.FetchResponse](c, client, 2, read)
	if p := got.Topics[0].Partitions[0]; p.ErrorCode != kerr.NotLeaderForPartition.Code || p.CurrentLeader.LeaderID != 1 || len(got.Brokers) != 1 || got.Brokers[0].NodeID != 1 {
		t.Errorf("fetch: %+v", got)
	}
	list := kmsg.NewPtrListOffsetsRequest()
	lt, lp := kmsg.NewListOffsetsRequestTopic(), kmsg.NewListOffsetsRequestTopicPartition()
	lp.Timestamp = -1
	lt.Topic, lt.Partitions = "r", append(lt.Partitions, lp)
	list.Topics = append(list.Topics, lt)
	if p := request[*kmsg.ListOffsetsResponse](c, client, 2, list).Topics[0].Partitions[0]; p.ErrorCode != kerr.NotLeaderForPartition.Code {
		t.Errorf("list offsets: %+v", p)
	}
	ends := kmsg.NewPtrOffsetForLeaderEpochRequest()
	et, ep := kmsg.NewOffsetForLeaderEpochRequestTopic(), kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
	et.Topic, et.Partitions = "r", append(et.Partitions, ep)
	ends.Topics = append(ends.Topics, et)
	if p := request[*kmsg.OffsetForLeaderEpochResponse](c, client, 2, ends).Topics[0].Partitions[0]; p.ErrorCode != kerr.NotLeaderForPartition.Code {
		t.Errorf("the end of an epoch: %+v", p)
	}
}

// write produces one record to a node and returns the error code.
func (c *Cluster) write(client *kgo.Client, node int32) int16 {
	c.t.Helper()
	b, err := batch.Builder{ProducerID: -1}.Build([]batch.Record{{Timestamp: time.Now().UnixMilli(), Value: []byte("x")}})
	c.must(err)
	req := kmsg.NewPtrProduceRequest()
	req.TimeoutMillis = 1000 // the acks are the client's
	topic, p := kmsg.NewProduceRequestTopic(), kmsg.NewProduceRequestTopicPartition()
	p.Records = b
	row, _ := c.Row("r", 0)
	topic.TopicID, topic.Partitions = row.Topic, append(topic.Partitions, p)
	req.Topics = append(req.Topics, topic)
	return request[*kmsg.ProduceResponse](c, client, node, req).Topics[0].Partitions[0].ErrorCode
}

// TestAcks: only acks=all waits for all in-sync replicas, and it is rejected with fewer than
// min.insync.replicas.
func TestAcks(t *testing.T) {
	c := Start(t, Options{Lag: time.Minute})
	c.CreateTopic("r", 1, map[string]string{"min.insync.replicas": "3"})
	leader, all := c.Client(kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite()), c.Client()
	wants := func(what string, client *kgo.Client, code int16) {
		t.Helper()
		if got := c.write(client, 1); got != code {
			t.Errorf("%s, all %v: code %d, want %d", what, client == all, got, code)
		}
	}
	wants("all are there", all, 0)
	c.Pause(3)
	wants("a replica hangs", leader, 0)
	wants("a replica hangs", all, kerr.NotEnoughReplicasAfterAppend.Code)
	c.Resume(3)
	wants("it goes on", all, 0)
	c.Stop(3)
	c.Elect("r", 0, 1)
	c.Leader("r", 0)
	wants("two are in sync", leader, 0)
	wants("two are in sync", all, kerr.NotEnoughReplicas.Code)
}

// TestOnRealFiles: disks are directories, and the control database is a SQLite file that all nodes
// share.
func TestOnRealFiles(t *testing.T) {
	dir := t.TempDir()
	store, err := sqlite.Open(fsys.OS{}, filepath.Join(dir, "control.db"), sqlite.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	t.Run("cluster", func(t *testing.T) {
		c := Start(t, Options{Dir: dir, Store: store})
		c.CreateTopic("r", 1, nil)
		c.produce(kgo.AllISRAcks(), "a")
		for _, n := range []tiers.NodeID{1, 2, 3} {
			c.Stop(n)
			c.Elect("r", 0, 1+n%3)
			c.produce(kgo.AllISRAcks(), fmt.Sprint("without node ", n))
			c.Start(n)
			c.AwaitInSync("r", 0, 1, 2, 3)
		}
		if got := c.read(4); got[0] != "a" || got[3] != "without node 3" {
			t.Errorf("the log is %v", got)
		}
	})
}
