package multinode

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/testenv/binary"
	"github.com/strandline-io/strandline/testenv/s3srv"
)

const (
	smallDiskBytes      = 32 << 20
	smallDiskPartitions = 100
	smallDiskRecord     = 1 << 10
)

// TestTenTimesTheDiskPassesThrough writes through data directories on small tmpfs mounts to MinIO,
// with default settings.
func TestTenTimesTheDiskPassesThrough(t *testing.T) {
	if os.Getenv("STRANDLINE_SOAK") == "" {
		t.Skip("writes 320 MiB four times and mounts file systems; set STRANDLINE_SOAK=1")
	}
	for name, c := range map[string]struct {
		nodes   []int32
		configs []string
		dir     bool // a directory replaces MinIO
	}{
		"one node":     {nodes: []int32{1}},
		"three nodes":  {nodes: []int32{1, 2, 3}},
		"directory":    {nodes: []int32{1, 2, 3}, dir: true},
		"object-first": {nodes: []int32{1, 2, 3}, configs: []string{"diskless.enable=true"}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.env = []string{"STRANDLINE_BUCKET=dir:" + t.TempDir()}
			if !c.dir {
				bucket := s3srv.StartProduct(t, s3srv.MinIO).Bucket(t)
				r.env = []string{
					"STRANDLINE_BUCKET=" + bucket.URL("s3", ""),
					"STRANDLINE_S3_ACCESS_KEY=" + bucket.AccessKey, "STRANDLINE_S3_SECRET_KEY=" + bucket.SecretKey,
				}
			}
			if len(c.nodes) == 1 {
				r.schema = ""
			}
			for _, id := range c.nodes {
				mountSmallDisk(t, r.nodes[id].dir)
			}
			r.start(c.nodes...)
			var replicas [][]int32
			for p := range smallDiskPartitions {
				first := p % len(c.nodes)
				replicas = append(replicas, append(append([]int32{}, c.nodes[first:]...), c.nodes[:first]...))
			}
			r.create("t", replicas, c.configs...)
			const each = 10 * smallDiskBytes / smallDiskRecord / smallDiskPartitions
			defer func() { // the metrics also explain a failure
				for _, id := range c.nodes {
					r.expectNoStorageErrors(id)
				}
			}()
			r.produceNumbered(smallDiskPartitions, each)
			r.expectNumbered(smallDiskPartitions, each)
		})
	}
}

// TestMorePartitionsThanOpenFiles writes to all partitions at once, and reads them after a restart.
func TestMorePartitionsThanOpenFiles(t *testing.T) {
	if os.Getenv("STRANDLINE_SOAK") == "" {
		t.Skip("creates 1,200 partitions twice; set STRANDLINE_SOAK=1")
	}
	const partitions, each = 1200, 5
	for _, ack := range []string{"fsync", "os"} {
		t.Run(ack, func(t *testing.T) {
			r := newRig(t)
			r.schema, r.nodes[1].program = "", t.TempDir()+"/limited"
			script := fmt.Sprintf("#!/bin/sh\nulimit -n 1024 && exec '%s' \"$@\"\n", binary.Build(t))
			r.must(os.WriteFile(r.nodes[1].program, []byte(script), 0o700))
			r.start(1)
			r.create("t", slices.Repeat([][]int32{{1}}, partitions), "strandline.ack="+ack, "segment.bytes=4096")
			r.produceNumbered(partitions, each)
			r.expectNoStorageErrors(1)
			r.nodes[1].Kill()
			r.start(1)
			r.expectNumbered(partitions, each)
			r.expectNoStorageErrors(1)
		})
	}
}

func mountSmallDisk(t *testing.T, dir string) {
	t.Helper()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprint("mode=0700,size=", smallDiskBytes)); err != nil {
		t.Skipf("needs permission to mount a tmpfs, for example under `unshare -Urm`: %v", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, 0); err != nil {
			t.Errorf("unmount %s: %v", dir, err)
		}
	})
}

// numbered returns the incompressible value of the record at an offset.
func numbered(partition int32, offset int64) []byte {
	var seed [32]byte
	copy(seed[:], fmt.Sprint(partition, offset))
	value := make([]byte, smallDiskRecord)
	rand.NewChaCha8(seed).Read(value)
	return value
}

// produceNumbered fails if any write fails, even one that the client could repeat.
func (r *rig) produceNumbered(partitions int32, each int64) {
	c := r.client(kgo.DefaultProduceTopic("t"))
	defer c.Close()
	var first []*kgo.Record
	for p := range partitions {
		first = append(first, &kgo.Record{Partition: p, Value: numbered(p, 0)})
	}
	r.must(c.ProduceSync(r.ctx(), first...).FirstErr()) // waits until all partitions are open
	c = r.client(kgo.DefaultProduceTopic("t"), kgo.RecordRetries(0), kgo.ProducerLinger(5*time.Millisecond),
		kgo.MaxBufferedBytes(smallDiskBytes/8), kgo.ProduceRequestTimeout(30*time.Second))
	defer c.Close()
	var failed atomic.Pointer[error]
	began := time.Now()
	for offset := int64(1); offset < each && failed.Load() == nil; offset++ {
		for p := range partitions {
			c.Produce(r.t.Context(), &kgo.Record{Partition: p, Value: numbered(p, offset)}, func(_ *kgo.Record, err error) {
				if err != nil {
					failed.CompareAndSwap(nil, &err)
				}
			})
		}
	}
	r.must(c.Flush(r.ctx()))
	if err := failed.Load(); err != nil {
		r.t.Fatalf("a write failed: %v", *err)
	}
	r.t.Logf("wrote %d records in %s", each*int64(partitions), time.Since(began).Round(time.Second))
}

func (r *rig) expectNumbered(partitions int32, each int64) {
	c := r.client(kgo.ConsumeTopics("t"))
	defer c.Close()
	next := make([]int64, partitions)
	for left := each * int64(partitions); left > 0; {
		fetches := c.PollFetches(r.ctx())
		r.must(fetches.Err())
		for got := range fetches.RecordsAll() {
			if p := got.Partition; got.Offset != next[p] || !bytes.Equal(got.Value, numbered(p, next[p])) {
				r.t.Fatalf("partition %d: wrong record at offset %d, expected offset %d", p, got.Offset, next[p])
			}
			next[got.Partition]++
			left--
		}
	}
}

// expectNoStorageErrors checks a node's log and metrics, and logs those of eviction.
func (r *rig) expectNoStorageErrors(id int32) {
	storageError := regexp.MustCompile("disk is full|no space left|too many open files")
	for line := range strings.Lines(r.nodes[id].Log()) {
		if storageError.MatchString(line) {
			r.t.Fatalf("node %d: %s", id, line)
		}
	}
	req, err := http.NewRequestWithContext(r.ctx(), http.MethodGet, "http://"+r.nodes[id].Admin+"/metrics", nil)
	r.must(err)
	resp, err := http.DefaultClient.Do(req)
	r.must(err)
	defer resp.Body.Close()
	metrics, err := io.ReadAll(resp.Body)
	r.must(err)
	failedWrites := regexp.MustCompile(`api="Produce",error="\w*(STORAGE|TIMED_OUT|REPLICAS).*`)
	if failed := failedWrites.Find(metrics); failed != nil {
		r.t.Errorf("node %d has failed writes: %s", id, failed)
	}
	wanted := regexp.MustCompile(`(?m)^strandline_(disk_wait|copies_total|.*"space"|requests_total.*Produce).*`)
	r.t.Logf("node %d:\n%s", id, bytes.Join(wanted.FindAll(metrics, -1), []byte("\n")))
}
