package script

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/tiers"
)

// position is a committed offset: the next offset to read and the leader epoch of the previous
// record. next is NoOffset if nothing is committed.
type position struct {
	next  tiers.Offset
	epoch tiers.LeaderEpoch
}

func (p position) String() string {
	switch {
	case p.next == tiers.NoOffset:
		return "none"
	case p.epoch == tiers.NoEpoch:
		return fmt.Sprint(p.next)
	}
	return fmt.Sprintf("%d epoch %d", p.next, p.epoch)
}

// member is the only member of a group.
type member struct {
	id         string
	generation int32
}

// join joins or rejoins the group, assigns the partition to its member and returns the generation.
func (w *World) join(group string, tp tiers.TopicPartition) string {
	reads := kmsg.ConsumerMemberMetadata{Topics: []string{tp.Topic}}
	req := kmsg.NewPtrJoinGroupRequest()
	req.Group, req.MemberID, req.ProtocolType = group, w.members[group].id, "consumer"
	req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = 30_000, 30_000
	req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: reads.AppendTo(nil)}}
	joined, err := roundTrip[*kmsg.JoinGroupResponse](w, 3, req)
	if err == nil {
		err = errorForCode(joined.ErrorCode)
	}
	if err != nil {
		return errorText(err)
	}
	m := member{joined.MemberID, joined.Generation}
	w.members[group] = m
	does := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: tp.Topic, Partitions: []int32{tp.Partition}}}}
	sync := kmsg.NewPtrSyncGroupRequest()
	sync.Group, sync.MemberID, sync.Generation = group, m.id, m.generation
	sync.GroupAssignment = []kmsg.SyncGroupRequestGroupAssignment{{MemberID: m.id, MemberAssignment: does.AppendTo(nil)}}
	synced, err := roundTrip[*kmsg.SyncGroupResponse](w, 3, sync)
	if err == nil {
		err = errorForCode(synced.ErrorCode)
	}
	if err != nil {
		return errorText(err)
	}
	return fmt.Sprint("generation ", m.generation)
}

// commit commits an offset as the group's member or, if there is none, as a standalone consumer.
func (w *World) commit(group string, tp tiers.TopicPartition, p position) error {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, req.Generation = group, -1
	if m, ok := w.members[group]; ok {
		req.MemberID, req.Generation = m.id, m.generation
	}
	rt, rp := kmsg.NewOffsetCommitRequestTopic(), kmsg.NewOffsetCommitRequestTopicPartition()
	rp.Partition, rp.Offset, rp.LeaderEpoch = tp.Partition, int64(p.next), int32(p.epoch)
	rt.Topic, rt.Partitions = tp.Topic, append(rt.Partitions, rp)
	req.Topics = append(req.Topics, rt)
	resp, err := roundTrip[*kmsg.OffsetCommitResponse](w, 8, req)
	if err != nil {
		return err
	}
	return errorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

func (w *World) committed(group string, tp tiers.TopicPartition) (position, error) {
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Group = group
	rt := kmsg.NewOffsetFetchRequestTopic()
	rt.Topic, rt.Partitions = tp.Topic, append(rt.Partitions, tp.Partition)
	req.Topics = append(req.Topics, rt)
	resp, err := roundTrip[*kmsg.OffsetFetchResponse](w, 7, req)
	if err != nil {
		return position{}, err
	}
	got := resp.Topics[0].Partitions[0]
	return position{tiers.Offset(got.Offset), tiers.LeaderEpoch(got.LeaderEpoch)}, errorForCode(got.ErrorCode)
}

// consume acts as a consumer with auto-commit. It resumes at the committed offset, or at the end of
// that offset's leader epoch if the log was truncated (KIP-320), fetches once and commits.
func (w *World) consume(group string, tp tiers.TopicPartition) string {
	at, err := w.committed(group, tp)
	if err != nil {
		return errorText(err)
	}
	if at.epoch != tiers.NoEpoch {
		end, err := w.epochEnd(tp, at.epoch)
		if err != nil {
			return errorText(err)
		}
		at.next = min(at.next, end.next)
	}
	if at.next == tiers.NoOffset {
		if at.next, err = w.earliest(tp); err != nil {
			return errorText(err)
		}
	}
	got, err := w.fetchOne(read(tp, at.next))
	if err != nil || len(got.ranges) == 0 {
		return formatResult(got, err)
	}
	next := position{got.ranges[len(got.ranges)-1][1] + 1, got.epoch}
	if err := w.commit(group, tp, next); err != nil {
		return got.String() + ", commit: " + errorText(err)
	}
	return got.String()
}

// earliest returns the log start offset from ListOffsets.
func (w *World) earliest(tp tiers.TopicPartition) (tiers.Offset, error) {
	req := kmsg.NewPtrListOffsetsRequest()
	rt, rp := kmsg.NewListOffsetsRequestTopic(), kmsg.NewListOffsetsRequestTopicPartition()
	rp.Partition, rp.Timestamp, rp.CurrentLeaderEpoch = tp.Partition, -2, -1
	rt.Topic, rt.Partitions = tp.Topic, append(rt.Partitions, rp)
	req.ReplicaID, req.Topics = -1, append(req.Topics, rt)
	resp, err := roundTrip[*kmsg.ListOffsetsResponse](w, 7, req)
	if err != nil {
		return tiers.NoOffset, err
	}
	got := resp.Topics[0].Partitions[0]
	return tiers.Offset(got.Offset), errorForCode(got.ErrorCode)
}

// epochEnd sends OffsetForLeaderEpoch (KIP-320).
func (w *World) epochEnd(tp tiers.TopicPartition, q tiers.LeaderEpoch) (position, error) {
	req := kmsg.NewPtrOffsetForLeaderEpochRequest()
	rt, rp := kmsg.NewOffsetForLeaderEpochRequestTopic(), kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
	rp.Partition, rp.LeaderEpoch, rp.CurrentLeaderEpoch = tp.Partition, int32(q), -1
	rt.Topic, rt.Partitions = tp.Topic, append(rt.Partitions, rp)
	req.ReplicaID, req.Topics = -1, append(req.Topics, rt)
	resp, err := roundTrip[*kmsg.OffsetForLeaderEpochResponse](w, 4, req)
	if err != nil {
		return position{}, err
	}
	got := resp.Topics[0].Partitions[0]
	return position{tiers.Offset(got.EndOffset), tiers.LeaderEpoch(got.LeaderEpoch)}, errorForCode(got.ErrorCode)
}
