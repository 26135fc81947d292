package compat

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv/binary"
	"github.com/strandline-io/strandline/testenv/s3srv"
)

const (
	tieredRecords    = 1 << 20 // of 1 KiB
	tieredPartitions = 4
	tieredRounds     = 5
	tieredSegment    = 32 << 20
)

// tieredProperties enables Kafka's tiered storage on a directory. Its tasks run often, so that the
// results show its work and not its timers.
const tieredProperties = `remote.log.storage.system.enable=true
remote.log.storage.manager.class.name=org.apache.kafka.server.log.remote.storage.LocalTieredStorage
remote.log.storage.manager.impl.prefix=rsm.config.
rsm.config.dir=REMOTE
remote.log.metadata.manager.listener.name=PLAINTEXT
remote.log.metadata.manager.impl.prefix=rlmm.config.
rlmm.config.remote.log.metadata.topic.num.partitions=1
rlmm.config.remote.log.metadata.topic.replication.factor=1
rlmm.config.remote.log.metadata.topic.min.isr=1
remote.log.manager.task.interval.ms=500
log.initial.task.delay.ms=1000
log.retention.check.interval.ms=1000
`

// tieredRows are the labels of what tieredSide.round returns.
var tieredRows = [...]string{
	"Produce, thousand records/s", "Seconds until everything is uploaded", "CPU seconds until then",
	"Read from the remote tier, thousand records/s", "CPU seconds of that read",
	"p99 of 5,000 records/s during such a read, ms",
}

// tieredSide is a broker with a remote tier.
type tieredSide struct {
	contender
	remote string // the directory that has its objects
}

// BenchmarkPeersTiered compares tiering with Apache Kafka's own, in turns.
func BenchmarkPeersTiered(b *testing.B) {
	requireJava(b)
	remote := remoteDir(b)
	check(b, os.Mkdir(remote+"/kafka", 0o700))
	ours := serveTiered(b, "dir:"+remote+"/strandline")
	properties := strings.Replace(tieredProperties, "REMOTE", remote+"/kafka", 1)
	addr, pid, version := apacheNode(b, 1, free(b), properties, "tiered")
	kafka := contender{name: "Apache Kafka " + version, addr: addr, pid: pid}
	seen := inTurns(b, "tiered", []contender{kafka, ours}, tieredRounds, func(c contender, topic string) []float64 {
		return tieredSide{c, remote}.round(b, topic)
	})
	table := "| | " + kafka.name + " | Strandline | Ratio |\n|---|---|---|---|\n"
	for row, label := range tieredRows {
		table += fmt.Sprintf("| %s | %v | %v | %.2f |\n", label, seen[0][row], seen[1][row], seen[1][row].over(seen[0][row]))
	}
	publish(b, "bench-tiered", table)
}

// BenchmarkTieredOnMinIO runs the same workload on MinIO. It is separate because MinIO's background work
// would slow Kafka's turns.
func BenchmarkTieredOnMinIO(b *testing.B) {
	requireJava(b)
	minio := s3srv.StartProductIn(b, s3srv.MinIO, remoteDir(b))
	bucket := minio.Bucket(b)
	ours := serveTiered(b, bucket.URL("s3", ""),
		"STRANDLINE_S3_ACCESS_KEY="+bucket.AccessKey, "STRANDLINE_S3_SECRET_KEY="+bucket.SecretKey)
	seen := inTurns(b, "minio", []contender{ours}, rounds, func(c contender, topic string) []float64 {
		return tieredSide{c, minio.Dir() + "/data/" + bucket.Name}.round(b, topic)
	})
	for row, label := range tieredRows {
		b.Logf("| %s | %v |", label, seen[0][row])
	}
}

// remoteDir returns a new directory that is not on the data disk.
func remoteDir(b *testing.B) string {
	b.Helper()
	parent := cmp.Or(os.Getenv("STRANDLINE_TEST_REMOTE_DIR"), "/dev/shm")
	var data, other syscall.Stat_t
	check(b, cmp.Or(syscall.Stat(b.TempDir(), &data), syscall.Stat(parent, &other)))
	if data.Dev == other.Dev {
		b.Fatalf("%s is on the data disk: set STRANDLINE_TEST_REMOTE_DIR to a directory on another one", parent)
	}
	remote, err := os.MkdirTemp(parent, "strandline-tiers-") //nolint:usetesting // on another disk
	check(b, err)
	b.Cleanup(func() { check(b, os.RemoveAll(remote)) })
	return remote
}

func serveTiered(b *testing.B, bucket string, env ...string) contender {
	b.Helper()
	config := fmt.Sprintf("data_dir: %q\nbucket: %q\nretention_check_interval: 1s\n", b.TempDir()+"/data", bucket)
	node := binary.Serve(b, binary.Options{Path: binary.Build(b), Config: config, Env: env})
	return contender{name: "Strandline", addr: node.Kafka, admin: node.Admin, pid: node.Pid()}
}

