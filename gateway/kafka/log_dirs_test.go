package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/tiers/partition"
)

func TestDescribeLogDirs(t *testing.T) {
	r := newRig(t, Limits{})
	defer r.stop()
	r.node.create(t, "empty", 1)
	r.node.create(t, "known", 2)
	r.node.log(t, "known", 1).fill(t, 2, 10)
	size := r.node.log(t, "known", 1).LocalBytes()
	c := r.pipe()
	defer c.nc.Close()
	describe := func(topics ...string) kmsg.DescribeLogDirsResponseDir {
		req := kmsg.NewPtrDescribeLogDirsRequest()
		req.Version = 4
		for _, name := range topics {
			rt := kmsg.NewDescribeLogDirsRequestTopic()
			rt.Topic, rt.Partitions = name, []int32{1, 9}
			req.Topics = append(req.Topics, rt)
		}
		resp := roundTrip[*kmsg.DescribeLogDirsResponse](c, req)
		if len(resp.Dirs) != 1 || resp.Dirs[0].Dir != "/data" || resp.Dirs[0].UsableBytes != 1 || resp.Dirs[0].TotalBytes != 2 {
			t.Fatalf("%+v", resp)
		}
		return resp.Dirs[0]
	}
	if all := describe().Topics; len(all) != 2 || len(all[1].Partitions) != 2 || size == 0 || all[1].Partitions[1].Size != size {
		t.Errorf("all: %+v, want %d bytes in the last partition", all, size)
	}
	if some := describe("known", "unknown").Topics; len(some) != 1 || len(some[0].Partitions) != 1 || some[0].Partitions[0].Partition != 1 {
		t.Errorf("by name: %+v: what does not exist is left out", some)
	}
}

// TestDescribeLogDirsShowsTheBucket as if it were a directory.
func TestDescribeLogDirsShowsTheBucket(t *testing.T) {
	r := newRig(t, Limits{})
	defer r.stop()
	r.node.bucket = "s3://logs/one"
	r.node.create(t, "known", 2)
	log := r.node.log(t, "known", 1)
	log.fill(t, 5, 10)
	log.copied = 77
	log.change(func(v *partition.View) { v.RemoteEnd = 3 })
	c := r.pipe()
	defer c.nc.Close()
	req := kmsg.NewPtrDescribeLogDirsRequest()
	req.Version = 5
	dirs := roundTrip[*kmsg.DescribeLogDirsResponse](c, req).Dirs
	if len(dirs) != 2 || len(dirs[0].Topics[0].Partitions) != 2 || dirs[1].Dir != "s3://logs/one" || dirs[1].TotalBytes != -1 || dirs[1].UsableBytes != -1 {
		t.Fatalf("%+v", dirs)
	}
	if ps := dirs[1].Topics[0].Partitions; len(ps) != 1 || ps[0].Partition != 1 || ps[0].Size != 77 || ps[0].OffsetLag != 2 {
		t.Errorf("in the bucket: %+v", ps)
	}
}

// TestInternalTopics: consumers of all topics leave out what Kafka keeps for itself.
func TestInternalTopics(t *testing.T) {
	r := newRig(t, Limits{})
	defer r.stop()
	r.node.create(t, "__consumer_offsets", 1)
	r.node.create(t, "mine", 1)
	c := r.pipe()
	defer c.nc.Close()
	req := kmsg.NewPtrMetadataRequest()
	req.Version = 12
	for _, topic := range roundTrip[*kmsg.MetadataResponse](c, req).Topics {
		if topic.IsInternal != (*topic.Topic == "__consumer_offsets") {
			t.Errorf("%s: internal %v", *topic.Topic, topic.IsInternal)
		}
	}
}
