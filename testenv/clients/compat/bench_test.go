package compat

// These benchmarks compare Strandline with Apache Kafka in one run, and log a Markdown table. Run them
// with -benchtime 1x. With -short they use 1% of the data, which only checks that they work.

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv/binary"
)

func scaled(n int) int {
	if testing.Short() {
		return n / 100
	}
	return n
}

func requireJava(b *testing.B) {
	b.Helper()
	if os.Getenv("STRANDLINE_TEST_COMPAT") == "" {
		b.Skip("needs Java: run testenv/clients/install java and set STRANDLINE_TEST_COMPAT=1")
	}
}

// startBoth starts Apache Kafka and a node. By default neither syncs before it acknowledges.
func startBoth(b *testing.B, bucket string) (kafka, ours contender) {
	b.Helper()
	requireJava(b)
	config := fmt.Sprintf("data_dir: %q\nbucket: %q\ntopics: {defaults: {ack: os}}\ncleaner: {check_interval: 100ms}\ngroups: {initial_rebalance_delay: 0s}\n", filepath.Join(b.TempDir(), "data"), bucket)
	node := binary.Serve(b, binary.Options{Path: binary.Build(b), Config: config})
	addr, pid, version := apache(b)
	return contender{name: "Apache Kafka " + version, addr: addr, pid: pid}, contender{name: "Strandline", addr: node.Kafka, admin: node.Admin, pid: node.Pid()}
}

func (c contender) with(setting string) contender {
	c.name, c.setting = fmt.Sprintf("%s, `%s`", c.name, setting), setting
	return c
}

// BenchmarkThroughput produces 1 KiB records to 4 partitions, consumes them, and then measures
// the produce latency at a steady rate.
func BenchmarkThroughput(b *testing.B) {
	kafka, ours := startBoth(b, "dir:"+b.TempDir())
	table := "| Broker | Produce MiB/s | CPU s/GiB | Consume MiB/s | CPU s/GiB | p50 ms | p99 ms |\n|---|---|---|---|---|---|---|"
	all := []contender{
		kafka, ours.with("strandline.ack=os"), ours.with("strandline.ack=interval"),
		kafka.with("flush.messages=1"), ours.with("strandline.ack=fsync"),
	}
	round := func(c contender, _ string) []float64 { return c.once(b, binary.Build(b)) }
	for i, s := range inTurns(b, "throughput", all, rounds, round) {
		table += fmt.Sprintf("\n| %s | %v | %v | %v | %v | %v | %v |", all[i].name, s[0], s[1], s[2], s[3], s[4], s[5])
	}
	b.Log("\n" + table)
}

// BenchmarkValidation measures broker CPU time per GiB of produced records for each codec. Both
// brokers decompress and validate every batch.
//
// Measured on two idle cores with -benchtime 1x: Strandline takes 2.4 s without compression, 6.2 with
// gzip, 3.2 with snappy, 1.7 with lz4 and 2.9 with zstd.
func BenchmarkValidation(b *testing.B) {
	kafka, ours := startBoth(b, "")
	table := fmt.Sprintf("| Codec | %s, CPU s/GiB | Strandline, CPU s/GiB |\n|---|---|---|", kafka.name)
	for _, codec := range []string{"none", "gzip", "snappy", "lz4", "zstd"} {
		seen := inTurns(b, codec, []contender{kafka, ours}, rounds, func(c contender, topic string) []float64 {
			_, seconds, _, _ := c.bench(b, binary.Build(b), "produce", "--create", "--cleanup", "--topic", topic,
				"--records", fmt.Sprint(scaled(bulk)), "--fill", "text", "--compression", codec)
			return []float64{seconds}
		})
		table += fmt.Sprintf("\n| %s | %v | %v |", codec, seen[0][0], seen[1][0])
	}
	b.Log("\n" + table)
}

// BenchmarkCleaner times one compaction of 10 million records (1 GiB, 1 million keys) on local
// disk. The policy keep-latest is a C module.
func BenchmarkCleaner(b *testing.B) {
	kafka, ours := startBoth(b, "")
	records, table := scaled(10_000_000), "| Broker | Seconds | CPU seconds | Million records/s |\n|---|---|---|---|"
	all := []contender{kafka, ours, ours.with("strandline.compaction.policy=keep-latest")}
	seen := inTurns(b, "cleaner", all, rounds, func(c contender, topic string) []float64 {
		seconds, cpuSeconds := c.compact(b, topic, records)
		return []float64{seconds, cpuSeconds, float64(records) / seconds / 1e6}
	})
	for i, s := range seen {
		table += fmt.Sprintf("\n| %s | %v | %v | %v |", all[i].name, s[0], s[1], s[2])
	}
	b.Log("\n" + table)
}

// compact fills a topic, enables compaction and waits until the last superseded record is gone.
// Both brokers rewrite segments in offset order.
func (c contender) compact(b *testing.B, topic string, records int) (seconds, cpuSeconds float64) {
	b.Helper()
	must := func(err error) {
		if b.Helper(); err != nil {
			b.Fatalf("%s: %v", c.name, err)
		}
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.addr), kgo.DefaultProduceTopic(topic), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(128<<10))
	must(err)
	defer cl.Close()
	ctx, admin := b.Context(), kadm.NewClient(cl)
	_, err = admin.CreateTopic(ctx, 1, 1, map[string]*string{"segment.bytes": new("134217728"), "segment.ms": new("1200000")}, topic)
	must(err)
	keys, rng, value, sent := records/10, rand.New(rand.NewPCG(1, 0)), make([]byte, 86), kgo.AbortingFirstErrPromise(cl)
	for key := range records {
		if key >= keys { // every key once, then random updates
			key = rng.IntN(keys)
		}
		cl.Produce(ctx, &kgo.Record{Key: fmt.Appendf(nil, "key-%08d", key), Value: value}, sent.Promise())
	}
	must(sent.Err())
	for _, ahead := range []time.Duration{0, 0, 30 * time.Minute} { // the last timestamp rolls Kafka's segment
		if ahead > 0 && c.admin != "" {
			must(client.New(c.admin, nil).Roll(ctx, topic, 0))
		}
		must(cl.ProduceSync(ctx, &kgo.Record{Key: []byte("last"), Value: value, Timestamp: time.Now().Add(ahead)}).FirstErr())
	}
	changes := []kadm.AlterConfig{{Name: "cleanup.policy", Value: new("compact")}}
	if name, value, ok := strings.Cut(c.setting, "="); ok {
		changes = append(changes, kadm.AlterConfig{Name: name, Value: &value})
	}
	p := dial(b, c.addr)
	p.versions = map[int16]int16{kmsg.Fetch.Int16(): 12, kmsg.Metadata.Int16(): 12}
	began, cpuBefore := time.Now(), cpu(b, c.pid)
	altered, err := admin.AlterTopicConfigs(ctx, changes, topic)
	must(err)
	must(altered[0].Err)
	p.awaitRemoval(topic, int64(records))
	return time.Since(began).Seconds(), cpu(b, c.pid) - cpuBefore
}
