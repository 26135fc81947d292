package simulation

// What the nodes report about each other and about the leaders.

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/tiers"
)

// described returns m's metadata of topic t as text.
func (m *machine) described() any {
	req := &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: new("t")}}}
	resp := ask[*kmsg.MetadataResponse](m, req)
	var lines []string
	for _, b := range resp.Brokers {
		lines = append(lines, brokerAt(b.NodeID, b.Host, b.Port))
	}
	for _, p := range resp.Topics[0].Partitions {
		slices.Sort(p.ISR)
		lines = append(lines, fmt.Sprintf("%d led by %d in %d, on %v, in sync %v, offline %v, %v",
			p.Partition, p.Leader, p.LeaderEpoch, p.Replicas, p.ISR, p.OfflineReplicas, kerr.ErrorForCode(p.ErrorCode)))
	}
	return lines
}

func brokerAt(id int32, host string, port int32) string {
	return fmt.Sprintf("%d at %s:%d", id, host, port)
}

// listed is how brokerAt shows m.
func (m *machine) listed() string { return fmt.Sprintf("%d at %s", m.id, m.kafkaAddress()) }

// heldElections delays the controller's elections while held is set.
type heldElections struct {
	*model.Store
	held *atomic.Bool
}

func (s heldElections) EditReplicas(
	ctx context.Context, ses control.Session, ids []tiers.TopicID, edit func([]byte, []control.Topic) error,
) (control.Rev, error) {
	for s.held.Load() && sleep(ctx, 50*time.Millisecond) {
	}
	return s.Store.EditReplicas(ctx, ses, ids, edit)
}

// The metadata lists node addresses, leaders, replicas and offline nodes.
func TestEveryNodeDescribesTheCluster(t *testing.T) {
	var held atomic.Bool
	hold := func(_ *machine, d *gateway.Deps) { d.Store = heldElections{d.Store.(*model.Store), &held} }
	directedAfter(t, intercepting(hold), func(w *world, a, b, c *machine) {
		w.createAssigned("t", nil, []*machine{a, b, c}, []*machine{b, c, a})
		for _, m := range w.machines {
			w.awaitEqual("the metadata of "+m.name, m.described, []string{
				a.listed(), b.listed(), c.listed(),
				"0 led by 1 in 0, on [1 2 3], in sync [1 2 3], offline [], <nil>",
				"1 led by 2 in 0, on [2 3 1], in sync [1 2 3], offline [], <nil>",
			})
		}
		held.Store(true)
		w.crashNodes(b)
		for _, m := range []*machine{a, c} {
			w.awaitEqual("the metadata before the election", m.described, []string{
				a.listed(), c.listed(),
				"0 led by 1 in 0, on [1 2 3], in sync [1 3], offline [2], <nil>",
				"1 led by -1 in 0, on [2 3 1], in sync [1 3], offline [2], " + kerr.LeaderNotAvailable.Error(),
			})
		}
		held.Store(false)
		w.awaitEqual("the metadata after the election", a.described, []string{
			a.listed(), c.listed(),
			"0 led by 1 in 1, on [1 2 3], in sync [1 3], offline [2], <nil>", // a smaller ISR begins an epoch too
			"1 led by 3 in 1, on [2 3 1], in sync [1 3], offline [2], <nil>",
		})
		online := ask[*kmsg.DescribeClusterResponse](a, &kmsg.DescribeClusterRequest{}).Brokers
		w.equal(len(online), 2)
		w.equal(brokerAt(online[1].NodeID, online[1].Host, online[1].Port), c.listed())
	})
}

func TestCreateTopicsReturnsTheReplicationFactor(t *testing.T) {
	directed(t, func(w *world, a, _, _ *machine) {
		for _, validateOnly := range []bool{true, false} {
			for requested, want := range map[int16]int16{-1: 3, 2: 2, 1: 1} {
				created := ask[*kmsg.CreateTopicsResponse](a, &kmsg.CreateTopicsRequest{
					Version: 7, TimeoutMillis: 10_000, ValidateOnly: validateOnly,
					Topics: []kmsg.CreateTopicsRequestTopic{
						{Topic: fmt.Sprint("of", requested), NumPartitions: 2, ReplicationFactor: requested},
					},
				}).Topics[0]
				w.require(created.ErrorCode == 0 && created.ReplicationFactor == want,
					"requested %d replicas (validate only: %t): %+v", requested, validateOnly, created)
			}
		}
	})
}

// A request to a follower gets NOT_LEADER_OR_FOLLOWER. Produce and Fetch also return the leader and
// its address (KIP-951).
func TestWrongNodeNamesTheRightOne(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("t", nil, a, b, c)
		w.must(b.broker().Refresh(w.ctx))
		notLeader := kerr.NotLeaderForPartition.Code

		produced := ask[*kmsg.ProduceResponse](b, &kmsg.ProduceRequest{
			Version: 13, Acks: acksAll, Topics: []kmsg.ProduceRequestTopic{{
				TopicID: p.id().Topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: []byte("never parsed")}},
			}},
		})
		w.equal(produced.Topics[0].Partitions[0].CurrentLeader.LeaderID, a.id)
		w.equal(len(produced.Brokers), 1)
		w.equal(brokerAt(produced.Brokers[0].NodeID, produced.Brokers[0].Host, produced.Brokers[0].Port), a.listed())

		fetched := ask[*kmsg.FetchResponse](b, fetchRequest(p, 0))
		w.equal(fetched.Topics[0].Partitions[0].ErrorCode, notLeader)
		w.equal(fetched.Topics[0].Partitions[0].CurrentLeader.LeaderID, a.id)
		w.equal(len(fetched.Brokers), 1)
		w.equal(fetched.Brokers[0].NodeID, a.id)

		offsets := ask[*kmsg.ListOffsetsResponse](b, listOffsetsRequest(p, latest))
		w.equal(offsets.Topics[0].Partitions[0].ErrorCode, notLeader)

		ends := ask[*kmsg.OffsetForLeaderEpochResponse](b, &kmsg.OffsetForLeaderEpochRequest{
			Version: 4, ReplicaID: -1, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{{
				Topic: "t", Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{CurrentLeaderEpoch: -1}},
			}},
		})
		w.equal(ends.Topics[0].Partitions[0].ErrorCode, notLeader)
	})
}
