package multinode

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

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

// Real clients must follow the node in their zone. The simulation measures the traffic between zones.
func TestZones(t *testing.T) {
	t.Parallel()
	shared := newZones(t)
	for _, step := range []struct {
		name string
		run  func(*rig)
	}{
		{"kcat", (*rig).testKcatInZone},
		{"failover", (*rig).testZoneFailover},
	} {
		t.Run(step.name, func(t *testing.T) {
			r := *shared
			r.t = t
			step.run(&r)
		})
	}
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
//
// Measured on two idle cores with -benchtime 1x: a consumer on another node receives a record 36 ms
// after one on the leader (p95: 38 ms).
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
