package kafka

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/groups/classic"
	"github.com/strandline-io/strandline/gateway/groups/modern"
	"github.com/strandline-io/strandline/tiers"
)

// live makes the group live, with the member m, which consumes, and live-too with the
// member n, which does so by the newer protocol.
func (r *rig) live() {
	const group, member = "live", "m"
	r.t.Helper()
	j := classic.Join{
		NewID: member, ClientID: "client", Host: "/10.0.0.1", Session: time.Minute, Rebalance: time.Minute,
		ProtocolType: classic.ConsumerProtocol, Protocols: []classic.Protocol{{Name: "range", Metadata: subscribed("known")}},
	}
	got, err := r.srv.groups.Join(r.t.Context(), group, j)
	if err != nil {
		r.t.Fatal(err)
	}
	s := classic.Sync{
		Member: member, Generation: got.Generation, Assignments: map[string][]byte{member: []byte("assigned")},
	}
	if _, err := r.srv.groups.Sync(r.t.Context(), group, s); err != nil {
		r.t.Fatal(err)
	}
	h := modern.Heartbeat{Member: "n", Rebalance: time.Minute, Names: []string{"known"}, Owned: []tiers.PartitionID{}}
	if _, err := r.srv.groups.ConsumerHeartbeat(r.t.Context(), "live-too", h); err != nil {
		r.t.Fatal(err)
	}
}

func subscribed(topics ...string) []byte {
	m := kmsg.NewConsumerMemberMetadata()
	m.Version, m.Topics = 1, topics
	return m.AppendTo(nil)
}

func joinRequest(group string) *kmsg.JoinGroupRequest {
	r := kmsg.NewPtrJoinGroupRequest()
	r.Group, r.SessionTimeoutMillis, r.RebalanceTimeoutMillis, r.ProtocolType = group, 10_000, 30_000, "consumer"
	p := kmsg.NewJoinGroupRequestProtocol()
	p.Name, p.Metadata = "range", subscribed("known")
	r.Protocols = append(r.Protocols, p)
	return r
}

// groupSamples are requests about groups: one that has the member m, and others.
func groupSamples(key int16) (out []kmsg.Request) {
	for _, group := range []string{"live", "live-too", "unknown", ""} {
		switch key {
		case 11:
			dynamic, static, impatient := joinRequest("d"+group), joinRequest("s"+group), joinRequest(group)
			static.InstanceID, impatient.SessionTimeoutMillis = new("i"), 0
			out = append(out, dynamic, static, impatient)
		case 12:
			r := kmsg.NewPtrHeartbeatRequest()
			r.Group, r.MemberID, r.Generation = group, "m", 1
			out = append(out, r)
		case 13:
			r := kmsg.NewPtrLeaveGroupRequest()
			r.Group, r.MemberID = group, "m"
			for _, id := range []string{"m", "x"} {
				m := kmsg.NewLeaveGroupRequestMember()
				m.MemberID = id
				r.Members = append(r.Members, m)
			}
			out = append(out, r)
		case 14:
			r := kmsg.NewPtrSyncGroupRequest()
			r.Group, r.MemberID, r.Generation = group, "m", 1
			out = append(out, r)
		case 15:
			r := kmsg.NewPtrDescribeGroupsRequest()
			r.Groups, r.IncludeAuthorizedOperations = []string{group}, true
			out = append(out, r)
		case 16:
			r := kmsg.NewPtrListGroupsRequest()
			out = append(out, r)
		case 42:
			r := kmsg.NewPtrDeleteGroupsRequest()
			r.Groups = []string{group}
			out = append(out, r)
		case 47:
			r := kmsg.NewPtrOffsetDeleteRequest()
			r.Group = group
			for _, name := range []string{"known", "unknown"} {
				t := kmsg.NewOffsetDeleteRequestTopic()
				t.Topic, t.Partitions = name, []kmsg.OffsetDeleteRequestTopicPartition{{Partition: 0}}
				r.Topics = append(r.Topics, t)
			}
			out = append(out, r)
		case 68:
			r := heartbeatRequest(group, "m", 0)
			r.SubscribedTopicNames = append(r.SubscribedTopicNames, "unknown")
			out = append(out, r, heartbeatRequest(group, "m", 1), heartbeatRequest(group, "x", -1))
		case 69:
			r := kmsg.NewPtrConsumerGroupDescribeRequest()
			r.Groups, r.IncludeAuthorizedOperations = []string{group}, true
			out = append(out, r)
		}
	}
	return out
}

