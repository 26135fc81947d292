package multinode

import (
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/testenv/s3srv"
)

// onSmallDisk starts a single node on MinIO and on a tmpfs with these options, and creates the topic t.
func onSmallDisk(t *testing.T, options string, configs ...string) *rig {
	t.Helper()
	if os.Getenv("STRANDLINE_SOAK") == "" {
		t.Skip("mounts a file system; set STRANDLINE_SOAK=1")
	}
	r, bucket := newRig(t), s3srv.StartProduct(t, s3srv.MinIO).Bucket(t)
	r.schema, r.env = "", []string{
		"STRANDLINE_BUCKET=" + bucket.URL("s3", ""),
		"STRANDLINE_S3_ACCESS_KEY=" + bucket.AccessKey, "STRANDLINE_S3_SECRET_KEY=" + bucket.SecretKey,
	}
	mountSmallDisk(t, r.nodes[1].dir)
	r.must(syscall.Mount("tmpfs", r.nodes[1].dir, "tmpfs", syscall.MS_REMOUNT, options))
	r.start(1)
	r.create("t", [][]int32{{1}}, configs...)
	return r
}

func TestMoreSegmentsThanInodes(t *testing.T) {
	r := onSmallDisk(t, "nr_inodes=300", "retention.ms=-1", "segment.bytes=1500")
	write := func(from, end int64) {
		c := r.client(kgo.DefaultProduceTopic("t"), kgo.ProducerLinger(0))
		defer c.Close()
		for offset := from; offset < end; offset++ {
			r.must(c.ProduceSync(r.ctx(), &kgo.Record{Value: numbered(0, offset)}).FirstErr())
		}
	}
	write(0, 300)
	r.nodes[1].Kill()
	for i, err := 0, error(nil); err == nil; i++ { // another program takes the remaining inodes
		err = os.WriteFile(fmt.Sprint(r.nodes[1].dir, "/other-", i), nil, 0o600)
	}
	r.start(1)
	write(300, 320)
	r.topicCommand("config", "t", "--set", "segment.bytes=1000000")
	r.contains(r.topicCommand("merge", "t"), "t/0: merged 31")
	r.expectNumbered(1, 320)
}

func TestCompactedTopicOfThreeTimesTheDisk(t *testing.T) {
	const records, superseded = 300_000, 30_000
	r := onSmallDisk(t, "size=100m", "cleanup.policy=compact")
	c := r.client(kgo.DefaultProduceTopic("t"))
	for i := range int64(records) {
		key := i
		if i%(records/superseded) == 1 {
			key--
		}
		c.Produce(t.Context(), &kgo.Record{Key: fmt.Append(nil, key), Value: numbered(0, i)}, nil)
	}
	r.must(c.Flush(r.ctx()))
	r.contains(r.topicCommand("compact", "t", "--now"), fmt.Sprint(records-superseded, " records kept"))
}

func (r *rig) topicCommand(args ...string) string {
	return r.cli(slices.Concat([]string{"topic"}, args, []string{"--admin", r.nodes[1].Admin})...)
}
