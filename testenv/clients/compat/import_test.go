package compat

import (
	"bufio"
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/testenv/binary"
)

// dump returns the bounds of a topic's partitions, and everything that a consumer sees of its records.
// Each partition must end with a record.
func (e ecosystem) dump(topic string) (lines []string) {
	e.Helper()
	starts, err := kadm.NewClient(e.client).ListStartOffsets(e.ctx, topic)
	e.must(err)
	ends, err := kadm.NewClient(e.client).ListEndOffsets(e.ctx, topic)
	e.must(err)
	for p, end := range ends[topic] {
		lines = append(lines, fmt.Sprintf("%d: [%d,%d)", p, starts[topic][p].Offset, end.Offset))
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(e.addr), kgo.ConsumeTopics(topic),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	e.must(err)
	defer client.Close()
	for left := len(ends[topic]); left > 0; {
		fetches := client.PollFetches(e.ctx)
		e.must(fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) {
			lines = append(lines,
				fmt.Sprintf("%d@%d %d/%d %q %q null=%v %q codec=%d", r.Partition, r.Offset, r.Timestamp.UnixMilli(),
					r.Attrs.TimestampType(), r.Key, r.Value, r.Value == nil, r.Headers, r.Attrs.CompressionType()))
			if r.Offset+1 == ends[topic][r.Partition].Offset {
				left--
			}
		})
	}
	slices.Sort(lines)
	return lines
}

// javaConsumer reads n committed values as a member of the group billing, and commits them.
func (e ecosystem) javaConsumer(n int) []string {
	e.Helper()
	classpath, err := os.ReadFile("../java/classpath")
	e.must(err)
	out, err := exec.CommandContext(e.ctx, "java", "-XX:TieredStopAtLevel=1", "-cp",
		strings.TrimSpace(string(classpath)),
		"org.apache.kafka.tools.consumer.ConsoleConsumer", "--bootstrap-server", e.addr, "--topic", "orders",
		"--group", "billing", "--from-beginning", "--isolation-level", "read_committed",
		"--max-messages", fmt.Sprint(n), "--timeout-ms", "60000").Output()
	e.must(err)
	return slices.DeleteFunc(strings.Split(string(out), "\n"),
		func(line string) bool { return !strings.HasPrefix(line, "order-") })
}

// orders writes ten records to each of two partitions in every call, and remembers the committed ones.
type orders struct {
	ecosystem
	next      int
	committed []string
}

func (o *orders) write(commit bool, options ...kgo.Opt) {
	o.Helper()
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(o.addr),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ManualFlushing())...)
	o.must(err)
	defer client.Close()
	transactional := client.BeginTransaction() == nil
	var results kgo.FirstErrPromise
	for range 20 {
		value := fmt.Sprintf("order-%d-%s", o.next, strings.Repeat("x", 50))
		client.Produce(o.ctx, &kgo.Record{
			Topic: "orders", Partition: int32(o.next % 2), Key: []byte{0xff, byte(o.next)}, Value: []byte(value),
			Timestamp: time.Now().Add(-time.Duration(o.next%7) * time.Hour), Headers: []kgo.RecordHeader{{
				Key:   "h",
				Value: []byte{0},
			}, {Key: "h"}},
		}, results.Promise())
		if o.next++; commit {
			o.committed = append(o.committed, value)
		}
	}
	o.must(client.Flush(o.ctx))
	o.must(results.Err())
	if transactional {
		o.must(client.EndTransaction(o.ctx, kgo.TransactionEndTry(commit)))
	}
}

