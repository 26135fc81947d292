package compat

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/testenv/binary"
	"github.com/strandline-io/strandline/testenv/faultproxy"
	"github.com/strandline-io/strandline/testenv/pgsrv"
	"github.com/strandline-io/strandline/testenv/s3srv"
)

// cluster is the nodes 1 to 3 on PostgreSQL and S3. The ecosystem's address lists the nodes' links.
type cluster struct {
	ecosystem
	pg     *pgsrv.Server
	schema string
	s3     *faultproxy.Link
	env    []string // of every process
	nodes  []*clusterNode
}

type clusterNode struct {
	*binary.Process
	id               int32
	dir, kafka, peer string
	link             *faultproxy.Link // from applications
}

func newCluster(t *testing.T) *cluster {
	t.Helper()
	binary.Build(t) // does not count against the timeout
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	c := &cluster{T: t, ctx: ctx, pg: pgsrv.Start(t), schema: "first"}
	bucket := s3srv.Start(t).Bucket(t)
	c.s3 = faultproxy.NewLink(t, strings.TrimPrefix(bucket.Endpoint, "http://"))
	bucket.Endpoint = "http://" + c.s3.Addr
	c.env = []string{
		"STRANDLINE_BUCKET=" + bucket.URL("s3", ""),
		"STRANDLINE_S3_ACCESS_KEY=" + bucket.AccessKey, "STRANDLINE_S3_SECRET_KEY=" + bucket.SecretKey,
		"STRANDLINE_LOG_FORMAT=text", "STRANDLINE_GROUPS_INITIAL_REBALANCE_DELAY=0s",
	}
	var links []string
	for id := range int32(3) {
		n := &clusterNode{id: id + 1, dir: t.TempDir(), kafka: free(t), peer: free(t)}
		n.link = faultproxy.NewLink(t, n.kafka)
		c.nodes, links = append(c.nodes, n), append(links, n.link.Addr)
	}
	c.addr = strings.Join(links, ",")
	c.serve(c.nodes...)
	c.client = c.connect()
	return c
}

func (c *cluster) serve(nodes ...*clusterNode) {
	for _, n := range nodes {
		env := slices.Concat(c.env, []string{
			fmt.Sprint("STRANDLINE_NODE_ID=", n.id), "STRANDLINE_DATA_DIR=" + n.dir,
			"STRANDLINE_CONTROL=" + c.pg.URL(c.schema),
			"STRANDLINE_CLUSTER_LISTEN=" + n.peer, "STRANDLINE_KAFKA_ADVERTISED=" + n.link.Addr,
		})
		n.Process = binary.Serve(c, binary.Options{Path: binary.Build(c), Kafka: n.kafka, Env: env})
	}
}

// connect returns a client that bypasses the links.
func (c *cluster) connect(opts ...kgo.Opt) *kgo.Client {
	direct := map[string]string{}
	for _, n := range c.nodes {
		direct[n.link.Addr] = n.kafka
	}
	client, err := kgo.NewClient(append(opts,
		kgo.SeedBrokers(strings.Split(c.addr, ",")...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(200*time.Millisecond), kgo.UnknownTopicRetries(-1), kgo.AlwaysRetryEOF(),
		kgo.ProducerBatchCompression(kgo.NoCompression()), // kafkajs cannot read the default, Snappy
		kgo.Dialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, direct[addr])
		}))...)
	c.must(err)
	c.Cleanup(client.Close)
	return client
}

func (c *cluster) cli(args ...string) string {
	c.Helper()
	out, errs, err := binary.Run(c.ctx, binary.Build(c), c.env, args...)
	if err != nil {
		c.Fatalf("strandline %v: %v\n%s%s", args, err, out, errs)
	}
	return out + errs
}

// createOnAll creates a topic whose partitions node 1 leads and the other nodes follow.
func (c *cluster) createOnAll(topic string, partitions int32, settings map[string]*string) {
	t := kmsg.CreateTopicsRequestTopic{Topic: topic, NumPartitions: -1, ReplicationFactor: -1}
	for p := range partitions {
		t.ReplicaAssignment = append(t.ReplicaAssignment,
			kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: p, Replicas: []int32{1, 2, 3}})
	}
	for name, value := range settings {
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: value})
	}
	req := kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{t}, TimeoutMillis: 60_000}
	resp, err := req.RequestWith(c.ctx, c.client)
	c.must(err)
	if code := resp.Topics[0].ErrorCode; code != 0 {
		c.Fatalf("create %s: %s", topic, name(code))
	}
}

// awaitInSync waits until every partition has all nodes in sync.
func (c *cluster) awaitInSync() {
	c.await("all replicas to be in sync", func() bool {
		resp, err := kmsg.NewPtrMetadataRequest().RequestWith(c.ctx, c.client)
		if err != nil {
			return false
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if len(p.ISR) < len(p.Replicas) {
					return false
				}
			}
		}
		return true
	})
}
