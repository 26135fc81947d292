package compat

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const group = "g"

func coordinator(kind int8, key string) func(*peer) string {
	return func(p *peer) string {
		req := kmsg.NewPtrFindCoordinatorRequest()
		req.CoordinatorType, req.CoordinatorKeys = kind, []string{key}
		r := retryUntil(p, req, func(r *kmsg.FindCoordinatorResponse) bool {
			return r.ErrorCode != 0 || !loading(r.Coordinators[0].ErrorCode)
		})
		if r.ErrorCode != 0 {
			return "the whole: " + name(r.ErrorCode)
		}
		return orDetail(r.Coordinators[0].ErrorCode, "node %d", r.Coordinators[0].NodeID)
	}
}

// join sends JoinGroup and records the member id and generation.
func join(group, member string, session int32, protocols ...string) func(*peer) string {
	return func(p *peer) string {
		req := kmsg.NewPtrJoinGroupRequest()
		req.Group, req.MemberID, req.SessionTimeoutMillis, req.RebalanceTimeoutMillis, req.ProtocolType = group, p.member(member), session, 10_000, "consumer"
		for _, name := range protocols {
			proto := kmsg.NewJoinGroupRequestProtocol()
			proto.Name = name
			req.Protocols = append(req.Protocols, proto)
		}
		r := retryUntil(p, req, func(r *kmsg.JoinGroupResponse) bool { return !loading(r.ErrorCode) })
		if r.ErrorCode == 0 || r.ErrorCode == 79 {
			p.notes["member"], p.notes["generation"] = r.MemberID, fmt.Sprint(r.Generation)
		}
		protocol := "none"
		if r.Protocol != nil {
			protocol = *r.Protocol
		}
		return orDetail(r.ErrorCode, "generation %d, leader %v, protocol %s, %d members, skip %v", r.Generation, r.LeaderID == r.MemberID, protocol, len(r.Members), r.SkipAssignment)
	}
}

// member is a member id; "me" is the one that the broker gave.
func (p *peer) member(id string) string {
	if id == "me" {
		return p.notes["member"]
	}
	return id
}

func syncGroup(member string, generation int32) func(*peer) string {
	return func(p *peer) string {
		req := kmsg.NewPtrSyncGroupRequest()
		protocolType, protocol := "consumer", "range"
		req.Group, req.MemberID, req.Generation, req.ProtocolType, req.Protocol = group, p.member(member), generation, &protocolType, &protocol
		a := kmsg.NewSyncGroupRequestGroupAssignment()
		a.MemberID, a.MemberAssignment = p.member("me"), []byte("assigned")
		req.GroupAssignment = append(req.GroupAssignment, a)
		r := roundTrip[*kmsg.SyncGroupResponse](p, req)
		return orDetail(r.ErrorCode, "%s", r.MemberAssignment)
	}
}

func heartbeat(group, member string, generation int32) func(*peer) string {
	return func(p *peer) string {
		req := kmsg.NewPtrHeartbeatRequest()
		req.Group, req.MemberID, req.Generation = group, p.member(member), generation
		return name(roundTrip[*kmsg.HeartbeatResponse](p, req).ErrorCode)
	}
}

func commit(group, member string, generation int32, topic string, partition int32, offset int64, meta string) func(*peer) string {
	return func(p *peer) string {
		req := kmsg.NewPtrOffsetCommitRequest()
		req.Version = 9 // the last one that knows topics by their names
		req.Group, req.MemberID, req.Generation = group, p.member(member), generation
		t := kmsg.NewOffsetCommitRequestTopic()
		t.Topic = topic
		tp := kmsg.NewOffsetCommitRequestTopicPartition()
		tp.Partition, tp.Offset, tp.Metadata = partition, offset, &meta
		t.Partitions = append(t.Partitions, tp)
		req.Topics = append(req.Topics, t)
		return name(roundTrip[*kmsg.OffsetCommitResponse](p, req).Topics[0].Partitions[0].ErrorCode)
	}
}

