package compat

import (
	"bytes"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// reassign reassigns the first partition of a topic to the given nodes. Without nodes, it cancels
// the reassignment.
func reassign(topic string, replicas []int32) func(*peer) string {
	return func(p *peer) string {
		req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
		t := kmsg.NewAlterPartitionAssignmentsRequestTopic()
		rp := kmsg.NewAlterPartitionAssignmentsRequestTopicPartition()
		rp.Replicas = replicas
		t.Topic, t.Partitions = topic, append(t.Partitions, rp)
		req.Topics = append(req.Topics, t)
		r := roundTrip[*kmsg.AlterPartitionAssignmentsResponse](p, req)
		if r.ErrorCode != 0 {
			return "the whole: " + name(r.ErrorCode)
		}
		return name(r.Topics[0].Partitions[0].ErrorCode)
	}
}

// moveTo requests that the first partition of a topic move to a log directory.
func moveTo(dir, topic string) func(*peer) string {
	return func(p *peer) string {
		req := kmsg.NewPtrAlterReplicaLogDirsRequest()
		d := kmsg.NewAlterReplicaLogDirsRequestDir()
		t := kmsg.NewAlterReplicaLogDirsRequestDirTopic()
		t.Topic, t.Partitions = topic, []int32{0}
		d.Dir, d.Topics = dir, append(d.Topics, t)
		req.Dirs = append(req.Dirs, d)
		return name(roundTrip[*kmsg.AlterReplicaLogDirsResponse](p, req).Topics[0].Partitions[0].ErrorCode)
	}
}

func quotas(p *peer) string {
	r := roundTrip[*kmsg.DescribeClientQuotasResponse](p, kmsg.NewPtrDescribeClientQuotasRequest())
	return orDetail(r.ErrorCode, "%d", len(r.Entries))
}

// makeUser sets a user's credentials over an unauthenticated connection.
func makeUser(p *peer) string {
	req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	u := kmsg.NewAlterUserSCRAMCredentialsRequestUpsertion()
	u.Name, u.Mechanism, u.Iterations, u.Salt, u.SaltedPassword = "ana", 1, 4096, []byte("saltsalt"), bytes.Repeat([]byte{1}, 32)
	req.Upsertions = append(req.Upsertions, u)
	return name(roundTrip[*kmsg.AlterUserSCRAMCredentialsResponse](p, req).Results[0].ErrorCode)
}
