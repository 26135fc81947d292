package multinode

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
)

// result fails the test if a call returns an error: result(f())(r).
func result[T any](value T, err error) func(*rig) T {
	return func(r *rig) T {
		r.t.Helper()
		r.must(err)
		return value
	}
}

func (r *rig) equal(what string, got, want any) {
	r.t.Helper()
	if !reflect.DeepEqual(got, want) {
		r.t.Fatalf("%s: got %+v, want %+v", what, got, want)
	}
}

func (r *rig) contains(text string, parts ...string) {
	r.t.Helper()
	for _, part := range parts {
		if !strings.Contains(strings.Join(strings.Fields(text), " "), part) {
			r.t.Fatalf("%q is not in:\n%s", part, text)
		}
	}
}

// stableLease keeps a busy machine from causing elections in tests that expect none.
const stableLease = "STRANDLINE_CLUSTER_LEASE=60s"

// Node 3 has no replica, and receives every request.
func TestAdminAPIOnAnyNode(t *testing.T) {
	t.Parallel()
	const token, readOnly = "0123456789abcdef0123456789abcdef", "fedcba9876543210fedcba9876543210"
	tokens := filepath.Join(t.TempDir(), "tokens")
	r := newRig(t, stableLease, "STRANDLINE_ADMIN_TOKEN_FILE="+tokens)
	r.must(os.WriteFile(tokens, []byte(token+" admin ops\n"+readOnly+" read\n"), 0o600))
	r.start(1)
	r.start(2, 3)
	r.create("t", [][]int32{{1}, {2}})
	api, ctx := r.admin(3).WithToken(token), r.ctx()

	var records []client.Record
	for _, key := range values("k", 0, 20) {
		records = append(records, client.Record{Key: []byte(key), Headers: []client.Header{{Key: "h", Value: []byte{0xff}}}})
	}
	_, err := api.Produce(ctx, "t", append(records, client.Record{Key: []byte("large"), Value: make([]byte, 2<<20)})...)
	r.rejected(err, "too large")
	ends := map[int32]int64{}
	for _, w := range result(api.Produce(ctx, "t", records...))(r) {
		r.equal("offset after a rejected request", w.Offset, ends[w.Partition])
		ends[w.Partition]++
	}
	ends[result(api.Produce(ctx, "t", client.Record{}))(r)[0].Partition]++
	first := result(api.Poll(ctx, "t", 1, client.Poll{Strategy: "first"}))(r).Records[0]
	r.equal("tombstone and headers", []any{first.Value, first.Headers}, []any{[]byte(nil), records[0].Headers})

	r.rejected(api.WithToken(readOnly).Roll(ctx, "t", 1), "admin scope")
	r.must(api.Roll(ctx, "t", 1))
	r.must(api.Copy(ctx, "t", 1, true))
	r.awaitLog(2, "RollActiveSegment", "ops")
	topic := result(api.Topic(ctx, "t"))(r)
	r.equal("offsets", []int64{topic.Detail[0].LogEnd, topic.Detail[1].RemoteEnd}, []int64{ends[0], ends[1]})
	r.equal("leader", topic.Assignments[1].Leader, int32(2))
	cost := result(api.Cost(ctx))(r).Topics[0]
	r.equal("cost includes node 2's upload", cost.Writes > 0 && cost.StoredBytes > topic.Detail[1].RemoteBytes, true)
	r.equal("sweep", result(api.Sweep(ctx, true, false))(r).Objects, int64(2))
	effects := result(api.CheckConfigs(ctx, "t", map[string]*string{"retention.bytes": new("0")}))(r)
	r.equal("forecast", effects[len(effects)-1].NewLogStart, ends[1])
	r.must(api.AlterConfigs(ctx, "t", map[string]*string{"strandline.retention.policy": new("time-size")}))
	r.equal("policy error", result(api.TopicPolicy(ctx, "t"))(r).Partitions[1].Error, "")

	r.checkGroups(api, ends[0])

	plan := result(api.Purge(ctx, "t", client.Purge{DryRun: true}))(r).Partitions
	r.equal("purge plan", plan[1].HighWatermark, ends[1])
	result(api.Purge(ctx, "t", client.Purge{Confirm: true, Partitions: []client.History{plan[0].History, plan[1].History}}))(r)
	for p := range int32(2) {
		r.equal("offset after the purge", result(api.ProduceTo(ctx, "t", p, client.Record{}))(r)[0].Offset, int64(0))
	}

	result(api.Switch(ctx, "t", client.Switch{Action: client.SwitchStart}))(r)
	r.eventually(func() error {
		if s, err := api.SwitchStatus(ctx, "t"); err != nil || !s.Done || s.Partitions[1].LogEnd != 1 {
			return fmt.Errorf("switch status %+v: %w", s, err)
		}
		return nil
	})

	r.create("lone", [][]int32{{2}})
	r.stop(2)
	r.eventually(func() error { return wantText(fmt.Sprint(api.Roll(ctx, "lone", 0)), "node 2 is offline") })
	r.equal("state", result(api.Topic(ctx, "lone"))(r).Detail[0].State, "offline")
	r.contains(fmt.Sprint(result(api.Ready(ctx))(r).Warnings), "node 2 is offline", "1 of 3 partitions has no leader")
}