func committed(group string, partition int32) func(*peer) string {
	return func(p *peer) string {
		req := kmsg.NewPtrOffsetFetchRequest()
		req.Version = 9
		g := kmsg.NewOffsetFetchRequestGroup()
		g.Group = group
		t := kmsg.NewOffsetFetchRequestGroupTopic()
		t.Topic, t.Partitions = "r", []int32{partition}
		g.Topics = append(g.Topics, t)
		req.Groups = append(req.Groups, g)
		r := roundTrip[*kmsg.OffsetFetchResponse](p, req).Groups[0]
		if r.ErrorCode != 0 {
			return "the whole: " + name(r.ErrorCode)
		}
		got := r.Topics[0].Partitions[0]
		return orDetail(got.ErrorCode, "offset %d, epoch %d, metadata %q", got.Offset, got.LeaderEpoch, deref(got.Metadata))
	}
}

func deref(s *string) string {
	if s == nil {
		return "null"
	}
	return *s
}

// byID commits an offset by topic id and fetches it back.
func byID(group string, id func(*peer) [16]byte) func(*peer) string {
	return func(p *peer) string {
		topic := id(p)
		commit := kmsg.NewPtrOffsetCommitRequest()
		commit.Group, commit.Generation = group, -1
		ct, cp, meta := kmsg.NewOffsetCommitRequestTopic(), kmsg.NewOffsetCommitRequestTopicPartition(), ""
		cp.Offset, cp.Metadata = 7, &meta
		ct.TopicID, ct.Partitions = topic, append(ct.Partitions, cp)
		commit.Topics = append(commit.Topics, ct)
		done := roundTrip[*kmsg.OffsetCommitResponse](p, commit).Topics[0]
		fetch, g, ft := kmsg.NewPtrOffsetFetchRequest(), kmsg.NewOffsetFetchRequestGroup(), kmsg.NewOffsetFetchRequestGroupTopic()
		ft.TopicID, ft.Partitions = topic, []int32{0}
		g.Group, g.Topics = group, append(g.Topics, ft)
		fetch.Groups = append(fetch.Groups, g)
		got := roundTrip[*kmsg.OffsetFetchResponse](p, fetch).Groups[0].Topics[0]
		return fmt.Sprintf("%s, the same topic %v; then %s, offset %d, the same topic %v",
			name(done.Partitions[0].ErrorCode), done.TopicID == topic, name(got.Partitions[0].ErrorCode), got.Partitions[0].Offset, got.TopicID == topic)
	}
}

func describeGroup(group string) func(*peer) string {
	return func(p *peer) string {
		req := kmsg.NewPtrDescribeGroupsRequest()
		req.Groups = []string{group}
		r := roundTrip[*kmsg.DescribeGroupsResponse](p, req).Groups[0]
		return orDetail(r.ErrorCode, "%s, type %q, protocol %q, %d members", r.State, r.ProtocolType, r.Protocol, len(r.Members))
	}
}

func listGroups(states ...string) func(*peer) string {
	return func(p *peer) string {
		req := kmsg.NewPtrListGroupsRequest()
		req.StatesFilter = states
		r := roundTrip[*kmsg.ListGroupsResponse](p, req)
		var out []string
		for _, g := range r.Groups {
			out = append(out, fmt.Sprintf("%s (%s, %s, %s)", g.Group, g.ProtocolType, g.GroupState, g.GroupType))
		}
		return orDetail(r.ErrorCode, "%s", strings.Join(out, " "))
	}
}

func deleteGroup(group string) func(*peer) string {
	return func(p *peer) string {
		req := kmsg.NewPtrDeleteGroupsRequest()
		req.Groups = []string{group}
		return name(roundTrip[*kmsg.DeleteGroupsResponse](p, req).Groups[0].ErrorCode)
	}
}

func deleteOffset(group, topic string) func(*peer) string {
	return func(p *peer) string {
		req := kmsg.NewPtrOffsetDeleteRequest()
		req.Group = group
		t := kmsg.NewOffsetDeleteRequestTopic()
		t.Topic = topic
		t.Partitions = append(t.Partitions, kmsg.NewOffsetDeleteRequestTopicPartition())
		req.Topics = append(req.Topics, t)
		r := roundTrip[*kmsg.OffsetDeleteResponse](p, req)
		if r.ErrorCode != 0 {
			return "the whole: " + name(r.ErrorCode)
		}
		return name(r.Topics[0].Partitions[0].ErrorCode)
	}
}

