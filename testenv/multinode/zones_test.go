package multinode

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/faultproxy"
)

func rack(id int32) string { return fmt.Sprint("zone-", id) }
func hint(id int32) string { return "app,diskless_az=" + rack(id) }

// newZones starts three nodes, each in its own rack.
func newZones(t testing.TB) *rig {
	t.Helper()
	r := newRig(t, "STRANDLINE_CLUSTER_LEASE=20s", "STRANDLINE_DISKLESS_FLUSH_INTERVAL=50ms")
	var g errgroup.Group
	for id := int32(1); id <= 3; id++ {
		g.Go(func() error { return r.tryStart(id, "STRANDLINE_NODE_RACK="+rack(id)) })
	}
	r.must(g.Wait())
	level := result(r.admin(1).RaiseFormatLevel(r.ctx(), 2))(r).FormatLevel
	for id := int32(1); id <= 3; id++ {
		r.awaitMetric(id, "strandline_format_level", float64(level))
	}
	return r
}

// metric returns the sum of a metric's series on a node.
func (r *rig) metric(id int32, name string) (sum float64) {
	resp, err := http.Get("http://" + strings.TrimPrefix(r.nodes[id].Admin, "http://") + "/metrics")
	r.must(err)
	defer resp.Body.Close()
	page := string(result(io.ReadAll(resp.Body))(r))
	for _, m := range regexp.MustCompile(`(?m)^`+name+`(?:\{.*\})? (\S+)$`).FindAllStringSubmatch(page, -1) {
		sum += result(strconv.ParseFloat(m[1], 64))(r)
	}
	return sum
}

func (r *rig) awaitMetric(id int32, name string, least float64) {
	r.t.Helper()
	r.eventually(func() error {
		if got := r.metric(id, name); got < least {
			return fmt.Errorf("%s is %v on node %d, want %v", name, got, id, least)
		}
		return nil
	})
}

// betweenNodes returns the bytes that the nodes have sent each other.
func (r *rig) betweenNodes() (n int64) {
	for _, node := range r.nodes {
		n += node.peers.Bytes()
	}
	return n
}

// abroad is a client hook that counts the traffic with the nodes of other racks.
type abroad struct {
	home  int32
	bytes *atomic.Int64
}

func (a abroad) OnBrokerE2E(node kgo.BrokerMetadata, _ int16, e kgo.BrokerE2E) {
	if node.NodeID != a.home {
		a.bytes.Add(int64(e.BytesWritten + e.BytesRead))
	}
}

func randomValues(n int) (out []string) {
	for range n {
		value := make([]byte, 1024)
		rand.Read(value)
		out = append(out, string(value))
	}
	return out
}

// consume checks that a client receives these values next.
func (r *rig) consume(c *kgo.Client, want []string) {
	r.t.Helper()
	for ctx, next := r.ctx(), 0; next < len(want); {
		fetches := c.PollRecords(ctx, len(want)-next)
		r.must(fetches.Err())
		for _, got := range fetches.Records() {
			if string(got.Value) != want[next] {
				r.t.Fatalf("record %d is %.20q at offset %d, want %.20q", next, got.Value, got.Offset, want[next])
			}
			next++
		}
	}
}

func from(topic string, offset int64) kgo.Opt {
	return kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(offset)}})
}

// staysInZone checks that under 5% of the record bytes that work moves cross a rack.
func (r *rig) staysInZone(what string, recordBytes int, work func(clients *atomic.Int64)) {
	r.t.Helper()
	var clients atomic.Int64
	before := r.betweenNodes()
	work(&clients)
	share := float64(clients.Load()+r.betweenNodes()-before) / float64(recordBytes)
	r.t.Logf("%s: %.2f%% of %d KiB crossed a rack", what, 100*share, recordBytes>>10)
	if share >= 0.05 {
		r.t.Errorf("%s: too much traffic between racks", what)
	}
}

