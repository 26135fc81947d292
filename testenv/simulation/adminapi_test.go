package simulation

// The admin API on a node that has to forward every request.

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
)

// Node c has no replica, is not the controller, and receives every request.
func TestAdminAPIOnAnyNode(t *testing.T) {
	const token, readOnly = "0123456789abcdef0123456789abcdef", "fedcba9876543210fedcba9876543210"
	tokens := filepath.Join(t.TempDir(), "tokens")
	threeNodes(t, nil, func(w *world, a, b, c *machine) {
		w.must(os.WriteFile(tokens, []byte(token+" admin ops\n"+readOnly+" read\n"), 0o600))
		w.stopNodes(a, b, c) // the health check of the first start has no token
		w.tune = func(c *gateway.Config) {
			defaults(c)
			c.Admin.TokenFile = tokens
		}
		w.startNodes(a)
		w.startNodes(b, c)
		w.createAssigned("t", nil, []*machine{a}, []*machine{b})
		api, ctx := c.admin().WithToken(token), w.ctx
		w.await("the topic", func() bool { return len(checked(api.Topics(ctx))(w)) == 1 })

		ends := w.checkForwardedRecords(api)

		w.rejected(api.WithToken(readOnly).Roll(ctx, "t", 1), "admin scope")
		w.must(api.Roll(ctx, "t", 1))
		w.must(api.Copy(ctx, "t", 1, true))
		w.retry("the audit log", func() error { return containing(b.logged(), "RollActiveSegment", "ops") })
		topic := checked(api.Topic(ctx, "t"))(w)
		w.equal([]int64{topic.Detail[0].LogEnd, topic.Detail[1].RemoteEnd}, ends)
		w.equal(topic.Assignments[1].Leader, b.id)
		cost := checked(api.Cost(ctx))(w).Topics[0]
		w.require(cost.Writes > 0 && cost.StoredBytes > topic.Detail[1].RemoteBytes,
			"the cost lacks the upload: %+v", cost)
		w.equal(checked(api.Sweep(ctx, true, false))(w).Objects, 2)
		effects := checked(api.CheckConfigs(ctx, "t", changesTo(settings{"retention.bytes": "0"})))(w)
		w.equal(effects[len(effects)-1].NewLogStart, ends[1])
		w.must(api.AlterConfigs(ctx, "t", changesTo(settings{"strandline.retention.policy": "time-size"})))
		w.equal(checked(api.TopicPolicy(ctx, "t"))(w).Partitions[1].Error, "")

		w.checkForwardedGroups(api, ends[0])

		plan := checked(api.Purge(ctx, "t", admin.Purge{DryRun: true}))(w).Partitions
		w.equal(plan[1].HighWatermark, ends[1])
		purge := admin.Purge{Confirm: true, Partitions: []admin.History{plan[0].History, plan[1].History}}
		checked(api.Purge(ctx, "t", purge))(w)
		for index := range int32(2) {
			w.equal(checked(api.ProduceTo(ctx, "t", index, admin.Record{}))(w)[0].Offset, 0)
		}

		w.switchTopic(api)
		logEnd := func() any { return checked(api.SwitchStatus(ctx, "t"))(w).Partitions[1].LogEnd }
		w.awaitEqual("the log end", logEnd, 1)

		w.createOn("lone", nil, b)
		w.stopNodes(b)
		w.retry("an offline leader", func() error { return containing(api.Roll(ctx, "lone", 0), "node 2 is offline") })
		w.equal(checked(api.Topic(ctx, "lone"))(w).Detail[0].State, "offline")
		w.must(containing(checked(api.Ready(ctx))(w).Warnings, "node 2 is offline", "1 of 3 partitions has no leader"))
	})
}

// checkForwardedRecords writes to both partitions of topic t, and returns their log end offsets.
func (w *world) checkForwardedRecords(api *admin.Client) (ends [2]int64) {
	var records []admin.Record
	headers := []admin.Header{{Key: "h", Value: []byte{0xff}}}
	for i := range 20 {
		records = append(records, admin.Record{Key: fmt.Append(nil, "k", i), Headers: headers})
	}
	large := admin.Record{Key: []byte("large"), Value: make([]byte, 2<<20)}
	_, err := api.Produce(w.ctx, "t", append(records, large)...)
	w.rejected(err, "too large")
	for _, written := range checked(api.Produce(w.ctx, "t", records...))(w) {
		w.equal(written.Offset, ends[written.Partition]) // the rejected request wrote nothing
		ends[written.Partition]++
	}
	ends[checked(api.Produce(w.ctx, "t", admin.Record{}))(w)[0].Partition]++
	first := checked(api.Poll(w.ctx, "t", 1, admin.Poll{Strategy: "first"}))(w).Records[0]
	w.require(first.Value == nil, "the tombstone has the value %q", first.Value)
	w.equal(first.Headers, headers)
	return ends
}

// checkForwardedGroups uses one group on each of the three coordinators to read partition 0 of topic t.
func (w *world) checkForwardedGroups(api *admin.Client, end int64) {
	var groups [nodes]string
	for i := range 20 {
		name := fmt.Sprint("g", i)
		groups[control.SlotOf(name)%nodes] = name
	}
	for i, name := range groups {
		find := &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: name}
		for _, m := range w.machines {
			w.awaitEqual("a coordinator", func() any { return ask[*kmsg.FindCoordinatorResponse](m, find).NodeID }, i+1)
		}
	}
	for _, name := range groups {
		reader := admin.Reader{Group: name}
		polled := checked(api.Poll(w.ctx, "t", 0, admin.Poll{Group: name, Count: 2, AutoCommit: true}))(w)
		w.equal(checked(api.Group(w.ctx, name))(w).Offsets[0].Lag, end-2)
		w.must(api.ForgetProgress(w.ctx, "t", 0, reader))
		w.require(checked(api.Progress(w.ctx, "t", 0, reader))(w).LastPolled == nil, "%s still has its progress", name)
		w.must(api.SetProgress(w.ctx, "t", 0, reader, polled.HistoryGen, 1))
		moved := checked(api.Reset(w.ctx, name, admin.Reset{To: new(admin.Latest), Confirm: true}))(w).Offsets[0]
		w.equal([]int64{moved.Was, moved.Is}, []int64{1, end})
	}
	w.equal(len(checked(api.Groups(w.ctx))(w)), nodes)

	coordinator, name := w.machines[1], groups[1]
	joined := ask[*kmsg.JoinGroupResponse](coordinator, &kmsg.JoinGroupRequest{
		Version: 3, Group: name, SessionTimeoutMillis: 6000, RebalanceTimeoutMillis: 6000, ProtocolType: "consumer",
		Protocols: []kmsg.JoinGroupRequestProtocol{{
			Name: "range", Metadata: (&kmsg.ConsumerMemberMetadata{Topics: []string{"t"}}).AppendTo(nil),
		}},
	})
	w.must(kerr.ErrorForCode(joined.ErrorCode))
	member := kmsg.SyncGroupRequest{Group: name, Generation: joined.Generation, MemberID: joined.MemberID}
	w.must(kerr.ErrorForCode(ask[*kmsg.SyncGroupResponse](coordinator, &member).ErrorCode))
	_, err := api.Poll(w.ctx, "t", 0, admin.Poll{Group: name, AutoCommit: true})
	w.rejected(err, "the group has members")
	leave := &kmsg.LeaveGroupRequest{Group: name, MemberID: joined.MemberID}
	w.must(kerr.ErrorForCode(ask[*kmsg.LeaveGroupResponse](coordinator, leave).ErrorCode))
}
