package multinode

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/kafka"
	"github.com/strandline-io/strandline/testenv/certs"
	"github.com/strandline-io/strandline/testenv/faultproxy"
	"github.com/strandline-io/strandline/tiers"
)

func TestDrain(t *testing.T) {
	t.Parallel()
	r := newRig(t, stableLease)
	r.start(1, 2, 3)
	at := "--admin=" + r.nodes[2].Admin
	r.create("classic", spread())
	r.create("object-first", spread(), "diskless.enable=true")
	l := r.startLoad("classic", "object-first")
	l.awaitProgress()
	r.await("", healthy)
	r.contains(r.cli("cluster", "drain", "1", at), "drained node 1")
	r.contains(r.cli("cluster", "status", "--check", at), "1 online, drained", r.nodes[1].kafka+" - 0 6/6")
	r.contains(r.cli("topic", "describe", "classic", at), "0 2 1,2,3 1,2,3 -")
	l.awaitProgress()

	r.stop(1)
	_, err := r.run("cluster", "status", "--check", at)
	r.rejected(err, "node 1 is")
	r.start(1)
	r.contains(r.cli("cluster", "status", at), "drained")
	r.cli("cluster", "undrain", "1", at)
	r.await("", healthy)
	l.finish()

	r.cli("topic", "create", "lone", "-p", "3", "--replication-factor", "1", at)
	for node, want := range map[string]string{"3": "still leads 1 of", "9": "no node 9", "x": "not a node ID"} {
		_, err := r.run("cluster", "drain", node, at)
		r.rejected(err, want)
	}
}

func (r *rig) reassign(adm *kadm.Client, topic string, replicas ...int32) error {
	r.t.Helper()
	return result(adm.AlterPartitionAssignments(r.ctx(), kadm.AlterPartitionAssignmentsReq{topic: {0: replicas}}))(r)[topic][0].Err
}

func TestReassignAndRemoveNode(t *testing.T) {
	t.Parallel()
	r := newRig(t, stableLease)
	r.start(1, 2, 3)
	r.create("t", [][]int32{{1, 2}}, "local.retention.bytes=1")
	r.create("wal", [][]int32{{1}}, "diskless.enable=true")
	r.produce("wal", values("v", 0, 10))
	r.produce("t", values("v", 0, 50))
	r.upload(1, "t")
	r.produce("t", values("v", 50, 60))
	r.must(r.admin(1).Retain(r.ctx(), "t", 0, true))
	r.stop(3)
	adm := kadm.NewClient(r.client())
	awaitMoving := func(want string) {
		r.eventually(func() error {
			m := result(adm.ListPartitionReassignments(r.ctx(), kadm.TopicsSet{"t": {0: {}}}))(r)["t"][0]
			return wantText(fmt.Sprint(m.AddingReplicas, m.RemovingReplicas), want)
		})
	}

	// kafka-reassign-partitions also records the replicas' directories, and clears its throttles.
	r.equal("log directories", len(result(adm.DescribeBrokerLogDirs(r.ctx(), 1, nil))(r)), 1)
	r.must(result(adm.AlterBrokerConfigs(r.ctx(), []kadm.AlterConfig{{Op: kadm.DeleteConfig, Name: "leader.replication.throttled.rate"}}, 1))(r)[0].Err)

	r.equal("unknown node", r.reassign(adm, "t", 2, 9), kerr.InvalidReplicaAssignment)
	r.equal("nothing to cancel", r.reassign(adm, "t"), kerr.NoReassignmentInProgress)
	r.must(r.reassign(adm, "t", 3, 2))
	awaitMoving("[3] [1]")
	r.must(r.reassign(adm, "t"))
	awaitMoving("[] []")
	r.await("t", func(p control.Partition) bool { return slices.Equal(p.Replicas, []tiers.NodeID{1, 2}) })

	r.must(r.reassign(adm, "t", 3, 2))
	r.must(r.reassign(adm, "wal", 3))
	r.rejected(r.admin(2).RemoveNode(r.ctx(), 1), "has replicas")
	r.start(3)
	r.await("", func(p control.Partition) bool { return healthy(p) && p.Leader == 3 && p.Placement.IsZero() })
	r.expect("t", values("v", 0, 60))
	r.expect("wal", values("v", 0, 10))
	r.equal("the new replica's local start", result(r.admin(3).Topic(r.ctx(), "t"))(r).Detail[0].LocalLogStart, int64(50))
	r.eventually(func() error {
		left, _ := filepath.Glob(r.nodes[1].dir + "/*-0")
		return wantText(fmt.Sprint(left), "[]")
	})

	r.rejected(r.admin(2).RemoveNode(r.ctx(), 1), "stop it first")
	r.stop(1)
	r.cli("cluster", "remove", "1", "--admin", r.nodes[2].Admin)
	r.equal("nodes", len(result(r.admin(2).Cluster(r.ctx()))(r).Nodes), 2)

	add := func(replicas ...int32) error {
		req := kmsg.CreatePartitionsRequest{TimeoutMillis: 60_000, Topics: []kmsg.CreatePartitionsRequestTopic{
			{Topic: "t", Count: 2, Assignment: []kmsg.CreatePartitionsRequestTopicAssignment{{Replicas: replicas}}},
		}}
		return kerr.ErrorForCode(result(req.RequestWith(r.ctx(), r.client()))(r).Topics[0].ErrorCode)
	}
	r.equal("too few replicas", add(3), kerr.InvalidReplicaAssignment)
	r.equal("an unknown node", add(3, 9), kerr.InvalidReplicaAssignment)
	r.must(add(3, 2))
	r.await("t", func(p control.Partition) bool { return slices.Equal(p.Replicas, []tiers.NodeID{3, 2}) })
}