// evict uploads partition 0, which node 1 leads, and waits until only remote segments have it.
func (r *rig) evict(topic string, end int) {
	r.upload(1, topic)
	r.must(r.admin(1).AlterConfigs(r.ctx(), topic, map[string]*string{"local.retention.bytes": new("0")}))
	r.eventually(func() error {
		err := r.admin(1).Retain(r.ctx(), topic, 0, true)
		if d := result(r.admin(1).Topic(r.ctx(), topic))(r).Detail[0]; d.LocalLogStart < int64(end) {
			return errors.Join(err, fmt.Errorf("%+v", d))
		}
		return nil
	})
}

// awaitLeaderFor waits until every node names the same leader of partition 0 to a client.
func (r *rig) awaitLeaderFor(clientID, topic string, want int32) {
	r.t.Helper()
	c := r.client(kgo.ClientID(clientID))
	req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
	defer c.Close()
	for id := 1; id <= 3; id++ {
		r.eventually(func() error {
			resp, err := req.RequestWith(r.ctx(), c.Broker(id))
			if err == nil && (len(resp.Topics[0].Partitions) == 0 || resp.Topics[0].Partitions[0].Leader != want) {
				err = fmt.Errorf("node %d told client %q %+v, want leader %d", id, clientID, resp.Topics[0], want)
			}
			return err
		})
	}
}

func TestZones(t *testing.T) {
	t.Parallel()
	shared := newZones(t)
	for _, step := range []struct {
		name string
		run  func(*rig)
	}{
		{"hint", (*rig).testHint},
		{"follower", (*rig).testFollower},
		{"kcat", (*rig).testKcatInZone},
		{"rewrite", (*rig).testRewriteReachesFollower},
		{"failover", (*rig).testZoneFailover},
	} {
		t.Run(step.name, func(t *testing.T) {
			r := *shared
			r.t = t
			step.run(&r)
		})
	}
}

// Node 1 leads, node 2 has a replica, and node 3 has none.
func (r *rig) testHint() {
	r.create("direct", [][]int32{{1, 2}}, "diskless.enable=true")
	r.create("classic", [][]int32{{1, 2}})
	r.awaitLeaderFor(hint(3)+"-StreamThread-1-producer", "direct", 3)
	r.awaitLeaderFor(hint(3), "classic", 1)
	r.awaitLeaderFor("app", "direct", 1)
	r.awaitLeaderFor(hint(30), "direct", 1)

	const each = 2000
	all := randomValues(3 * each)
	in := func(id int32, count *atomic.Int64, opts ...kgo.Opt) []kgo.Opt {
		return append(opts, kgo.ClientID(hint(id)), kgo.WithHooks(abroad{id, count}))
	}
	r.staysInZone("producers and consumers in three zones", 2*len(all)<<10, func(count *atomic.Int64) {
		for id := int32(1); id <= 3; id++ { // each consumer reads what was written in another zone
			first := int(id-1) * each
			c := r.client(in(id%3+1, count, from("direct", int64(first)))...)
			r.produce("direct", all[first:][:each], in(id, count)...)
			r.consume(c, all[first:][:each])
			c.Close()
		}
	})
	r.evict("direct", len(all))
	r.staysInZone("remote segments", len(all)<<10, func(count *atomic.Int64) {
		c := r.client(in(3, count, from("direct", 0), kgo.FetchIsolationLevel(kgo.ReadCommitted()))...)
		defer c.Close()
		r.consume(c, all)
	})

	var below kadm.Offsets
	below.AddOffset("direct", 0, 10, -1)
	deleted := result(kadm.NewClient(r.client(kgo.ClientID(hint(3)))).DeleteRecords(r.ctx(), below))(r)
	r.must(deleted.Error())
	r.consume(r.client(kgo.ClientID(hint(3)), from("direct", 0)), all[10:20])
}