// round runs the workload on a new topic, and deletes it.
func (s tieredSide) round(b *testing.B, topic string) []float64 {
	b.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(s.addr), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.DefaultProduceTopic(topic), kgo.MetadataMinAge(50*time.Millisecond), kgo.UnknownTopicRetries(-1))
	check(b, err)
	defer cl.Close()
	admin, configs := kadm.NewClient(cl), s.configs()
	segment := max(scaled(tieredSegment), 1<<20) // Kafka's minimum
	for name, value := range map[string]string{
		"remote.storage.enable": "true", "segment.bytes": fmt.Sprint(segment), "segment.ms": "1200000",
		"local.retention.bytes": "1", "file.delete.delay.ms": "100",
	} {
		configs[name] = &value
	}
	_, err = admin.CreateTopic(b.Context(), tieredPartitions, 1, configs, topic)
	check(b, err)
	appendToAll(b, cl, time.Now()) // waits until the partitions are open
	syscall.Sync()                 // the previous broker's unwritten data must not slow this one

	records := fmt.Sprint(scaled(tieredRecords))
	began, cpuAtStart := time.Now(), cpu(b, s.pid)
	produced := s.rate(b, []string{"produce", "--topic", topic}, records)
	ends := s.roll(b, cl, topic)
	s.awaitOffsets(b, "the uploads", admin.ListLatestRemoteOffsets, topic, ends, 1)
	uploaded, uploadCPU := time.Since(began), cpu(b, s.pid)-cpuAtStart

	s.awaitOffsets(b, "the eviction", admin.ListLocalLogStartOffsets, topic, ends, 0)
	syscall.Sync()
	cpuAtRead := cpu(b, s.pid)
	read := s.rate(b, []string{"consume", "--topic", topic}, records)
	readCPU := cpu(b, s.pid) - cpuAtRead
	p99 := s.latencyBesideReads(b, topic)

	_, err = admin.DeleteTopic(b.Context(), topic)
	check(b, err)
	s.await(b, "the deletion of the objects", func() bool { return bytesIn(s.remote) < int64(segment) })
	return []float64{produced / 1000, uploaded.Seconds(), uploadCPU, read / 1000, readCPU, p99}
}

// appendToAll appends an empty record to each partition, and returns their offsets.
func appendToAll(b *testing.B, cl *kgo.Client, timestamp time.Time) (offsets []int64) {
	b.Helper()
	var records []*kgo.Record
	for p := range int32(tieredPartitions) {
		records = append(records, &kgo.Record{Partition: p, Timestamp: timestamp})
	}
	check(b, cl.ProduceSync(b.Context(), records...).FirstErr())
	for _, r := range records {
		offsets = append(offsets, r.Offset)
	}
	return offsets
}

// roll closes the active segments, and returns their ends. Kafka rolls before a record whose timestamp
// is more than segment.ms ahead.
func (s tieredSide) roll(b *testing.B, cl *kgo.Client, topic string) []int64 {
	b.Helper()
	for p := int32(0); p < tieredPartitions && s.admin != ""; p++ {
		check(b, client.New(s.admin, nil).Roll(b.Context(), topic, p))
	}
	return appendToAll(b, cl, time.Now().Add(30*time.Minute))
}

// awaitOffsets waits until no listed offset is more than below under the end of its partition.
func (s tieredSide) awaitOffsets(
	b *testing.B, what string, list func(context.Context, ...string) (kadm.ListedOffsets, error),
	topic string, ends []int64, below int64,
) {
	b.Helper()
	s.await(b, what, func() bool {
		listed, err := list(b.Context(), topic)
		check(b, err)
		for p, end := range ends {
			if at, ok := listed.Lookup(topic, int32(p)); !ok || at.Err != nil || at.Offset < end-below {
				return false
			}
		}
		return true
	})
}

func (s tieredSide) await(b *testing.B, what string, done func() bool) {
	b.Helper()
	for deadline := time.Now().Add(3 * time.Minute); !done(); <-time.After(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			b.Fatalf("%s: timed out waiting for %s", s.name, what)
		}
	}
}

// latencyBesideReads returns the p99 of a steady producer of another topic, in ms, while a consumer
// reads the topic again and again.
func (s tieredSide) latencyBesideReads(b *testing.B, topic string) float64 {
	b.Helper()
	ctx, stop := context.WithCancel(b.Context())
	path, failure := binary.Build(b), make(chan error, 1)
	go func() {
		defer close(failure)
		for ctx.Err() == nil {
			_, errs, err := binary.Run(ctx, path, nil, "bench", "consume", "-b", s.addr, "--topic", topic)
			if err != nil && ctx.Err() == nil {
				failure <- fmt.Errorf("%s: bench consume: %w\n%s", s.name, err, errs)
				return
			}
		}
	}()
	defer func() { stop(); check(b, <-failure) }()
	args := []string{
		"produce", "--create", "--cleanup", "--topic", topic + "-steady", "--partitions", fmt.Sprint(tieredPartitions),
		"--rate", "5000", "--duration", fmt.Sprint(max(scaled(5000), 500), "ms"),
	}
	_, _, _, p99 := s.bench(b, path, args...)
	return p99
}

// bytesIn sums the files below a directory, which may change meanwhile.
func bytesIn(dir string) (bytes int64) {
	_ = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			if info, err := entry.Info(); err == nil {
				bytes += info.Size()
			}
		}
		return nil
	})
	return bytes
}
