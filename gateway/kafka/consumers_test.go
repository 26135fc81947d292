package kafka

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/tiers"
)

// heartbeatRequest returns the heartbeat of a member that subscribes to the topic known and owns
// nothing.
func heartbeatRequest(group, member string, epoch int32) *kmsg.ConsumerGroupHeartbeatRequest {
	r := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	r.Version, r.Group, r.MemberID, r.MemberEpoch = 1, group, member, epoch
	r.RebalanceTimeoutMillis, r.SubscribedTopicNames = 30_000, []string{"known"}
	r.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	return r
}

func owned(topic tiers.TopicID, ps ...int32) []kmsg.ConsumerGroupHeartbeatRequestTopic {
	return []kmsg.ConsumerGroupHeartbeatRequestTopic{{TopicID: topic, Partitions: ps}}
}

// TestConsumersOverTheWire: the life of two members in every version, as clients see it.
func TestConsumersOverTheWire(t *testing.T) {
	for v := range int16(2) {
		r := newRig(t, Limits{})
		defer r.stop()
		topic := r.node.create(t, "known", 2)
		c := r.tcp()
		defer c.nc.Close()
		beat := func(req *kmsg.ConsumerGroupHeartbeatRequest, code int16, want ...int32) *kmsg.ConsumerGroupHeartbeatResponse {
			t.Helper()
			req.Version = v
			got := roundTrip[*kmsg.ConsumerGroupHeartbeatResponse](c, req)
			if got.ErrorCode != code || (code != 0) != (got.ErrorMessage != nil) {
				t.Fatalf("v%d: %+v, want code %d", v, got, code)
			}
			if code != 0 {
				return got
			}
			var ps []int32
			if got.Assignment != nil && len(got.Assignment.Topics) == 1 && got.Assignment.Topics[0].TopicID == topic.ID {
				ps = got.Assignment.Topics[0].Partitions
			}
			if !slices.Equal(ps, want) || got.HeartbeatIntervalMillis != 5000 || *got.MemberID == "" {
				t.Fatalf("v%d: %+v with %+v, want %v", v, got, got.Assignment, want)
			}
			return got
		}
		join := heartbeatRequest("g", "", 0)
		if v == 1 {
			beat(join, codeInvalidRequest)
			join.MemberID = "a"
		}
		a := *beat(join, 0, 0, 1).MemberID
		if got := beat(heartbeatRequest("g", "b", 0), 0); got.Assignment == nil || len(got.Assignment.Topics) != 0 || got.MemberEpoch != 2 {
			t.Fatalf("v%d: b joined: %+v with %+v", v, got, got.Assignment)
		}
		has := heartbeatRequest("g", a, 1)
		has.Topics = owned(topic.ID, 0, 1)
		beat(has, 0, 0)
		has.Topics = owned(topic.ID, 0)
		if got := beat(has, 0, 0); got.MemberEpoch != 2 {
			t.Fatalf("v%d: a is in epoch %d", v, got.MemberEpoch)
		}
		beat(heartbeatRequest("g", "b", 2), 0, 1)
		quiet := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		quiet.Group, quiet.MemberID, quiet.MemberEpoch = "g", "b", 2
		if got := beat(quiet, 0); got.Assignment != nil {
			t.Fatalf("v%d: an unchanged assignment was sent again: %+v", v, got.Assignment)
		}
		beat(heartbeatRequest("g", "b", 7), 110)
		beat(heartbeatRequest("g", "c", 2), 25)
		wrong := heartbeatRequest("g", "c", 0)
		wrong.ServerAssignor = new("sticky")
		beat(wrong, 112)
		if v == 1 {
			wrong.ServerAssignor, wrong.SubscribedTopicRegex = nil, new("(")
			beat(wrong, 128)
		}
		describeConsumers(t, c, v, topic.ID, a)
		beat(heartbeatRequest("g", a, -1), 0)
		beat(heartbeatRequest("g", a, 2), 25)
	}
}

func describeConsumers(t *testing.T, c *client, v int16, topic tiers.TopicID, a string) {
	t.Helper()
	req := kmsg.NewPtrConsumerGroupDescribeRequest()
	req.Version, req.Groups = v, []string{"g", "none"}
	got := roundTrip[*kmsg.ConsumerGroupDescribeResponse](c, req)
	if len(got.Groups) != 2 || got.Groups[1].ErrorCode != codeGroupNotFound {
		t.Fatalf("v%d: %+v", v, got)
	}
	g := got.Groups[0]
	if g.State != "Stable" || g.Epoch != 2 || g.AssignmentEpoch != 2 || g.AssignorName != "uniform" || len(g.Members) != 2 {
		t.Fatalf("v%d: %+v", v, g)
	}
	for _, m := range g.Members {
		index := int32(1)
		if m.MemberID == a {
			index = 0
		}
		for _, is := range []kmsg.Assignment{m.Assignment, m.TargetAssignment} {
			if ps := is.TopicPartitions; len(ps) != 1 || ps[0].Topic != "known" || ps[0].TopicID != topic || !slices.Equal(ps[0].Partitions, []int32{index}) {
				t.Errorf("v%d: %s has %+v", v, m.MemberID, ps)
			}
		}
		if m.MemberEpoch != 2 || m.ClientHost != "/127.0.0.1" || m.ClientID != "test" || !slices.Equal(m.SubscribedTopics, []string{"known"}) || v == 1 && m.MemberType != 1 {
			t.Errorf("v%d: %+v", v, m)
		}
	}
}