func (r *rig) testFollower() {
	topics := map[string]string{"disk-first": "min.insync.replicas=2", "object-first": "diskless.enable=true"}
	for topic, setting := range topics {
		r.create(topic, [][]int32{{1, 2}}, setting)
		r.await(topic, healthy)
		r.awaitLeaderFor("app", topic, 1)
		all := randomValues(2000)
		r.produce(topic, all)
		r.staysInZone(topic, len(all)<<10, func(count *atomic.Int64) {
			c := r.client(kgo.Rack(rack(2)), kgo.WithHooks(abroad{2, count}), from(topic, 0))
			defer c.Close()
			r.consume(c, all)
		})
		r.consume(r.client(kgo.Rack(rack(3)), from(topic, 0)), all) // that rack has no replica

		r.produce(topic, []string{"small"})
		waited, later := r.waitingFetch(topic, 2000), strings.Join(randomValues(20), "")
		r.produce(topic, []string{later}, kgo.ProducerBatchCompression(kgo.NoCompression()))
		if !bytes.Contains(<-waited, []byte(later)) {
			r.t.Errorf("%s: a waiting fetch did not return the record that arrived", topic)
		}
	}
}

// waitingFetch returns once a fetch on node 2 has read some records, and waits for 10 kB of them.
func (r *rig) waitingFetch(topic string, offset int64) <-chan []byte {
	c, req, part := r.client(), kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	part.FetchOffset, part.PartitionMaxBytes = offset, 1<<20
	req.Rack, req.MinBytes, req.MaxWaitMillis, req.SessionEpoch = rack(2), 10_000, 30_000, -1
	id := result(kadm.NewClient(c).ListTopics(r.ctx(), topic))(r)[topic].ID
	req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, TopicID: id}}
	req.Topics[0].Partitions = []kmsg.FetchRequestTopicPartition{part}
	read, records, ctx := r.metric(2, "strandline_read_bytes_total"), make(chan []byte, 1), r.ctx()
	go func() {
		defer close(records)
		for ctx.Err() == nil { // clients retry if a busy leader answers late
			resp, err := req.RequestWith(ctx, c.Broker(2))
			if err == nil && resp.Topics[0].Partitions[0].ErrorCode == 0 {
				records <- resp.Topics[0].Partitions[0].RecordBatches
				return
			}
		}
	}()
	r.awaitMetric(2, "strandline_read_bytes_total", read+1)
	return records
}

func (r *rig) testKcatInZone() {
	path := testenv.Tool(r.t, "kcat", "apt-get install kcat")
	lines := strings.Join(values(strings.Repeat("x", 1000), 0, 2000), "\n") + "\n"
	kcat := func(input, args string) string {
		cmd := exec.CommandContext(r.ctx(), path, strings.Fields(args+" -p 0 -q -b "+r.nodes[1].kafka)...)
		cmd.Stdin = strings.NewReader(input)
		return string(result(cmd.Output())(r))
	}
	r.create("kcat", [][]int32{{1, 2}}, "diskless.enable=true")
	r.awaitLeaderFor(hint(3), "kcat", 3)
	received := r.metric(3, "strandline_network_received_bytes_total")
	kcat(lines, "-P -t kcat -X enable.idempotence=true -X client.id="+hint(3))
	r.awaitMetric(3, "strandline_network_received_bytes_total", received+float64(len(lines)))
	for id, setting := range map[int32]string{3: "client.id=" + hint(3), 2: "client.rack=" + rack(2)} {
		sent := r.metric(id, "strandline_network_sent_bytes_total")
		if kcat("", "-C -t kcat -o beginning -c 2000 -X "+setting) != lines {
			r.t.Errorf("kcat with %s read other records", setting)
		}
		r.awaitMetric(id, "strandline_network_sent_bytes_total", sent+float64(len(lines)))
	}
}