func TestElectLeaders(t *testing.T) {
	t.Parallel()
	r := newRig(t, stableLease, "STRANDLINE_CLUSTER_BALANCE_DELAY=0s")
	r.start(1, 2)
	r.create("t", [][]int32{{1, 2}})
	r.produce("t", values("v", 0, 10))
	elect := func(how kadm.ElectLeadersHow) error {
		c := r.client()
		defer c.Close()
		return result(kadm.NewClient(c).ElectLeaders(r.ctx(), how, kadm.TopicsSet{"t": {0: {}}}))(r)["t"][0].Err
	}
	r.equal("healthy", elect(kadm.ElectLiveReplica), kerr.ElectionNotNeeded)
	r.stop(1)
	r.equal("offline", elect(kadm.ElectPreferredReplica), kerr.PreferredLeaderNotAvailable)
	r.start(1)
	r.await("t", func(p control.Partition) bool { return len(p.InSync) == 2 && p.Leader == 2 })
	r.must(elect(kadm.ElectPreferredReplica))
	r.await("t", healthy)

	r.stop(2)
	r.produce("t", values("v", 10, 20))
	r.stop(1) // uploads the records that node 2 lacks
	r.start(2)
	r.equal("partitions without a leader", result(r.admin(2).Cluster(r.ctx()))(r).Leaderless, 1)
	r.must(elect(kadm.ElectLiveReplica))
	r.awaitLog(2, "unclean leader election")
	r.expect("t", values("v", 0, 20))
}

func TestPeerCertificatesAndSecondListener(t *testing.T) {
	t.Parallel()
	r, trusted, foreign := newRig(t, stableLease), certs.New(t), certs.New(t)
	var second []string
	for i, ca := range []*certs.Authority{trusted, trusted, foreign} {
		cert, key := ca.Issue(kafka.NodeName(tiers.NodeID(i + 1)))
		second = append(second, r.freeAddr())
		r.must(r.tryStart(int32(i+1), "STRANDLINE_CLUSTER_TLS_CERT_FILE="+cert, "STRANDLINE_CLUSTER_TLS_KEY_FILE="+key,
			"STRANDLINE_CLUSTER_TLS_CA_FILE="+trusted.File, "STRANDLINE_KAFKA_LISTENERS_SECOND_LISTEN="+second[i]))
	}
	r.create("t", [][]int32{{1, 2}}, "min.insync.replicas=2")
	r.produce("t", values("v", 0, 10))
	r.must(r.admin(2).Roll(r.ctx(), "t", 0))
	r.rejected(r.admin(3).Roll(r.ctx(), "t", 0), "node 1 did not respond")
	r.awaitLog(1, "authentication of another cluster node failed")

	var advertised []string
	for _, b := range result(kadm.NewClient(r.client(kgo.SeedBrokers(second[2]))).ListBrokers(r.ctx()))(r) {
		advertised = append(advertised, fmt.Sprint(b.Host, ":", b.Port))
	}
	r.equal("addresses", advertised, second)
}

func TestControllerAloneLosesTheBucket(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	own := faultproxy.New(t, r.s3.URL)
	port := func(url string) string { return url[strings.LastIndex(url, ":")+1:] }
	r.must(r.tryStart(1, "STRANDLINE_BUCKET="+strings.Replace(r.bucket, port(r.s3.URL), port(own.URL), 1)))
	r.start(2)
	own.Add(faultproxy.Rule{Action: faultproxy.Status, Times: -1})
	result(r.admin(2).CreateTopic(r.ctx(), client.NewTopic{Name: "t"}))(r)
	r.equal("node 2 is the controller", result(r.admin(2).Cluster(r.ctx()))(r).Nodes[1].Controller, true)
}
