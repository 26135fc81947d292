package kafka

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// TestElectLeaders: the first replica leads again, if it is there and in sync.
func TestElectLeaders(t *testing.T) {
	r := newRig(t, Limits{})
	defer r.stop()
	r.node.nodes = []control.NodeInfo{{ID: 1}, {ID: 2, Kafka: "b:9092"}, {ID: 3}}
	r.node.create(t, "alone", 1)
	r.node.create(t, "known", 5)
	rows := r.node.topics["known"].Partitions
	for i, row := range []struct {
		leader           tiers.NodeID
		replicas, inSync []tiers.NodeID
	}{
		{1, []tiers.NodeID{1, 2}, []tiers.NodeID{1, 2}}, // as it should be
		{1, []tiers.NodeID{2, 1}, []tiers.NodeID{1, 2}},
		{1, []tiers.NodeID{2, 1}, []tiers.NodeID{1}},    // lagging
		{1, []tiers.NodeID{3, 1}, []tiers.NodeID{1, 3}}, // offline
		{3, []tiers.NodeID{3, 1}, []tiers.NodeID{3, 1}}, // without a leader
	} {
		rows[i].Leader, rows[i].Replicas, rows[i].InSync = row.leader, row.replicas, row.inSync
	}
	c := r.pipe()
	defer c.nc.Close()
	elect := func(kind int8, all bool) string {
		req := kmsg.NewPtrElectLeadersRequest()
		req.Version, req.ElectionType = 2, kind
		if !all {
			rt := kmsg.NewElectLeadersRequestTopic()
			rt.Topic, rt.Partitions = "known", []int32{0, 1, 2, 3, 4, 5}
			req.Topics = append(req.Topics, rt)
		}
		resp := roundTrip[*kmsg.ElectLeadersResponse](c, req)
		var b strings.Builder
		fmt.Fprint(&b, resp.ErrorCode)
		for _, t := range resp.Topics {
			fmt.Fprint(&b, " ", t.Topic)
			for _, p := range t.Partitions {
				fmt.Fprintf(&b, " %d:%d", p.Partition, p.ErrorCode)
			}
		}
		return b.String()
	}
	for _, w := range []struct {
		kind int8
		all  bool
		want string
	}{
		{1, false, "0 known 0:84 1:84 2:84 3:84 4:83 5:3"},
		{2, false, "42"},
		{0, false, "0 known 0:84 1:0 2:80 3:80 4:84 5:3"},
		{0, true, "0 alone known 2:80 3:80"},
	} {
		if got := elect(w.kind, w.all); got != w.want {
			t.Errorf("election of kind %d, all %v: %s, want %s", w.kind, w.all, got, w.want)
		}
	}
	if rows[1].Leader != 2 || rows[1].Epoch != 1 || rows[2].Leader != 1 || rows[3].Leader != 1 {
		t.Errorf("%+v", rows)
	}
}