// TestGroupOverTheWire: the life of a member in every version, as a client sees it.
func TestGroupOverTheWire(t *testing.T) {
	for v := int16(0); v <= 9; v++ {
		t.Run(fmt.Sprint("v", v), func(t *testing.T) {
			r := newRig(t, Limits{})
			defer r.stop()
			r.node.create(t, "known", 1)
			c := r.tcp()
			defer c.nc.Close()
			join := joinRequest("g")
			join.Version = v
			got := roundTrip[*kmsg.JoinGroupResponse](c, join)
			if v >= 4 {
				if got.ErrorCode != 79 || !strings.HasPrefix(got.MemberID, "test-") {
					t.Fatalf("without an id: %+v", got)
				}
				join.MemberID = got.MemberID
				got = roundTrip[*kmsg.JoinGroupResponse](c, join)
			}
			if got.ErrorCode != 0 || got.Generation != 1 || got.LeaderID != got.MemberID || *got.Protocol != "range" || len(got.Members) != 1 ||
				string(got.Members[0].ProtocolMetadata) != string(subscribed("known")) {
				t.Fatalf("joined: %+v", got)
			}
			id := got.MemberID
			sync := kmsg.NewPtrSyncGroupRequest()
			sync.Version, sync.Group, sync.MemberID, sync.Generation = min(v, 5), "g", id, 1
			sync.GroupAssignment = []kmsg.SyncGroupRequestGroupAssignment{{MemberID: id, MemberAssignment: []byte("all")}}
			if v >= 5 {
				sync.ProtocolType, sync.Protocol = new("consumer"), new("range")
			}
			if s := roundTrip[*kmsg.SyncGroupResponse](c, sync); s.ErrorCode != 0 || string(s.MemberAssignment) != "all" {
				t.Fatalf("synced: %+v", s)
			}
			beat := kmsg.NewPtrHeartbeatRequest()
			beat.Version, beat.Group, beat.MemberID, beat.Generation = min(v, 4), "g", id, 1
			if code := roundTrip[*kmsg.HeartbeatResponse](c, beat).ErrorCode; code != 0 {
				t.Errorf("heartbeat: %d", code)
			}
			commit := commitRequest(max(v, 1), commitPart(0, 7, -1, ""))
			for generation, want := range map[int32]int16{1: 0, 0: 22, -1: 22} {
				commit.MemberID, commit.Generation = id, generation
				if code := roundTrip[*kmsg.OffsetCommitResponse](c, commit).Topics[0].Partitions[0].ErrorCode; code != want {
					t.Errorf("commit in generation %d: %d, want %d", generation, code, want)
				}
			}
			leave := kmsg.NewPtrLeaveGroupRequest()
			leave.Version, leave.Group, leave.MemberID, leave.Members = min(v, 5), "g", id, []kmsg.LeaveGroupRequestMember{{MemberID: id}}
			for _, want := range []int16{0, 25} {
				l := roundTrip[*kmsg.LeaveGroupResponse](c, leave)
				if len(l.Members) > 0 {
					l.ErrorCode = l.Members[0].ErrorCode
				}
				if l.ErrorCode != want {
					t.Errorf("leave: %+v, want %d", l, want)
				}
			}
		})
	}
}

func TestDescribeAndListGroups(t *testing.T) {
	r := newRig(t, Limits{})
	defer r.stop()
	r.node.create(t, "known", 1)
	r.live()
	c := r.pipe()
	defer c.nc.Close()
	c.do(commitRequest(5, commitPart(0, 10, 0, "")))
	describe := kmsg.NewPtrDescribeGroupsRequest()
	describe.Groups = []string{"live", "g", "unknown"}
	for v := int16(0); v <= 6; v++ {
		describe.Version = v
		gs := roundTrip[*kmsg.DescribeGroupsResponse](c, describe).Groups
		live := gs[0]
		if live.State != "Stable" || live.Protocol != "range" || len(live.Members) != 1 || string(live.Members[0].MemberAssignment) != "assigned" ||
			live.Members[0].ClientHost != "/10.0.0.1" || gs[1].State != "Empty" || gs[1].ErrorCode != 0 {
			t.Errorf("v%d: %+v", v, gs)
		}
		want := int16(0)
		if v >= 6 {
			want = 69
		}
		if gs[2].State != "Dead" || gs[2].ErrorCode != want {
			t.Errorf("v%d: a group that is not there: %+v", v, gs[2])
		}
	}
	list := kmsg.NewPtrListGroupsRequest()
	list.Version = 5
	for _, f := range []struct {
		states, types []string
		want          string
	}{
		{nil, nil, "g Empty classic,live Stable classic,live-too Stable consumer"},
		{[]string{"stable"}, []string{"classic"}, "live Stable classic"},
		{nil, []string{"consumer"}, "live-too Stable consumer"},
		{[]string{"Empty"}, []string{"Classic"}, "g Empty classic"},
	} {
		list.StatesFilter, list.TypesFilter = f.states, f.types
		var got []string
		for _, g := range roundTrip[*kmsg.ListGroupsResponse](c, list).Groups {
			got = append(got, g.Group+" "+g.GroupState+" "+g.GroupType)
		}
		if strings.Join(got, ",") != f.want {
			t.Errorf("states %v, types %v: %v", f.states, f.types, got)
		}
	}
	del := kmsg.NewPtrDeleteGroupsRequest()
	del.Groups = describe.Groups
	for i, g := range roundTrip[*kmsg.DeleteGroupsResponse](c, del).Groups {
		if want := []int16{68, 0, 69}[i]; g.ErrorCode != want {
			t.Errorf("delete %s: %d, want %d", g.Group, g.ErrorCode, want)
		}
	}
}