// A Java consumer group stops on Kafka and continues on Strandline. The records come first from the
// running broker, with a crash on either side and a source that changes, and then from its log directory.
func TestImportFromKafka(t *testing.T) {
	dataDir, bucket, logDir := filepath.Join(t.TempDir(), "data"), "dir:"+t.TempDir(), t.TempDir()
	target := ecosystemOn(t, dataDir, bucket)
	source, pid := target.withApache("log.dirs=" + logDir + "\nlog.retention.hours=100\n" +
		"share.coordinator.state.topic.replication.factor=1\nshare.coordinator.state.topic.min.isr=1\n" +
		"share.coordinator.state.topic.num.partitions=1\n")
	admin, program := kadm.NewClient(source.client), binary.Build(t)
	_, err := admin.CreateTopic(source.ctx, 2, 1, nil, "orders")
	source.must(err)
	_, err = admin.CreateTopic(source.ctx, 1, 1, map[string]*string{
		"cleanup.policy": new("compact"), "segment.ms": new("100"), "min.cleanable.dirty.ratio": new("0"),
		"message.timestamp.type": new("LogAppendTime"),
	}, "table")
	source.must(err)
	_, err = admin.CreateTopic(source.ctx, 1, 1, map[string]*string{"retention.ms": new("86400000")}, "audit")
	source.must(err)
	_, err = admin.CreateTopic(source.ctx, 1, 1, nil, "temporary")
	source.must(err)
	o := &orders{ecosystem: source}
	for _, codec := range []kgo.CompressionCodec{
		kgo.GzipCompression(), kgo.NoCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(),
		kgo.ZstdCompression(),
	} {
		o.write(true, kgo.ProducerBatchCompression(codec))
	}
	o.write(false, kgo.TransactionalID("x"))
	o.write(true, kgo.TransactionalID("x"))
	deleted, err := admin.DeleteRecords(source.ctx, kadm.Offsets{"orders": {0: {Topic: "orders", At: 1}}})
	source.must(cmp.Or(err, deleted.Error()))
	o.committed = o.committed[1:]
	put := func(key string, value []byte) {
		source.must(source.client.ProduceSync(source.ctx,
			&kgo.Record{Topic: "table", Key: []byte(key), Value: value}).FirstErr())
	}
	put("kept", []byte("1"))
	put("deleted", []byte("1"))
	put("deleted", nil)
	source.await("compaction", func() bool {
		put(fmt.Sprint(time.Now().UnixNano()), []byte("1"))
		return !slices.ContainsFunc(source.dump("table"),
			func(line string) bool { return strings.HasPrefix(line, "0@1 ") })
	})
	read := source.javaConsumer(45)

	follow := exec.CommandContext(source.ctx, program, "import", "--all", "--from", source.addr, "--admin",
		target.node.Admin, "--follow")
	binary.DieWithParent(follow)
	source.must(follow.Start())
	o.write(true)
	source.await("the follower", func() bool {
		out, _, _ := binary.Run(source.ctx, program, nil, "topic", "consume", "orders", "--admin", target.node.Admin)
		return strings.Count(out, "order-") == len(o.committed)
	})
	source.changeDuringImport(target)
	_, _ = follow.Process.Kill(), follow.Wait()
	target.node.Kill()
	target = ecosystemOn(t, dataDir, bucket)
	o.write(false, kgo.TransactionalID("x"))
	o.write(true)
	topics, want := []string{"orders", "table", "audit", "late"}, [][]string{}
	for _, topic := range topics {
		want = append(want, source.dump(topic))
	}

	check := func(e ecosystem, out string) {
		t.Helper()
		t.Log(out)
		for i, topic := range topics {
			if got := e.dump(topic); !slices.Equal(got, want[i]) {
				t.Errorf("%s has\n%s\nwant\n%s", topic, strings.Join(got, "\n"), strings.Join(want[i], "\n"))
			}
		}
		e.produce("orders", "order-new")
		all, expected := slices.Concat(read,
			e.javaConsumer(len(o.committed)+1-len(read))), append(slices.Clone(o.committed), "order-new")
		slices.Sort(all)
		if slices.Sort(expected); !slices.Equal(all, expected) {
			t.Errorf("the group read %q, want %q", all, expected)
		}
	}
	out := source.cutOver(target, program)
	check(target, out)
	for _, text := range []string{
		"retention.ms=360000000", "audit: retention.ms changes from 86400000 to -1",
		"share group workers cannot run here",
		"temporary: the source has deleted the topic", "a Flink job needs a savepoint",
		"the topics are open, except temporary,",
	} {
		if !strings.Contains(out, text) {
			t.Errorf("the final step did not print %q", text)
		}
	}

	second := newEcosystem(t)
	running := func() bool {
		_, errs, _ := binary.Run(second.ctx, program, nil, "import", "--all", "--dry-run", "--log-dir",
			logDir, "--admin", second.node.Admin)
		return strings.Contains(errs, "a broker is running")
	}
	if !running() {
		t.Error("the directory of a running broker was accepted")
	}
	source.must(syscall.Kill(pid, syscall.SIGTERM))
	second.await("the broker to stop", func() bool { return !running() })
	out, errs, err := binary.Run(second.ctx, program, nil,
		"import", "--all", "--admin", second.node.Admin, "--log-dir", logDir, "--adopt-settings")
	if err != nil {
		t.Fatal(err, out, errs)
	}
	check(second, out+errs)
	if strings.Contains(out, "inferred") || !strings.Contains(out, "cleanup.policy=compact") ||
		strings.Contains(out, "86400000") || !strings.Contains(out, "share groups") {
		t.Error("the metadata log was not read")
	}
}

