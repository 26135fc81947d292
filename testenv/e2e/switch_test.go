package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	adminclient "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv/binary"
	"github.com/strandline-io/strandline/testenv/s3srv"
)

// machine is the real binary on an S3 server, with a disk that a test can delete.
type machine struct {
	testing.TB
	*binary.Process
	options binary.Options
	data    string
}

func newMachine(tb testing.TB, b s3srv.Bucket, driver, kafka, config string) *machine {
	tb.Helper()
	m := &machine{TB: tb, data: tb.TempDir() + "/data"}
	m.options = binary.Options{Path: binary.Build(tb), Kafka: kafka, Config: config, Env: []string{
		"AWS_ACCESS_KEY_ID=" + b.AccessKey, "AWS_SECRET_ACCESS_KEY=" + b.SecretKey, "STRANDLINE_BUCKET=" + b.URL(driver, "main"), "STRANDLINE_DATA_DIR=" + m.data,
		"STRANDLINE_REMOTE_CONDITIONAL_WRITES=atomic", // the race probe would add to the measured requests
	}}
	m.Process = binary.Serve(tb, m.options)
	return m
}

func (m *machine) run(args ...string) string {
	m.Helper()
	ctx, cancel := context.WithTimeout(m.Context(), waitFor)
	defer cancel()
	stdout, stderr, err := binary.Run(ctx, m.options.Path, append(m.options.Env, "STRANDLINE_ADMIN="+m.Admin), args...)
	if err != nil {
		m.Fatalf("%v: %v\n%s%s", args, err, stdout, stderr)
	}
	return stdout
}

func (m *machine) loseDisk() {
	m.Kill()
	if err := os.RemoveAll(m.data); err != nil {
		m.Fatal(err)
	}
}

// Each round kills the node at a random point of a switch, and deletes its disk at a random point
// after phase 2. Idempotent producers write throughout, and record i of a partition must be
// acknowledged and stored at offset i.
func TestSwitchSurvivesKillAndDiskLoss(t *testing.T) {
	t.Parallel()
	rounds := 4
	if os.Getenv("STRANDLINE_SOAK") != "" {
		rounds = 100
	}
	for round := range rounds {
		t.Run(strconv.Itoa(round), func(t *testing.T) {
			m := newMachine(t, s3srv.Start(t).Bucket(t), []string{"s3", "minio"}[round%2], freePort(t), "diskless: {flush_interval: 10ms}")
			switchRound(t, m, rand.New(rand.NewPCG(uint64(round), 14)))
		})
	}
}

func switchRound(t *testing.T, m *machine, random *rand.Rand) {
	t.Helper()
	const partitions = 3
	createTopic(t, m.Kafka, "switched", partitions, map[string]string{"segment.bytes": "8192"})
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	cl := client(t, m.Kafka, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MaxBufferedRecords(300), kgo.MetadataMinAge(10*time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }))
	var acked atomic.Int64
	var finish atomic.Bool
	var failed atomic.Pointer[error]
	done := make(chan error, 1)
	go func() {
		for i := int64(0); !finish.Load() && ctx.Err() == nil; i++ {
			cl.Produce(ctx, &kgo.Record{Topic: "switched", Partition: int32(i % partitions), Value: fmt.Append(nil, i/partitions)}, func(r *kgo.Record, err error) {
				if acked.Add(1); err != nil || r.Offset != i/partitions {
					failed.CompareAndSwap(nil, new(fmt.Errorf("record %s of partition %d got offset %d: %w", r.Value, r.Partition, r.Offset, err)))
				}
			})
		}
		done <- cl.Flush(ctx)
	}()
	progress := func() {
		for want := acked.Load() + 300 + random.Int64N(3000); acked.Load() < want && ctx.Err() == nil; {
			<-time.After(time.Millisecond)
		}
	}

	progress()
	go adminclient.New(m.Admin, nil).Switch(ctx, "switched", adminclient.Switch{Action: adminclient.SwitchStart})
	for changes := random.IntN(3); strings.Count(m.Process.Log(), "entered a new phase") < changes && ctx.Err() == nil; {
		<-time.After(time.Millisecond)
	}
	<-time.After(time.Duration(random.IntN(30)) * time.Millisecond) // the moment of the kill
	m.Kill()
	m.Process = binary.Serve(t, m.options)
	m.run("topic", "switch", "switched", "--wait")

	progress()
	<-time.After(time.Duration(random.IntN(30)) * time.Millisecond) // the moment of the disk loss
	m.loseDisk()
	report, log, err := binary.Run(ctx, m.options.Path, m.options.Env, "rebuild")
	want := "\nresult: nothing is missing"
	if strings.Contains(report, "that no commit refers to") { // the kill interrupted a write
		want = "\nresult: the bucket has no gaps"
	}
	if err != nil || !strings.Contains(report, want) || strings.Contains(log, "taking over") {
		t.Fatalf("want a report with its result and no informational lines: %v\n%s%s", err, report, log)
	}
	m.Process = binary.Serve(t, m.options)
	progress()
	finish.Store(true)
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if err := failed.Load(); err != nil {
		t.Fatal(*err)
	}
	for partition, records := range consume(t, m.Kafka, "switched", int(acked.Load()), kgo.FetchIsolationLevel(kgo.ReadCommitted())).part {
		for i, r := range records {
			if r.value != strconv.Itoa(i) || r.offset != int64(i) {
				t.Fatalf("partition %d: record %d has offset %d and value %s", partition, i, r.offset, r.value)
			}
		}
	}
}

func TestReleasedBinaryRejectsASealedTopic(t *testing.T) {
	t.Parallel()
	released := binary.Released(t)
	m := newMachine(t, s3srv.Start(t).Bucket(t), "s3", "", "")
	m.run("topic", "create", "switched")
	m.run("topic", "switch", "switched", "--wait")
	m.loseDisk()
	for _, args := range [][]string{{"rebuild", "--dry-run"}, {"rebuild"}} {
		if _, stderr, err := binary.Run(t.Context(), released, m.options.Env, args...); err == nil || !strings.Contains(stderr, "NEEDS A NEWER STRANDLINE RELEASE") {
			t.Fatalf("%v: %v\n%s", args, err, stderr)
		}
	}
	if out := m.run("rebuild"); !strings.Contains(out, "switched-0: phase-2") {
		t.Fatal(out)
	}
}
