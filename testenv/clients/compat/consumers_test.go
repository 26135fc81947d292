package compat

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// consumer is a member with group.protocol=consumer, as its broker knows it.
type consumer struct {
	epoch int32
	has   []kmsg.ConsumerGroupHeartbeatRequestTopic
}

func (c *consumer) count() (n int) {
	for _, t := range c.has {
		n += len(t.Partitions)
	}
	return n
}

// consumers are the members of both brokers' groups, by name.
type consumers map[*peer]map[string]*consumer

func (cs consumers) of(p *peer, name string) *consumer {
	if cs[p] == nil {
		cs[p] = map[string]*consumer{}
	}
	if cs[p][name] == nil {
		cs[p][name] = &consumer{has: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}
	}
	return cs[p][name]
}

// fullHeartbeat returns a heartbeat with all fields set.
func (cs consumers) fullHeartbeat(p *peer, group, name string) *kmsg.ConsumerGroupHeartbeatRequest {
	req, c := kmsg.NewPtrConsumerGroupHeartbeatRequest(), cs.of(p, name)
	req.Group, req.MemberID, req.MemberEpoch, req.RebalanceTimeoutMillis = group, name, c.epoch, 10_000
	req.SubscribedTopicNames, req.Topics = []string{"shared"}, c.has
	return req
}

// beat makes a member report its partitions and apply the assignment that it receives.
func (cs consumers) beat(p *peer, group, name string, change ...func(*kmsg.ConsumerGroupHeartbeatRequest)) *kmsg.ConsumerGroupHeartbeatResponse {
	req, c := cs.fullHeartbeat(p, group, name), cs.of(p, name)
	for _, f := range change {
		f(req)
	}
	r := roundTrip[*kmsg.ConsumerGroupHeartbeatResponse](p, req)
	if r.ErrorCode != 0 {
		return r
	}
	c.epoch = r.MemberEpoch
	if r.Assignment != nil {
		c.has = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		for _, t := range r.Assignment.Topics {
			c.has = append(c.has, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: t.TopicID, Partitions: t.Partitions})
		}
	}
	return r
}

// share sends the members' heartbeats in turn until all four partitions are assigned, and returns
// how many each member has.
func (cs consumers) share(group string, names ...string) func(*peer) string {
	return func(p *peer) string {
		for range 10_000 {
			counts, sum := make([]int, len(names)), 0
			for i, name := range names {
				if r := cs.beat(p, group, name); r.ErrorCode != 0 {
					return name + ": " + deref(r.ErrorMessage)
				}
				counts[i] = cs.of(p, name).count()
				sum += counts[i]
			}
			if slices.Sort(counts); sum == 4 && counts[0] > 0 {
				return fmt.Sprint("ok, ", counts)
			}
		}
		return "they do not settle"
	}
}

// joins has a member begin.
func (cs consumers) joins(group, name string, change ...func(*kmsg.ConsumerGroupHeartbeatRequest)) func(*peer) string {
	return func(p *peer) string {
		r := cs.beat(p, group, name, change...)
		return orDetail(r.ErrorCode, "%d partitions, again in %d ms", cs.of(p, name).count(), r.HeartbeatIntervalMillis)
	}
}

// beats is one heartbeat that leaves its member as it is.
func (cs consumers) beats(group, name string, change func(*kmsg.ConsumerGroupHeartbeatRequest)) func(*peer) string {
	return func(p *peer) string {
		req := cs.fullHeartbeat(p, group, name)
		change(req)
		r := roundTrip[*kmsg.ConsumerGroupHeartbeatResponse](p, req)
		return orDetail(r.ErrorCode, "told its partitions: %v", r.Assignment != nil)
	}
}

// commits commits for a partition that a member has, in an epoch that is so far from the
// one of who commits.
func (cs consumers) commits(name, has string, ahead int32) func(*peer) string {
	return func(p *peer) string {
		p.notes["member"] = name
		return commit("new", "me", cs.of(p, name).epoch+ahead, "shared", cs.of(p, has).has[0].Partitions[0], 5, "")(p)
	}
}

func (cs consumers) fetches(name *string, ahead int32) func(*peer) string {
	return func(p *peer) string {
		req, g := kmsg.NewPtrOffsetFetchRequest(), kmsg.NewOffsetFetchRequestGroup()
		g.Group, g.MemberID = "new", name
		if name != nil {
			g.MemberEpoch = cs.of(p, *name).epoch + ahead
		}
		req.Groups = append(req.Groups, g)
		r := roundTrip[*kmsg.OffsetFetchResponse](p, req).Groups[0]
		return orDetail(r.ErrorCode, "%d topics", len(r.Topics))
	}
}

func describeConsumers(group string) func(*peer) string {
	return func(p *peer) string {
		req := kmsg.NewPtrConsumerGroupDescribeRequest()
		req.Groups = []string{group}
		r := roundTrip[*kmsg.ConsumerGroupDescribeResponse](p, req).Groups[0]
		out := ""
		for _, m := range r.Members {
			out += fmt.Sprintf("; %s reads %v, type %d, in the group's epoch: %v", m.ClientID, m.SubscribedTopics, m.MemberType, m.MemberEpoch == r.Epoch)
		}
		return orDetail(r.ErrorCode, "%s, assignor %s, epochs alike: %v%s", r.State, r.AssignorName, r.Epoch == r.AssignmentEpoch, out)
	}
}