// changeDuringImport raises a retention and writes a record that only the new one keeps, deletes a
// topic, and creates one.
func (e ecosystem) changeDuringImport(target ecosystem) {
	e.Helper()
	admin := kadm.NewClient(e.client)
	altered, err := admin.AlterTopicConfigs(e.ctx, []kadm.AlterConfig{{Name: "retention.ms", Value: new("-1")}},
		"audit")
	e.must(err)
	e.must(altered[0].Err)
	e.must(e.client.ProduceSync(e.ctx, &kgo.Record{Topic: "audit", Timestamp: time.Now().AddDate(0, 0, -2)}).FirstErr())
	_, err = admin.DeleteTopic(e.ctx, "temporary")
	e.must(err)
	_, err = admin.CreateTopic(e.ctx, 1, 1, nil, "late")
	e.must(err)
	e.produce("late", "first")
	target.consume("late", "first")
}

// cutOver runs the final step with --wait while a consumer and a share group are running, and stops the
// consumer. It returns the output.
func (e ecosystem) cutOver(target ecosystem, program string) string {
	e.Helper()
	member, err := kgo.NewClient(kgo.SeedBrokers(e.addr), kgo.ConsumerGroup("slow"), kgo.ConsumeTopics("late"))
	e.must(err)
	defer member.Close()
	e.must(member.PollFetches(e.ctx).Err())
	worker, err := kgo.NewClient(kgo.SeedBrokers(e.addr), kgo.ShareGroup("workers"), kgo.ConsumeTopics("late"))
	e.must(err)
	defer worker.Close()
	go worker.PollFetches(e.ctx)
	e.await("the share group", func() bool {
		all, _ := kadm.NewClient(e.client).DescribeShareGroups(e.ctx, "workers")
		return len(all["workers"].Members) > 0
	})

	cmd := exec.CommandContext(e.ctx, program, "import", "--all", "--wait", "--from", e.addr, "--admin",
		target.node.Admin)
	binary.DieWithParent(cmd)
	pipe, err := cmd.StdoutPipe()
	e.must(err)
	cmd.Stderr = cmd.Stdout
	e.must(cmd.Start())
	var out strings.Builder
	for lines := bufio.NewScanner(pipe); lines.Scan(); {
		fmt.Fprintln(&out, lines.Text())
		if lines.Text() == "waiting for the members of group slow" {
			member.Close()
		}
	}
	if err := cmd.Wait(); err != nil {
		e.Fatal(err, out.String())
	}
	return out.String()
}

