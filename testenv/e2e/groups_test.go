package e2e

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/binary"
)

// TestKcatGroup: two kcats, that is librdkafka, share a topic as one group, and a third
// one goes on where they stopped.
func TestKcatGroup(t *testing.T) {
	t.Parallel()
	testenv.Tool(t, "kcat", "apt-get install kcat")
	const partitions, each = 4, 500
	p := binary.Serve(t, binary.Options{Path: binary.Build(t), Config: fmt.Sprintf("data_dir: %q\n", filepath.Join(t.TempDir(), "data"))})
	createTopic(t, p.Kafka, "shared", partitions, nil)
	produce := func() {
		for part := range partitions {
			kcat(t, []byte(strings.Repeat(fmt.Sprintln("of", part), each)), "-b", p.Kafka, "-P", "-t", "shared", "-p", fmt.Sprint(part))
		}
	}
	produce()
	group := func(count int) string {
		return kcat(t, nil, "-b", p.Kafka, "-G", "g", "-X", "auto.offset.reset=earliest", "-c", fmt.Sprint(count), "-q", "-f", `%p/%o\n`, "shared")
	}
	var both sync.WaitGroup
	out := [2]string{}
	for i := range out {
		both.Go(func() { out[i] = group(partitions * each / 2) })
	}
	both.Wait()
	seen := map[string]bool{}
	for line := range strings.FieldsSeq(out[0] + out[1]) {
		if seen[line] {
			t.Errorf("%s was consumed twice", line)
		}
		seen[line] = true
	}
	if len(seen) != partitions*each || out[0] == "" || out[1] == "" {
		t.Errorf("%d records, %d bytes from one and %d from the other", len(seen), len(out[0]), len(out[1]))
	}
	produce()
	for line := range strings.FieldsSeq(group(partitions * each)) {
		if seen[line] {
			t.Errorf("%s was committed, and consumed again", line)
		}
	}
}

// TestGroupOutlivesKills: the program is killed again and again while two consumers
// read and commit. Every record is seen, and no commit goes back.
func TestGroupOutlivesKills(t *testing.T) {
	t.Parallel()
	t.Run("classic", func(t *testing.T) { groupOutlivesKills(t) })
	t.Run("consumer", func(t *testing.T) { groupOutlivesKills(t, kgo.ServerSideBalancer()) })
}

func groupOutlivesKills(t *testing.T, protocol ...kgo.Opt) {
	t.Helper()
	const partitions, kills, perRound = 4, 5, 200
	config := fmt.Sprintf("data_dir: %q\ngroups: {consumer_heartbeat_interval: 200ms}\n", filepath.Join(t.TempDir(), "data"))
	o := binary.Options{Path: binary.Build(t), Kafka: freePort(t), Config: config}
	p := binary.Serve(t, o)
	createTopic(t, p.Kafka, "log", partitions, nil)
	ctx, cancel := context.WithTimeout(t.Context(), waitFor)
	defer cancel()
	var mu sync.Mutex
	seen := map[string]bool{}
	news := make(chan struct{}, 1)
	for range 2 {
		cl := client(t, o.Kafka, append(protocol, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("log"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
			kgo.AutoCommitInterval(100*time.Millisecond), kgo.RequestRetries(1000), kgo.SessionTimeout(10*time.Second), kgo.HeartbeatInterval(200*time.Millisecond))...)
		go func() {
			for {
				fs := cl.PollFetches(ctx)
				if ctx.Err() != nil || fs.IsClientClosed() {
					return
				}
				mu.Lock()
				fs.EachRecord(func(r *kgo.Record) { seen[string(r.Value)] = true }) // errors are expected while the node is down
				mu.Unlock()
				select {
				case news <- struct{}{}:
				default:
				}
			}
		}()
	}
	count := func() int {
		mu.Lock()
		defer mu.Unlock()
		return len(seen)
	}
	producer := client(t, o.Kafka, kgo.DefaultProduceTopic("log"), kgo.RequestRetries(1000))
	adm, last := kadm.NewClient(producer), map[int32]int64{}
	for round := range kills {
		var rs []*kgo.Record
		for i := range perRound {
			rs = append(rs, &kgo.Record{Value: fmt.Append(nil, round, " ", i)})
		}
		if err := producer.ProduceSync(ctx, rs...).FirstErr(); err != nil {
			t.Fatal(err)
		}
		for count() < (round+1)*perRound {
			select {
			case <-news:
			case <-ctx.Done():
				t.Fatalf("round %d: %d of %d records were seen", round, count(), (round+1)*perRound)
			}
		}
		offsets, err := adm.FetchOffsets(ctx, "g")
		if err != nil {
			t.Fatal(err)
		}
		offsets.Each(func(r kadm.OffsetResponse) {
			if r.At < last[r.Partition] {
				t.Errorf("round %d, partition %d: committed %d after %d", round, r.Partition, r.At, last[r.Partition])
			}
			last[r.Partition] = r.At
		})
		p.Kill()
		p = binary.Serve(t, o)
	}
	classic, err := adm.DescribeGroups(ctx, "g")
	consumers, err2 := adm.DescribeConsumerGroups(ctx, "g")
	if len(classic["g"].Members)+len(consumers["g"].Members) != 2 {
		t.Errorf("%+v, %v; %+v, %v", classic, err, consumers, err2)
	}
}