func wantText(text string, parts ...string) error {
	for _, part := range parts {
		if !strings.Contains(text, part) {
			return fmt.Errorf("%q is not in %q", part, text)
		}
	}
	return nil
}

func (r *rig) awaitLog(id int32, parts ...string) {
	r.t.Helper()
	r.eventually(func() error { return wantText(r.nodes[id].Log(), parts...) })
}

// checkGroups uses one group on each of the three coordinators to read partition 0 of topic t.
func (r *rig) checkGroups(api *client.Client, end int64) {
	ctx, groups := r.ctx(), map[int32]string{}
	for _, name := range values("g", 0, 20) {
		groups[int32(control.SlotOf(name)%3)+1] = name
	}
	for id, name := range groups {
		r.awaitCoordinator(name, id)
	}
	for _, name := range groups {
		reader := client.Reader{Group: name}
		polled := result(api.Poll(ctx, "t", 0, client.Poll{Group: name, Count: 2, AutoCommit: true}))(r)
		r.equal("lag", result(api.Group(ctx, name))(r).Offsets[0].Lag, end-2)
		r.must(api.ForgetProgress(ctx, "t", 0, reader))
		r.equal("forgotten progress", result(api.Progress(ctx, "t", 0, reader))(r).LastPolled, (*int64)(nil))
		r.must(api.SetProgress(ctx, "t", 0, reader, polled.HistoryGen, 1))
		moved := result(api.Reset(ctx, name, client.Reset{To: new(client.Latest), Confirm: true}))(r).Offsets[0]
		r.equal("reset", []int64{moved.Was, moved.Is}, []int64{1, end})
	}
	r.equal("groups", len(result(api.Groups(ctx))(r)), 3)

	member := r.client(kgo.ConsumerGroup(groups[2]), kgo.ConsumeTopics("t"))
	defer member.Close()
	r.must(member.PollFetches(ctx).Err())
	_, err := api.Poll(ctx, "t", 0, client.Poll{Group: groups[2], AutoCommit: true})
	r.rejected(err, "the group has members")
}

// awaitCoordinator waits until every node knows that id coordinates the group.
func (r *rig) awaitCoordinator(group string, id int32) {
	r.t.Helper()
	c := r.client()
	defer c.Close()
	for _, seed := range c.SeedBrokers() {
		r.eventually(func() error {
			resp, err := (&kmsg.FindCoordinatorRequest{CoordinatorKeys: []string{group}}).RequestWith(r.ctx(), seed)
			if err != nil || resp.Coordinators[0].NodeID != id {
				return fmt.Errorf("coordinator %+v: %w", resp, err)
			}
			return nil
		})
	}
}
