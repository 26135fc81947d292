package policies

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/internal/drive"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// TestRulesOfATopic: a producer gets the errors that the topic's record settings call for.
func TestRulesOfATopic(t *testing.T) {
	now := time.UnixMilli(1_800_000_000_000)
	n, err := testenv.OpenAt(t, testenv.Config(), mem.New(), memory.New(), func() time.Time { return now })
	if err != nil {
		t.Fatal(err)
	}
	cl := drive.Client(t, n)
	n.CreateTopic("young", 1, map[string]string{"message.timestamp.before.max.ms": "60000", "message.timestamp.after.max.ms": "60000"})
	n.CreateTopic("small", 1, map[string]string{"max.message.bytes": "200"})
	n.CreateTopic("stamped", 1, map[string]string{"message.timestamp.type": "LogAppendTime", "message.timestamp.before.max.ms": "1"})
	minutes := func(codec batch.Codec, at ...int) []byte {
		rs := make([]batch.Record, len(at))
		for i, m := range at {
			rs[i] = batch.Record{Offset: tiers.Offset(i), Timestamp: now.Add(time.Duration(m) * time.Minute).UnixMilli(), Value: make([]byte, 90)}
		}
		b, err := batch.Builder{ProducerID: -1, Codec: codec}.Build(rs)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	for _, c := range []struct {
		topic string
		b     []byte
		want  string // code, records to blame, append time
	}{
		{"young", minutes(batch.None, 0, -1, 1), "0 [] -1"},
		{"young", minutes(batch.None, 0, -2, 1, -3), "32 [1 3] -1"},
		{"young", minutes(batch.Snappy, 2, 0, -2), "32 [0 2] -1"},
		{"small", minutes(batch.None, 0), "0 [] -1"},
		{"small", minutes(batch.None, 0, 0), "10 [] -1"},
		{"small", minutes(batch.Zstd, 0, 0), "0 [] -1"}, // as it comes
		{"stamped", minutes(batch.None, -9, 9), fmt.Sprint("0 [] ", now.UnixMilli())},
		{"stamped", minutes(batch.LZ4, 99), fmt.Sprint("0 [] ", now.UnixMilli())},
	} {
		p := drive.ProduceResponse(t, cl, c.topic, c.b)
		blamed := []int32{}
		for _, r := range p.ErrorRecords {
			blamed = append(blamed, r.RelativeOffset)
		}
		if got := fmt.Sprint(p.ErrorCode, blamed, p.LogAppendTime); got != c.want {
			t.Errorf("%s: %s, want %s", c.topic, got, c.want)
		}
	}
	reader := drive.Client(t, n, kgo.ConsumeTopics("stamped"))
	for seen := 0; seen < 3; {
		fs := reader.PollFetches(t.Context())
		if err := fs.Err(); err != nil {
			t.Fatal(err)
		}
		for _, r := range fs.Records() {
			if seen++; !r.Timestamp.Equal(now) || r.Attrs.TimestampType() != 1 {
				t.Errorf("record %d: %v, type %d", r.Offset, r.Timestamp, r.Attrs.TimestampType())
			}
		}
	}
}

// TestLogDirsShowBothTiers: clients see what a partition has on disk and in the bucket.
func TestLogDirsShowBothTiers(t *testing.T) {
	n := testenv.Start(t)
	drive.InBucket(t, n, 5)
	drive.WriteAt(t, n, 5, drive.Steps(1)...)
	p, err := n.Admin().Topic(t.Context(), "log")
	if err != nil {
		t.Fatal(err)
	}
	dirs, err := kadm.NewClient(drive.Client(t, n)).DescribeAllLogDirs(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	for dir, want := range map[string][2]int64{
		testenv.DataDir: {p.Detail[0].LocalBytes, 0},
		"memory:":       {p.Detail[0].RemoteBytes, 1},
	} {
		got := dirs[1][dir].Topics["log"][0]
		if got.Size != want[0] || got.Size == 0 || got.OffsetLag != want[1] {
			t.Errorf("%s: %+v, want %d bytes and a lag of %d", dir, got, want[0], want[1])
		}
	}
}