// TestBothProtocols: a group keeps its protocol while it has members, and members of the other
// protocol get Kafka's error codes. Admin requests work for both.
func TestBothProtocols(t *testing.T) {
	r := newRig(t, Limits{})
	defer r.stop()
	r.node.create(t, "known", 1)
	r.live()
	c := r.tcp()
	defer c.nc.Close()
	code := func(what string, got, want int16) {
		t.Helper()
		if got != want {
			t.Errorf("%s: code %d, want %d", what, got, want)
		}
	}
	code("the newer protocol in a classic group", roundTrip[*kmsg.ConsumerGroupHeartbeatResponse](c, heartbeatRequest("live", "n", 0)).ErrorCode, 69)
	join := joinRequest("live-too")
	join.Version = 3
	code("the classic protocol in a newer group", roundTrip[*kmsg.JoinGroupResponse](c, join).ErrorCode, 23)
	beat := kmsg.NewPtrHeartbeatRequest()
	beat.Group, beat.MemberID, beat.Generation = "live-too", "n", 1
	code("a classic heartbeat of a newer member", roundTrip[*kmsg.HeartbeatResponse](c, beat).ErrorCode, 25)

	for _, version := range []int16{5, 6} {
		describe := kmsg.NewPtrDescribeGroupsRequest()
		describe.Version, describe.Groups = version, []string{"live-too"}
		g := roundTrip[*kmsg.DescribeGroupsResponse](c, describe).Groups[0]
		code("describe as a classic group", g.ErrorCode, map[int16]int16{5: 0, 6: 69}[version])
		if g.State != "Dead" {
			t.Errorf("v%d: %s", version, g.State)
		}
	}
	for kind, want := range map[string]string{"Consumer": "live-too", "classic": "live"} {
		list := kmsg.NewPtrListGroupsRequest()
		list.Version, list.TypesFilter = 5, []string{kind}
		gs := roundTrip[*kmsg.ListGroupsResponse](c, list).Groups
		if len(gs) != 1 || gs[0].Group != want || gs[0].GroupState != "Stable" || gs[0].ProtocolType != "consumer" {
			t.Errorf("of type %s: %+v", kind, gs)
		}
	}
	deletion := kmsg.NewPtrDeleteGroupsRequest()
	deletion.Groups = []string{"live-too"}
	code("delete with members", roundTrip[*kmsg.DeleteGroupsResponse](c, deletion).Groups[0].ErrorCode, 68)
	code("leave", roundTrip[*kmsg.ConsumerGroupHeartbeatResponse](c, heartbeatRequest("live-too", "n", -1)).ErrorCode, 0)
	gone := kmsg.NewPtrConsumerGroupDescribeRequest()
	gone.Groups = []string{"live-too"}
	if g := roundTrip[*kmsg.ConsumerGroupDescribeResponse](c, gone).Groups[0]; g.ErrorCode != 0 || g.State != "Empty" || len(g.Members) != 0 {
		t.Errorf("once it is empty: %+v", g)
	}
	code("the classic protocol once it is empty", roundTrip[*kmsg.JoinGroupResponse](c, join).ErrorCode, 0)
}

// TestConsumersOffsets: members commit and fetch in their epoch, others not at all.
func TestConsumersOffsets(t *testing.T) {
	r := newRig(t, Limits{})
	defer r.stop()
	r.node.create(t, "known", 1)
	r.live()
	c := r.tcp()
	defer c.nc.Close()
	for _, x := range []struct {
		member        string
		epoch         int32
		commit, fetch int16
	}{
		{"n", 1, 0, 0}, {"n", 0, 113, 113}, {"n", 2, 113, 113}, {"x", 1, 25, 25}, {"", -1, 25, 25},
	} {
		commit := commitRequest(9, commitPart(0, 5, -1, ""))
		commit.Group, commit.MemberID, commit.Generation = "live-too", x.member, x.epoch
		if got := roundTrip[*kmsg.OffsetCommitResponse](c, commit).Topics[0].Partitions[0].ErrorCode; got != x.commit {
			t.Errorf("commit of %q in %d: code %d, want %d", x.member, x.epoch, got, x.commit)
		}
		fetch := kmsg.NewPtrOffsetFetchRequest()
		g := kmsg.NewOffsetFetchRequestGroup()
		g.Group, g.MemberID, g.MemberEpoch = "live-too", &x.member, x.epoch
		fetch.Version, fetch.Groups = 9, []kmsg.OffsetFetchRequestGroup{g}
		if got := roundTrip[*kmsg.OffsetFetchResponse](c, fetch).Groups[0]; got.ErrorCode != x.fetch || got.ErrorCode == 0 && got.Topics[0].Partitions[0].Offset != 5 {
			t.Errorf("fetch of %q in %d: %+v, want %d", x.member, x.epoch, got, x.fetch)
		}
	}
	fetch := kmsg.NewPtrOffsetFetchRequest()
	g := kmsg.NewOffsetFetchRequestGroup()
	g.Group = "live-too"
	fetch.Version, fetch.Groups = 9, []kmsg.OffsetFetchRequestGroup{g}
	if got := roundTrip[*kmsg.OffsetFetchResponse](c, fetch).Groups[0]; got.ErrorCode != 0 || len(got.Topics) != 1 {
		t.Errorf("a tool that is no member: %+v", got)
	}
}
