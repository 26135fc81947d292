package kafka

import (
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"
)

// side is a broker with consumers of one group, each with a connection of its own.
type side struct {
	addr    string
	group   string
	members []*wireMember
}

type wireMember struct {
	c          *client
	id         string
	generation int32
	leader     bool
}

func (s *side) dial(t testing.TB) *client {
	t.Helper()
	nc, err := net.Dial("tcp", s.addr)
	if err != nil {
		t.Fatal(err)
	}
	return &client{t: t, nc: nc}
}

// join adds a new member, and the others rejoin when their heartbeats require it. It returns all
// responses, without the member IDs.
func (s *side) join(t testing.TB) string {
	t.Helper()
	m := &wireMember{c: s.dial(t)}
	req := joinRequest(s.group)
	req.Version = 7
	first := roundTrip[*kmsg.JoinGroupResponse](m.c, req)
	req.MemberID = first.MemberID
	s.members = append(s.members, m)
	out := fmt.Sprintln(first.ErrorCode)
	corr := make([]int32, len(s.members))
	last := len(s.members) - 1
	corr[last] = m.c.send(req)
	for i, o := range s.members[:last] {
		beat := kmsg.NewPtrHeartbeatRequest()
		beat.Version, beat.Group, beat.MemberID, beat.Generation = 3, s.group, o.id, o.generation
		for code := int16(0); code != 27; { // it may take a moment until the join has arrived
			code = roundTrip[*kmsg.HeartbeatResponse](o.c, beat).ErrorCode
		}
		again := joinRequest(s.group)
		again.Version, again.MemberID = 7, o.id
		corr[i] = o.c.send(again)
	}
	for i, o := range s.members {
		got := o.c.receive(req, corr[i]).(*kmsg.JoinGroupResponse)
		o.id, o.generation, o.leader = got.MemberID, got.Generation, got.LeaderID == got.MemberID
		out += fmt.Sprintln(got.ErrorCode, got.Generation, *got.Protocol, o.leader, len(got.Members))
	}
	return out + s.sync()
}

func (s *side) sync() string {
	out := ""
	corr := make([]int32, len(s.members))
	req := kmsg.NewPtrSyncGroupRequest()
	for i, m := range s.members {
		r := kmsg.NewPtrSyncGroupRequest()
		r.Version, r.Group, r.MemberID, r.Generation = 4, s.group, m.id, m.generation
		if m.leader {
			for j, o := range s.members {
				r.GroupAssignment = append(r.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{MemberID: o.id, MemberAssignment: fmt.Append(nil, "part ", j)})
			}
		}
		corr[i] = m.c.send(r)
	}
	req.Version = 4
	for i, m := range s.members {
		got := m.c.receive(req, corr[i]).(*kmsg.SyncGroupResponse)
		out += fmt.Sprintln(got.ErrorCode, string(got.MemberAssignment))
	}
	return out
}

// probe sends a request with a possibly wrong member identity, and describes the response.
func (s *side) probe(c *client, what, who int, generation int32) string {
	id, is := "unknown", int32(1)
	if who < len(s.members) {
		id, is = s.members[who].id, s.members[who].generation
	}
	is += generation
	switch what {
	case 0:
		r := kmsg.NewPtrHeartbeatRequest()
		r.Version, r.Group, r.MemberID, r.Generation = 3, s.group, id, is
		return fmt.Sprint("heartbeat ", roundTrip[*kmsg.HeartbeatResponse](c, r).ErrorCode)
	case 1:
		r := commitRequest(7, commitPart(0, 5, -1, ""))
		r.Group, r.MemberID, r.Generation = s.group, id, is
		return fmt.Sprint("commit ", roundTrip[*kmsg.OffsetCommitResponse](c, r).Topics[0].Partitions[0].ErrorCode)
	case 2:
		r := commitRequest(7, commitPart(0, 6, -1, ""))
		r.Group = s.group
		return fmt.Sprint("commit by hand ", roundTrip[*kmsg.OffsetCommitResponse](c, r).Topics[0].Partitions[0].ErrorCode)
	case 3:
		r := kmsg.NewPtrSyncGroupRequest()
		r.Version, r.Group, r.MemberID, r.Generation = 4, s.group, id, is
		got := roundTrip[*kmsg.SyncGroupResponse](c, r)
		return fmt.Sprint("sync ", got.ErrorCode, string(got.MemberAssignment))
	case 4:
		r := kmsg.NewPtrOffsetDeleteRequest()
		r.Group = s.group
		for _, name := range []string{"known", "other"} {
			r.Topics = append(r.Topics, kmsg.OffsetDeleteRequestTopic{Topic: name, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{}}})
		}
		got := roundTrip[*kmsg.OffsetDeleteResponse](c, r)
		out := fmt.Sprint("delete offsets ", got.ErrorCode)
		for _, rt := range got.Topics {
			out += fmt.Sprint(" ", rt.Partitions[0].ErrorCode)
		}
		return out
	case 5:
		r := kmsg.NewPtrDescribeGroupsRequest()
		r.Version, r.Groups = 5, []string{s.group}
		got := roundTrip[*kmsg.DescribeGroupsResponse](c, r).Groups[0]
		return fmt.Sprint("describe ", got.ErrorCode, got.State, got.ProtocolType, got.Protocol, len(got.Members))
	case 6:
		r := kmsg.NewPtrDeleteGroupsRequest()
		r.Groups = []string{s.group}
		return fmt.Sprint("delete ", roundTrip[*kmsg.DeleteGroupsResponse](c, r).Groups[0].ErrorCode)
	}
	return ""
}