// The follower keeps the superseded record on its disk, and does not learn of the compaction.
func (r *rig) testRewriteReachesFollower() {
	const topic = "compacted"
	r.create(topic, [][]int32{{1, 2}}, "cleanup.policy=compact", "min.insync.replicas=2", "min.cleanable.dirty.ratio=1")
	r.await(topic, healthy)
	producer := r.client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	send := func(key, value string) {
		record := &kgo.Record{Topic: topic, Key: []byte(key), Value: []byte(value)}
		r.must(producer.ProduceSync(r.ctx(), record).FirstErr())
	}
	send("key", "superseded")
	send("key", "current")
	r.consume(r.client(kgo.Rack(rack(2)), from(topic, 0)), []string{"superseded", "current"})

	// This fetch has read the superseded record, and waits for more bytes during the compaction.
	waited := r.waitingFetch(topic, 0)
	r.upload(1, topic)
	r.eventually(func() error { _, err := r.admin(1).Compact(r.ctx(), topic, 0); return err })
	waiting := len(waited) == 0
	send("other", strings.Repeat("x", 20_000))
	if got := <-waited; waiting && bytes.Contains(got, []byte("superseded")) {
		r.t.Error("a fetch that waited during the compaction returned the superseded record")
	}
	r.consume(r.client(kgo.Rack(rack(2)), from(topic, 0)), []string{"current"})
}

// The node in the client's zone changes twice in one leader epoch, and then the leader changes.
func (r *rig) testZoneFailover() {
	const topic = "moving"
	r.create(topic, [][]int32{{1, 2}}, "diskless.enable=true")
	r.awaitLeaderFor(hint(3), topic, 3)
	c := r.client(kgo.ClientID(hint(3)), from(topic, 0))
	exchange := func(value string) {
		r.must(c.ProduceSync(r.ctx(), &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr())
		r.consume(c, []string{value})
	}
	exchange("first")
	result(r.admin(1).Drain(r.ctx(), 3))(r)
	r.awaitLeaderFor(hint(3), topic, 1)
	c.ForceMetadataRefresh()
	exchange("while drained")
	result(r.admin(1).Undrain(r.ctx(), 3))(r)
	r.awaitLeaderFor(hint(3), topic, 3)
	c.ForceMetadataRefresh()
	exchange("back in the zone")
	r.stop(1)
	exchange("under a new leader")
	r.stop(3)
	exchange("without a node in the zone")
}

// BenchmarkZoneDelay measures when a record reaches consumers on the leader, on a follower and on a
// node without a replica, in milliseconds. The bucket answers after 30 ms. A producer on the leader
// is the worst case for the other nodes, because only they need the bucket.
func BenchmarkZoneDelay(b *testing.B) {
	const records = 100
	r := newZones(b)
	r.s3.Add(faultproxy.Rule{Action: faultproxy.Delay, Latency: 30 * time.Millisecond, Times: -1})
	for _, writer := range []int32{1, 3} {
		topic := fmt.Sprint("written-on-", writer)
		r.create(topic, [][]int32{{1, 2}}, "diskless.enable=true")
		r.awaitLeaderFor(hint(3), topic, 3)
		producer, consumers := r.client(kgo.ClientID(hint(writer))), [3]*kgo.Client{}
		for i := range consumers {
			consumers[i] = r.client(kgo.ClientID(hint(int32(i+1))), kgo.FetchMaxWait(5*time.Second), from(topic, 0))
		}
		delays := map[string][]float64{}
		for _, value := range randomValues(records) {
			var at [3]time.Time
			g, ctx := errgroup.WithContext(r.ctx())
			for i, c := range consumers {
				g.Go(func() error { return pollOne(ctx, c, &at[i]) })
			}
			r.must(producer.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr())
			acknowledged := time.Now()
			r.must(g.Wait())
			for name, d := range map[string]time.Duration{
				"leader-after-ack":      at[0].Sub(acknowledged),
				"follower-after-leader": at[1].Sub(at[0]),
				"other-after-leader":    at[2].Sub(at[0]),
			} {
				delays[name] = append(delays[name], d.Seconds()*1000)
			}
		}
		for name, all := range delays {
			slices.Sort(all)
			b.ReportMetric(all[records/2], topic+"/"+name+"-p50")
			b.ReportMetric(all[records*95/100], topic+"/"+name+"-p95")
		}
	}
}

func pollOne(ctx context.Context, c *kgo.Client, at *time.Time) error {
	for {
		if fetches := c.PollRecords(ctx, 1); fetches.NumRecords() > 0 || fetches.Err() != nil {
			*at = time.Now()
			return fetches.Err()
		}
	}
}