// BenchmarkFinalStep measures the final step for 200 partitions and ten groups after --follow, beyond
// the quiet period. Each partition has 1,000 records of 100 bytes that are not uploaded yet.
func BenchmarkFinalStep(b *testing.B) {
	kafka, ours := startBoth(b, "dir:"+b.TempDir())
	must := func(err error) {
		b.Helper()
		if err != nil {
			b.Fatal(err)
		}
	}
	ctx, program := b.Context(), binary.Build(b)
	client, err := kgo.NewClient(kgo.SeedBrokers(kafka.addr), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	must(err)
	defer client.Close()
	admin := kadm.NewClient(client)
	table := "| Topics | Partitions of each | Quiet period | Time beyond it, s |\n|---|---|---|---|"
	const byDefault = 3 * time.Second
	for run, c := range []struct {
		partitions int32
		quiet      time.Duration
	}{{200, byDefault}, {10, byDefault}, {1, byDefault}, {200, 0}, {1, 0}} {
		var topics []string
		partitions := c.partitions
		for i := range 200 / partitions {
			topics = append(topics, fmt.Sprintf("t%d-%d", run, i))
		}
		created, err := admin.CreateTopics(ctx, partitions, 1, nil, topics...)
		must(cmp.Or(err, created.Error()))
		var results kgo.FirstErrPromise
		var offsets kadm.Offsets
		for _, topic := range topics {
			for p := range partitions {
				offsets.AddOffset(topic, p, 500, -1)
				for range 1000 {
					client.Produce(ctx, &kgo.Record{Topic: topic, Partition: p, Value: make([]byte, 100)},
						results.Promise())
				}
			}
		}
		must(results.Err())
		for g := range 10 {
			must(admin.CommitAllOffsets(ctx, fmt.Sprintf("g%d-%d", run, g), offsets))
		}
		args := append([]string{
			"import", "--from", kafka.addr, "--admin", ours.admin, "--quiet-period", c.quiet.String(),
		}, topics...)
		follow := exec.CommandContext(ctx, program, append(args, "--follow")...)
		binary.DieWithParent(follow)
		progress, err := follow.StderrPipe()
		must(cmp.Or(err, follow.Start()))
		for lines := bufio.NewScanner(progress); lines.Scan(); {
			if strings.HasPrefix(lines.Text(), "copied 200000 ") {
				break
			}
		}
		syscall.Sync() // the broker's writeback would otherwise delay the node's fsync

		began := time.Now()
		if out, errs, err := binary.Run(ctx, program, nil, append(args, "--wait")...); err != nil {
			b.Fatal(err, out, errs)
		}
		table += fmt.Sprintf("\n| %d | %d | %s | %.1f |",
			len(topics), partitions, c.quiet, (time.Since(began) - c.quiet).Seconds())
		must(follow.Wait())
	}
	b.Log("\n" + table)
}

// BenchmarkImport compares an import into a node with a directory bucket to a franz-go consumer of the
// same topic, which has four partitions and 1 KiB records that compress to about a half.
func BenchmarkImport(b *testing.B) {
	kafka, ours := startBoth(b, "dir:"+b.TempDir())
	must := func(err error) {
		b.Helper()
		if err != nil {
			b.Fatal(err)
		}
	}
	random := make([]byte, 16<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(random)
	table := "| Topic | Consumer MiB/s | Import MiB/s | Ratio | Peak memory of the command, MiB |\n|---|---|---|---|---|"
	for _, c := range []struct {
		topic string
		codec kgo.CompressionCodec
		mib   int
	}{{"none-256MiB", kgo.NoCompression(), 256}, {"none-2GiB", kgo.NoCompression(), 2048}, {
		"lz4-2GiB",
		kgo.Lz4Compression(), 2048,
	}} {
		records := scaled(c.mib << 10)
		client, err := kgo.NewClient(kgo.SeedBrokers(kafka.addr), kgo.ProducerBatchCompression(c.codec))
		must(err)
		_, err = kadm.NewClient(client).CreateTopic(b.Context(), 4, 1, nil, c.topic)
		must(err)
		var results kgo.FirstErrPromise
		for i := range records {
			value := make([]byte, 1<<10)
			copy(value, random[i*512%len(random):][:512])
			client.Produce(b.Context(), &kgo.Record{Topic: c.topic, Value: value}, results.Promise())
		}
		must(results.Err())
		syscall.Sync() // the broker's writeback would otherwise delay the node's fsync

		began := time.Now()
		client.AddConsumeTopics(c.topic)
		for n := 0; n < records; {
			fetches := client.PollFetches(b.Context())
			must(fetches.Err())
			n += fetches.NumRecords()
		}
		consumed := time.Since(began).Seconds()
		client.Close()

		began = time.Now()
		cmd := exec.CommandContext(b.Context(), binary.Build(b), "import", c.topic, "--from", kafka.addr, "--admin",
			ours.admin, "--quiet-period", "0s")
		must(cmd.Start())
		done, peak := make(chan error), 0.0
		go func() { done <- cmd.Wait() }()
		for running := true; running; {
			select {
			case err := <-done:
				must(err)
				running = false
			case <-time.After(50 * time.Millisecond):
				peak = max(peak, peakMiB(cmd.Process.Pid))
			}
		}
		imported, mib := time.Since(began).Seconds(), float64(records)/1024
		table += fmt.Sprintf("\n| %s | %.0f | %.0f | %.2f | %.0f |",
			c.topic, mib/consumed, mib/imported, consumed/imported, peak)
	}
	b.Log("\n" + table)
}

// peakMiB returns the highest resident memory of a process so far, or 0 once it has exited.
func peakMiB(pid int) (mib float64) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	_, _ = fmt.Sscan(rest, &mib)
	return mib / 1024
}
