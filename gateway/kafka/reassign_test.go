package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/tiers"
)

func moveDir(dir, topic string, partition int32) *kmsg.AlterReplicaLogDirsRequest {
	r := kmsg.NewPtrAlterReplicaLogDirsRequest()
	r.Version = 2
	d := kmsg.NewAlterReplicaLogDirsRequestDir()
	t := kmsg.NewAlterReplicaLogDirsRequestDirTopic()
	t.Topic, t.Partitions = topic, []int32{partition}
	d.Dir, d.Topics = dir, append(d.Topics, t)
	r.Dirs = append(r.Dirs, d)
	return r
}

// TestAlterReplicaLogDirs: there is one directory, and what is here is in it.
func TestAlterReplicaLogDirs(t *testing.T) {
	r := newRig(t, Limits{})
	defer r.stop()
	r.node.create(t, "known", 1)
	c := r.pipe()
	defer c.nc.Close()
	for _, w := range []struct {
		dir, topic string
		partition  int32
		want       int16
	}{{"/data", "known", 0, 0}, {"/data", "known", 7, 3}, {"/data", "unknown", 0, 3}, {"/elsewhere", "known", 0, 57}, {"", "known", 0, 57}} {
		ts := roundTrip[*kmsg.AlterReplicaLogDirsResponse](c, moveDir(w.dir, w.topic, w.partition)).Topics
		if len(ts) != 1 || ts[0].Topic != w.topic || len(ts[0].Partitions) != 1 || ts[0].Partitions[0].ErrorCode != w.want {
			t.Errorf("%+v: %+v", w, ts)
		}
	}
}

func reassignTo(topic string, partition int32, replicas []int32) *kmsg.AlterPartitionAssignmentsRequest {
	r := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	t := kmsg.NewAlterPartitionAssignmentsRequestTopic()
	p := kmsg.NewAlterPartitionAssignmentsRequestTopicPartition()
	p.Partition, p.Replicas = partition, replicas
	t.Topic, t.Partitions = topic, append(t.Partitions, p)
	r.Topics = append(r.Topics, t)
	return r
}

// TestAlterPartitionReassignments: replicas stay where they are, and no response claims that they
// moved.
func TestAlterPartitionReassignments(t *testing.T) {
	r := newRig(t, Limits{})
	defer r.stop()
	r.node.create(t, "known", 2)
	r.node.topics["known"].Partitions[1].Replicas = []tiers.NodeID{2, 1}
	c := r.pipe()
	defer c.nc.Close()
	for _, w := range []struct {
		topic     string
		partition int32
		replicas  []int32
		want      int16
	}{
		{"known", 0, []int32{1}, 0},
		{"known", 0, []int32{2}, 39},
		{"known", 0, []int32{}, 39},
		{"known", 0, nil, 85},
		{"known", 1, []int32{2, 1}, 0},
		{"known", 1, []int32{1, 2}, 39},
		{"known", 2, []int32{1}, 3},
		{"known", -1, []int32{1}, 3},
		{"unknown", 0, nil, 3},
	} {
		resp := roundTrip[*kmsg.AlterPartitionAssignmentsResponse](c, reassignTo(w.topic, w.partition, w.replicas))
		if p := resp.Topics[0].Partitions[0]; p.ErrorCode != w.want || (p.ErrorMessage == nil) != (w.want == 0) {
			t.Errorf("%+v: %+v", w, p)
		}
	}
}
