package drive

import (
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// TopicID parses the ID that the admin API reports for a topic.
func TopicID(t *testing.T, s string) [16]byte {
	t.Helper()
	id, err := tiers.ParseTopicID(s)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// ListOffset looks up one timestamp.
func ListOffset(t *testing.T, n *testenv.Node, cl *kgo.Client, ts int64) kmsg.ListOffsetsResponseTopicPartition {
	t.Helper()
	ctx, cancel := n.Context()
	defer cancel()
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID = -1
	rt := kmsg.NewListOffsetsRequestTopic()
	rt.Topic = "log"
	rp := kmsg.NewListOffsetsRequestTopicPartition()
	rp.Timestamp, rp.CurrentLeaderEpoch = ts, -1
	rt.Partitions = append(rt.Partitions, rp)
	req.Topics = append(req.Topics, rt)
	resp, err := cl.Broker(1).RetriableRequest(ctx, req)
	if err != nil {
		t.Fatal(err)
	}
	return resp.(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
}

// FetchAt fetches from an offset, and returns the error code and the first offset received.
func FetchAt(t *testing.T, n *testenv.Node, cl *kgo.Client, offset int64) (code int16, first int64) {
	t.Helper()
	ctx, cancel := n.Context()
	defer cancel()
	d, err := n.Admin().Topic(ctx, "log")
	if err != nil {
		t.Fatal(err)
	}
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID, req.MaxWaitMillis, req.MinBytes, req.MaxBytes, req.SessionEpoch = -1, 1000, 1, 1<<20, -1
	rt := kmsg.NewFetchRequestTopic()
	rt.Topic, rt.TopicID = "log", TopicID(t, d.ID)
	rp := kmsg.NewFetchRequestTopicPartition()
	rp.FetchOffset, rp.PartitionMaxBytes, rp.CurrentLeaderEpoch = offset, 1<<20, -1
	rt.Partitions = append(rt.Partitions, rp)
	req.Topics = append(req.Topics, rt)
	resp, err := cl.Broker(1).RetriableRequest(ctx, req)
	if err != nil {
		t.Fatal(err)
	}
	p := resp.(*kmsg.FetchResponse).Topics[0].Partitions[0]
	if p.ErrorCode != 0 || len(p.RecordBatches) == 0 {
		return p.ErrorCode, -1
	}
	h, err := batch.Parse(p.RecordBatches)
	if err != nil {
		t.Fatal(err)
	}
	return 0, int64(h.BaseOffset)
}

// Agree queries every source of the log start offset, runs every lookup, and compares the results
// with the timestamps of all records ever produced.
func Agree(t *testing.T, when string, n *testenv.Node, start int64, times []int64) {
	t.Helper()
	ctx, cancel := n.Context()
	defer cancel()
	cl := Client(t, n)
	defer cl.Close()
	x, err := n.Admin().Explain(ctx, "log", 0)
	if err != nil {
		t.Fatal(err)
	}
	end := int64(len(times))
	p, special := specials(t, n, cl)
	if p.LogStart != start || x.Summary.LogStart != start || p.HighWatermark != end {
		t.Errorf("%s: admin returns [%d,%d), segments have %d, want [%d,%d)",
			when, p.LogStart, p.HighWatermark, x.Summary.LogStart, start, end)
	}
	for ts, want := range map[int64]int64{-2: start, -1: end, -4: p.LocalLogStart, -5: lastTiered(p)} {
		if got := special[ts]; got.ErrorCode != 0 || got.Offset != want {
			t.Errorf("%s: ListOffsets(%d) = %d (%d), want %d", when, ts, got.Offset, got.ErrorCode, want)
		}
	}
	queries := append([]int64{0, 1 << 60}, times...)
	for _, ms := range slices.Clone(times) {
		queries = append(queries, ms+1)
	}
	slices.Sort(queries)
	for _, ts := range slices.Compact(queries) {
		want := int64(-1)
		if i := slices.IndexFunc(times[start:], func(ms int64) bool { return ms >= ts }); i >= 0 {
			want = start + int64(i)
		}
		got := ListOffset(t, n, cl, ts)
		if got.ErrorCode != 0 || got.Offset != want || want >= 0 && got.Timestamp != times[want] {
			t.Errorf("%s: ListOffsets(%d) = %d at %d (%d), want %d", when, ts, got.Offset, got.Timestamp, got.ErrorCode, want)
		}
	}
	for _, below := range []int64{0, start - 1} {
		if below < 0 || below >= start {
			continue
		}
		if code, _ := FetchAt(t, n, cl, below); code != kerr.OffsetOutOfRange.Code {
			t.Errorf("%s: fetch at %d, below the start %d: code %d", when, below, start, code)
		}
	}
	if start < end {
		if code, first := FetchAt(t, n, cl, start); code != 0 || first > start {
			t.Errorf("%s: fetch at the start %d: code %d, batch %d", when, start, code, first)
		}
		ConsumeFrom(t, n, start, end)
	}
}

// ConsumeFrom consumes from the start and wants exactly the offsets [start, end).
func ConsumeFrom(t *testing.T, n *testenv.Node, start, end int64) {
	t.Helper()
	ctx, cancel := n.Context()
	defer cancel()
	cl := Client(t, n, kgo.ConsumeTopics("log"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	defer cl.Close()
	for at := start; at < end; {
		fs := cl.PollFetches(ctx)
		if err := fs.Err(); err != nil {
			t.Fatalf("at %d of [%d,%d): %v", at, start, end, err)
		}
		fs.EachRecord(func(r *kgo.Record) {
			if want := fmt.Sprintf("%090d", at); r.Offset != at || string(r.Value) != want {
				t.Fatalf("offset %d holds %s, want offset %d", r.Offset, r.Value, at)
			}
			at++
		})
	}
}

// specials queries the special timestamps and the partition state that they describe. Uploads and
// local retention continue meanwhile, so it repeats until nothing has changed.
func specials(
	t *testing.T, n *testenv.Node, cl *kgo.Client,
) (client.Partition, map[int64]kmsg.ListOffsetsResponseTopicPartition) {
	t.Helper()
	ctx, cancel := n.Context()
	defer cancel()
	detail := func() client.Partition {
		t.Helper()
		d, err := n.Admin().Topic(ctx, "log")
		if err != nil {
			t.Fatal(err)
		}
		return d.Detail[0]
	}
	for p := detail(); ; {
		out := map[int64]kmsg.ListOffsetsResponseTopicPartition{}
		for _, ts := range []int64{-1, -2, -4, -5} {
			out[ts] = ListOffset(t, n, cl, ts)
		}
		q := detail()
		if p.LocalLogStart == q.LocalLogStart && p.RemoteEnd == q.RemoteEnd && p.LogStart == q.LogStart {
			return q, out
		}
		p = q
	}
}

// lastTiered computes the expected result of ListOffsets(-5) from the admin API.
func lastTiered(p client.Partition) int64 {
	if p.RemoteEnd > p.LogStart {
		return p.RemoteEnd - 1
	}
	return -1
}
