package simulation

// Kafka's requests that move replicas and leaders.

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/control"
)

// reassign asks m to give p these replicas. Without any, it cancels the reassignment.
func (m *machine) reassign(p *partition, replicas ...int32) error {
	part := kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: p.index, Replicas: replicas}
	resp := ask[*kmsg.AlterPartitionAssignmentsResponse](m, &kmsg.AlterPartitionAssignmentsRequest{
		TimeoutMillis: 2000, Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{{
			Topic: p.topic.name, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{part},
		}},
	})
	m.w.must(kerr.ErrorForCode(resp.ErrorCode))
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

// reassignment returns the replicas that p is gaining and losing, as m lists them.
func (m *machine) reassignment(p *partition) string {
	resp := ask[*kmsg.ListPartitionReassignmentsResponse](m, &kmsg.ListPartitionReassignmentsRequest{
		TimeoutMillis: 2000, Topics: []kmsg.ListPartitionReassignmentsRequestTopic{{
			Topic: p.topic.name, Partitions: []int32{p.index},
		}},
	})
	m.w.must(kerr.ErrorForCode(resp.ErrorCode))
	for _, topic := range resp.Topics {
		for _, moving := range topic.Partitions {
			return fmt.Sprint(moving.AddingReplicas, moving.RemovingReplicas)
		}
	}
	return "[] []"
}

func TestReassignAndRemoveNode(t *testing.T) {
	threeNodes(t, nil, func(w *world, a, b, c *machine) {
		p, values := w.createOn("t", settings{"local.retention.bytes": "1"}, a, b), numbered("v", 60)
		wal := w.createOn("wal", settings{"diskless.enable": "true"}, a)
		w.writeValues(wal, values[:10]...)
		w.writeValues(p, values[:50]...)
		a.upload(p)
		w.writeValues(p, values[50:]...)
		w.must(a.admin().Retain(w.ctx, "t", 0, true))
		w.stopNodes(c)
		moving := func() any { return b.reassignment(p) }

		// kafka-reassign-partitions also records the replicas' directories, and clears its throttles.
		dirs := ask[*kmsg.DescribeLogDirsResponse](a, &kmsg.DescribeLogDirsRequest{Version: 4})
		w.require(dirs.ErrorCode == 0 && len(dirs.Dirs) == 1, "the log directories are %+v", dirs)
		cleared := ask[*kmsg.IncrementalAlterConfigsResponse](a, &kmsg.IncrementalAlterConfigsRequest{
			Version: 1, Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "1",
				Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{
					Name: "leader.replication.throttled.rate", Op: kmsg.IncrementalAlterConfigOpDelete,
				}},
			}},
		})
		w.must(kerr.ErrorForCode(cleared.Resources[0].ErrorCode))

		w.equal(b.reassign(p, b.id, 9), kerr.InvalidReplicaAssignment)
		w.equal(b.reassign(p), kerr.NoReassignmentInProgress)
		w.must(b.reassign(p, c.id, b.id))
		w.awaitEqual("the reassignment", moving, "[3] [1]")
		w.must(b.reassign(p))
		w.awaitEqual("the cancellation", moving, "[] []")
		w.awaitEqual("the old replicas", func() any { return p.row().Replicas }, "[1 2]")

		w.must(b.reassign(p, c.id, b.id))
		w.must(b.reassign(wal, c.id))
		w.rejected(b.admin().RemoveNode(w.ctx, a.id), "has replicas")
		w.startNodes(c)
		for _, moved := range []*partition{p, wal} {
			w.awaitRow("the move", moved, func(row control.Partition) bool {
				return settledRow(row) && row.Leader == c.nodeID()
			})
		}
		w.wantValues(p, values...)
		w.wantValues(wal, values[:10]...)
		w.equal(checked(c.admin().Topic(w.ctx, "t"))(w).Detail[0].LocalLogStart, 50)
		w.awaitEqual("the deletion of the old replicas", func() any { return a.glob("*-0") }, "[]")

		w.rejected(b.admin().RemoveNode(w.ctx, a.id), "stop it first")
		w.stopNodes(a)
		w.must(b.admin().RemoveNode(w.ctx, a.id))
		w.equal(len(checked(b.admin().Cluster(w.ctx))(w).Nodes), 2)

		add := func(replicas ...int32) error {
			resp := ask[*kmsg.CreatePartitionsResponse](b, &kmsg.CreatePartitionsRequest{
				Version: 3, TimeoutMillis: 2000, Topics: []kmsg.CreatePartitionsRequestTopic{{
					Topic: "t", Count: 2,
					Assignment: []kmsg.CreatePartitionsRequestTopicAssignment{{Replicas: replicas}},
				}},
			})
			return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
		}
		w.equal(add(c.id), kerr.InvalidReplicaAssignment)
		w.equal(add(c.id, 9), kerr.InvalidReplicaAssignment)
		w.must(add(c.id, b.id))
		topic, _ := w.row(p)
		w.equal(len(topic.Partitions), 2)
		for _, row := range topic.Partitions {
			w.equal(row.Replicas, "[3 2]")
		}
	})
}

func TestElectLeaders(t *testing.T) {
	const preferred, unclean = 0, 1
	twoNodes(t, func(c *gateway.Config) { c.Cluster.BalanceDelay = 0 }, func(w *world, a, b *machine) {
		p, values := w.createOn("t", nil, a, b), numbered("v", 20)
		w.writeValues(p, values[:10]...)
		elect := func(kind int8) error {
			resp := ask[*kmsg.ElectLeadersResponse](b, &kmsg.ElectLeadersRequest{
				Version: 2, ElectionType: kind, TimeoutMillis: 2000,
				Topics: []kmsg.ElectLeadersRequestTopic{{Topic: "t", Partitions: []int32{0}}},
			})
			w.must(kerr.ErrorForCode(resp.ErrorCode))
			return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
		}
		w.equal(elect(unclean), kerr.ElectionNotNeeded)
		w.stopNodes(a)
		w.equal(elect(preferred), kerr.PreferredLeaderNotAvailable)
		w.startNodes(a)
		w.awaitRow("the return", p, func(row control.Partition) bool { return len(row.InSync) == 2 && row.Leader == 2 })
		w.must(elect(preferred))
		w.awaitHealthy(p)

		w.stopNodes(b)
		w.writeValues(p, values[10:]...)
		w.stopNodes(a) // uploads the records that b lacks
		w.startNodes(b)
		w.equal(checked(b.admin().Cluster(w.ctx))(w).Leaderless, 1)
		w.must(elect(unclean))
		w.retry("the warning", func() error { return containing(b.logged(), "unclean leader election") })
		w.wantValues(p, values...)
	})
}