func listTypes(types ...string) func(*peer) string {
	return func(p *peer) string {
		req := kmsg.NewPtrListGroupsRequest()
		req.TypesFilter = types
		r := roundTrip[*kmsg.ListGroupsResponse](p, req)
		out := ""
		for _, g := range r.Groups {
			out += fmt.Sprintf("%s (%s, %s, %s)", g.Group, g.ProtocolType, g.GroupState, g.GroupType)
		}
		return orDetail(r.ErrorCode, "%s", out)
	}
}

func consumerQuestions() []question {
	type beat = kmsg.ConsumerGroupHeartbeatRequest
	cs := consumers{}
	a, stranger := "a", "stranger"
	return []question{
		{"a topic to share", create("shared", 4, 1)},
		{"join without a member id", cs.beats("new", "x", func(r *beat) { r.MemberID = "" })},
		{"join without a rebalance timeout", cs.beats("new", "x", func(r *beat) { r.RebalanceTimeoutMillis = -1 })},
		{"join with null owned partitions", cs.beats("new", "x", func(r *beat) { r.Topics = nil })},
		{"join with partitions", cs.beats("new", "x", func(r *beat) {
			r.Topics = append(r.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{Partitions: []int32{0}})
		})},
		{"join without topics", cs.beats("new", "x", func(r *beat) { r.SubscribedTopicNames = nil })},
		{"join with an assignor that does not exist", cs.beats("new", "x", func(r *beat) { r.ServerAssignor = new("sticky") })},
		{"join with an invalid pattern", cs.beats("new", "x", func(r *beat) { r.SubscribedTopicRegex = new("(") })},
		{"heartbeat to a group that does not exist", cs.beats("unknown", "x", func(r *beat) { r.MemberEpoch = 3 })},
		{"leave a group that does not exist", cs.beats("unknown", "x", func(r *beat) { r.MemberEpoch = -1 })},
		{"the first member", cs.joins("new", a)},
		{"the second member", cs.joins("new", "b")},
		{"assignment of two members", cs.share("new", a, "b")},
		{"a heartbeat without optional fields", cs.beats("new", a, func(r *beat) { r.RebalanceTimeoutMillis, r.SubscribedTopicNames, r.Topics = -1, nil, nil })},
		{"a heartbeat with all fields", cs.beats("new", a, func(*beat) {})},
		{"a heartbeat from a future epoch", cs.beats("new", a, func(r *beat) { r.MemberEpoch += 5 })},
		{"a heartbeat of an unknown member", cs.beats("new", stranger, func(r *beat) { r.MemberEpoch = 1 })},
		{"an invalid epoch", cs.beats("new", a, func(r *beat) { r.MemberEpoch = -3 })},
		{"commit an assigned partition", cs.commits(a, a, 0)},
		{"commit in a future epoch", cs.commits(a, a, 1)},
		{"commit another member's partition", cs.commits(a, "b", 0)},
		{"commit another member's partition, in the epoch before", cs.commits(a, "b", -1)},
		{"commit as an unknown member of the newer protocol", cs.commits(stranger, a, 1)},
		{"commit without membership while there are consumers", commit("new", "", -1, "shared", 0, 8, "")},
		{"fetch offsets", cs.fetches(&a, 0)},
		{"fetch offsets, in another epoch", cs.fetches(&a, -1)},
		{"fetch offsets, for an unknown member", cs.fetches(&stranger, 1)},
		{"fetch offsets without membership", cs.fetches(nil, 0)},
		{"describe the consumers", describeConsumers("new")},
		{"describe the consumers of a missing group", describeConsumers("missing")},
		{"describe the consumers as a classic group", describeGroup("new")},
		{"list groups of the newer protocol", listTypes("consumer")},
		{"a classic member joins", join("new", "", 10_000, "range")},
		{"a classic heartbeat", heartbeat("new", a, 1)},
		{"delete the group while it has consumers", deleteGroup("new")},
		{"delete an offset while consumers read the topic", deleteOffset("new", "shared")},
		{"a member by pattern joins", cs.joins("new", "p", func(r *beat) { r.SubscribedTopicNames, r.SubscribedTopicRegex = nil, new("sha.*") })},
		{"assignment of three members", cs.share("new", a, "b", "p")},
		{"a static member", cs.joins("static", "s1", func(r *beat) { r.InstanceID = new("i") })},
		{"another with its instance id", cs.beats("static", "s2", func(r *beat) { r.InstanceID = new("i") })},
		{"it leaves temporarily", cs.beats("static", "s1", func(r *beat) { r.InstanceID, r.MemberEpoch = new("i"), -2 })},
		{"it rejoins", cs.joins("static", "s2", func(r *beat) { r.InstanceID = new("i") })},
		{"its previous member id", cs.beats("static", "s1", func(r *beat) { r.InstanceID = new("i") })},
		{"a member that is not static leaves temporarily", cs.beats("new", "b", func(r *beat) { r.MemberEpoch = -2 })},
		{"a consumer leaves", cs.beats("static", "s2", func(r *beat) { r.MemberEpoch = -1 })},
		{"it leaves again", cs.beats("static", "s2", func(r *beat) { r.MemberEpoch = -1 })},
		{"describe a group that had consumers", describeConsumers("static")},
		{"delete a group that had consumers", deleteGroup("static")},
	}
}