// leave removes all members, in reverse join order.
func (s *side) leave() string {
	out := ""
	for _, m := range slices.Backward(s.members) {
		r := kmsg.NewPtrLeaveGroupRequest()
		r.Version, r.Group, r.Members = 3, s.group, []kmsg.LeaveGroupRequestMember{{MemberID: m.id}}
		got := roundTrip[*kmsg.LeaveGroupResponse](m.c, r)
		out += fmt.Sprintln(got.ErrorCode, got.Members[0].ErrorCode)
		_ = m.c.nc.Close() // no further requests follow
	}
	s.members = nil
	return out
}

// TestGroupsRespondAsKfakeDoes: joins, leaves and requests from current, outdated and unknown
// members get the same responses as from franz-go's kfake broker.
func TestGroupsRespondAsKfakeDoes(t *testing.T) {
	fake, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "known", "other"))
	if err != nil {
		t.Fatal(err)
	}
	defer fake.Close()
	r := newRig(t, Limits{})
	defer r.stop()
	r.node.create(t, "known", 1)
	r.node.create(t, "other", 1)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	go func() {
		for nc, err := ln.Accept(); err == nil; nc, err = ln.Accept() {
			r.srv.admit(nc, r.at)
		}
	}()
	n := 0
	rapid.Check(t, func(rt *rapid.T) {
		n++
		group := fmt.Sprint("g", n, "-", time.Now().UnixNano())
		sides := [2]*side{{addr: ln.Addr().String(), group: group}, {addr: fake.ListenAddrs()[0], group: group}}
		cs := [2]*client{sides[0].dial(t), sides[1].dial(t)}
		defer func() { _, _ = cs[0].nc.Close(), cs[1].nc.Close() }()
		both := func(f func(i int, s *side) string) {
			if ours, theirs := f(0, sides[0]), f(1, sides[1]); ours != theirs {
				rt.Fatalf("with %d members: ours\n%s\nkfake's\n%s", len(sides[0].members), ours, theirs)
			}
		}
		both(func(_ int, s *side) string { return s.join(t) })
		for range rapid.IntRange(1, 12).Draw(rt, "steps") {
			switch step := rapid.IntRange(0, 11).Draw(rt, "step"); {
			case step < 2 && len(sides[0].members) < 3:
				both(func(_ int, s *side) string { return s.join(t) })
			case step == 2:
				both(func(_ int, s *side) string { return s.leave() })
			case step > 4 && (step < 11 || len(sides[0].members) > 0):
				if step == 6 && len(sides[0].members) == 0 {
					continue // ours is Kafka's UNKNOWN_MEMBER_ID, kfake returns ILLEGAL_GENERATION
				}
				who, generation := rapid.IntRange(0, 3).Draw(rt, "who"), int32(rapid.IntRange(-1, 1).Draw(rt, "generation"))
				both(func(i int, s *side) string { return s.probe(cs[i], step-5, who, generation) })
			}
		}
		both(func(_ int, s *side) string { return s.leave() })
	})
}