func leave(group, member string) func(*peer) string {
	return func(p *peer) string {
		req := kmsg.NewPtrLeaveGroupRequest()
		req.Group = group
		m := kmsg.NewLeaveGroupRequestMember()
		m.MemberID = p.member(member)
		req.Members = append(req.Members, m)
		r := roundTrip[*kmsg.LeaveGroupResponse](p, req)
		if r.ErrorCode != 0 || len(r.Members) == 0 {
			return "the whole: " + name(r.ErrorCode)
		}
		return name(r.Members[0].ErrorCode)
	}
}

func groupQuestions() []question {
	return []question{
		{"coordinator of a group", coordinator(0, group)},
		{"coordinator of a group without a name", coordinator(0, "")},
		{"coordinator of a kind that does not exist", coordinator(9, group)},
		{"join without a member id", join(group, "", 10_000, "range")},
		{"join with the assigned member id", join(group, "me", 10_000, "range")},
		{"join with an unknown member id", join(group, "stranger", 10_000, "range")},
		{"join without a group id", join("", "", 10_000, "range")},
		{"join with a session of 1 ms", join(group, "", 1, "range")},
		{"join without a protocol", join(group, "", 10_000)},
		{"join with a protocol that the others lack", join(group, "", 10_000, "sticky")},
		{"heartbeat before the assignment", heartbeat(group, "me", 1)},
		{"sync with a wrong generation", syncGroup("me", 9)},
		{"sync as an unknown member", syncGroup("stranger", 1)},
		{"sync", syncGroup("me", 1)},
		{"heartbeat", heartbeat(group, "me", 1)},
		{"heartbeat with a wrong generation", heartbeat(group, "me", 9)},
		{"heartbeat of an unknown member", heartbeat(group, "stranger", 1)},
		{"heartbeat to a missing group", heartbeat("missing", "me", 1)},
		{"commit", commit(group, "me", 1, "r", 0, 7, "mine")},
		{"commit with a wrong generation", commit(group, "me", 9, "r", 0, 8, "")},
		{"commit as an unknown member", commit(group, "stranger", 1, "r", 0, 8, "")},
		{"commit without membership while there are members", commit(group, "", -1, "r", 0, 8, "")},
		{"commit for a missing topic", commit(group, "me", 1, "missing", 0, 8, "")},
		{"commit for a missing partition", commit(group, "me", 1, "r", 9, 8, "")},
		{"commit with 5,000 bytes of metadata", commit(group, "me", 1, "r", 0, 8, strings.Repeat("x", 5000))},
		{"fetch a committed offset", committed(group, 0)},
		{"fetch an uncommitted offset", committed(group, 1)},
		{"fetch offsets of a missing group", committed("missing", 0)},
		{"describe the group", describeGroup(group)},
		{"describe a missing group", describeGroup("missing")},
		{"list groups", listGroups()},
		{"list groups that are empty", listGroups("Empty")},
		{"delete the group while it has members", deleteGroup(group)},
		{"delete an offset while the topic is subscribed", deleteOffset(group, "r")},
		{"leave as an unknown member", leave(group, "stranger")},
		{"leave", leave(group, "me")},
		{"leave a missing group", leave("missing", "me")},
		{"describe the group after that", describeGroup(group)},
		{"commit without membership", commit(group, "", -1, "r", 0, 9, "")},
		{"commit without membership to a new group", commit("simple", "", -1, "r", 0, 9, "")},
		{"commit without membership to a group without a name", commit("", "", -1, "r", 0, 9, "")},
		{"fetch offsets of a group without a name", committed("", 0)},
		{"commit for a topic by its id", byID("ids", func(p *peer) [16]byte { return p.await("r", 2).TopicID })},
		{"commit for an id that no topic has", byID("ids", func(*peer) [16]byte { return [16]byte{1} })},
		{"describe the new group", describeGroup("simple")},
		{"delete an offset", deleteOffset(group, "r")},
		{"delete an offset of a missing group", deleteOffset("missing", "r")},
		{"delete the group", deleteGroup(group)},
		{"delete it again", deleteGroup(group)},
	}
}
