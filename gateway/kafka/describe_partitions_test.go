package kafka

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/tiers"
)

// describe requests the named topics, or all if there are no names.
func describe(c *client, limit int32, at *kmsg.DescribeTopicPartitionsRequestCursor, names ...string) *kmsg.DescribeTopicPartitionsResponse {
	c.t.Helper()
	req := kmsg.NewPtrDescribeTopicPartitionsRequest()
	req.ResponsePartitionLimit, req.Cursor = limit, at
	for _, name := range names {
		rt := kmsg.NewDescribeTopicPartitionsRequestTopic()
		rt.Topic = name
		req.Topics = append(req.Topics, rt)
	}
	return roundTrip[*kmsg.DescribeTopicPartitionsResponse](c, req)
}

// outline is a response in short: topics with their codes and partitions, and the cursor.
func outline(r *kmsg.DescribeTopicPartitionsResponse) string {
	var b strings.Builder
	for _, t := range r.Topics {
		fmt.Fprintf(&b, "%s:%d[", *t.Topic, t.ErrorCode)
		for _, p := range t.Partitions {
			fmt.Fprint(&b, p.Partition, " ")
		}
		b.WriteString("] ")
	}
	if r.NextCursor != nil {
		fmt.Fprintf(&b, "then %s-%d", r.NextCursor.Topic, r.NextCursor.Partition)
	}
	return strings.TrimSpace(b.String())
}

func TestDescribeTopicPartitions(t *testing.T) {
	r := newRig(t, Limits{})
	defer r.stop()
	c := r.pipe()
	defer c.nc.Close()
	for _, name := range []string{"c", "a", "b"} {
		r.node.create(t, name, 3)
	}
	at := func(topic string, partition int32) *kmsg.DescribeTopicPartitionsRequestCursor {
		return &kmsg.DescribeTopicPartitionsRequestCursor{Topic: topic, Partition: partition}
	}
	for _, w := range []struct {
		limit int32
		at    *kmsg.DescribeTopicPartitionsRequestCursor
		names []string
		want  string
	}{
		{2000, nil, nil, "a:0[0 1 2 ] b:0[0 1 2 ] c:0[0 1 2 ]"},
		{4, nil, nil, "a:0[0 1 2 ] b:0[0 ] then b-1"},
		{4, at("b", 1), nil, "b:0[1 2 ] c:0[0 1 ] then c-2"},
		{3, nil, nil, "a:0[0 1 2 ] then b-0"},
		{0, at("c", 2), nil, "c:0[2 ]"},
		{-7, nil, []string{"b"}, "b:0[0 ] then b-1"},
		{9, at("aa", 2), nil, "b:0[0 1 2 ] c:0[0 1 2 ]"}, // deleted between two pages
		{9, at("b", 5), nil, "b:0[] c:0[0 1 2 ]"},
		{9, nil, []string{"c", "no", "a", "c", "not legal"}, "a:0[0 1 2 ] c:0[0 1 2 ] no:3[] not legal:17[]"},
		{9, at("c", 1), []string{"c", "a"}, "c:0[1 2 ]"},
		{9, at("b", 0), []string{"c", "a"}, "c:42[] a:42[]"},
		{9, at("a", -1), []string{"a"}, "a:42[]"},
	} {
		if got := outline(describe(c, w.limit, w.at, w.names...)); got != w.want {
			t.Errorf("%v from %+v, at most %d: %s, want %s", w.names, w.at, w.limit, got, w.want)
		}
	}
	if _, ok := r.node.Topic("no"); ok {
		t.Error("a topic was made")
	}
}

// TestDescribeTopicPartitionsIsMetadata: both APIs describe a partition identically.
func TestDescribeTopicPartitionsIsMetadata(t *testing.T) {
	r := newRig(t, Limits{})
	defer r.stop()
	c := r.pipe()
	defer c.nc.Close()
	r.node.create(t, "known", 3)
	r.node.offline[tiers.TopicPartition{Topic: "known", Partition: 1}] = tiers.E(tiers.StorageFailed, "owner", "known-1", "the disk failed")
	meta := metadataOf(12, "known")
	meta.IncludeTopicAuthorizedOperations = true
	m, d := roundTrip[*kmsg.MetadataResponse](c, meta).Topics[0], describe(c, 9, nil, "known").Topics[0]
	if m.TopicID != d.TopicID || m.AuthorizedOperations != d.AuthorizedOperations || len(d.Partitions) != len(m.Partitions) {
		t.Fatalf("%+v, want %+v", d, m)
	}
	for i, p := range d.Partitions {
		q := m.Partitions[i]
		if p.LeaderID != q.Leader || p.LeaderEpoch != q.LeaderEpoch || p.ErrorCode != 0 || (p.LeaderID == -1) != (i == 1) ||
			!slices.Equal(p.Replicas, q.Replicas) || !slices.Equal(p.ISR, q.ISR) || !slices.Equal(p.OfflineReplicas, q.OfflineReplicas) {
			t.Errorf("partition %d: %+v, want %+v", i, p, q)
		}
		if p.EligibleLeaderReplicas == nil || p.LastKnownELR == nil {
			t.Errorf("partition %d has a list that is null", i)
		}
	}
}

// TestDescribeTopicPartitionsChangesNothing: the node's topic list is shared, so paging must not
// modify it.
func TestDescribeTopicPartitionsChangesNothing(t *testing.T) {
	r := newRig(t, Limits{})
	defer r.stop()
	c := r.pipe()
	defer c.nc.Close()
	for _, name := range []string{"a", "b", "c"} {
		r.node.create(t, name, 1)
	}
	describe(c, 9, &kmsg.DescribeTopicPartitionsRequestCursor{Topic: "c"})
	all := metadataOf(12)
	all.Topics = nil
	var names []string
	for _, topic := range roundTrip[*kmsg.MetadataResponse](c, all).Topics {
		names = append(names, *topic.Topic)
	}
	if !slices.Equal(names, []string{"a", "b", "c"}) {
		t.Errorf("Metadata has %q", names)
	}
}

// TestDescribeTopicPartitionsHasALimit of its own, whatever the client allows.
func TestDescribeTopicPartitionsHasALimit(t *testing.T) {
	r := newRig(t, Limits{})
	defer r.stop()
	c := r.pipe()
	defer c.nc.Close()
	r.node.create(t, "known", maxDescribed+1)
	resp := describe(c, 1<<30, nil)
	if n := len(resp.Topics[0].Partitions); n != maxDescribed || resp.NextCursor == nil || resp.NextCursor.Partition != maxDescribed {
		t.Errorf("%d partitions, then %+v", n, resp.NextCursor)
	}
}
