package kafka

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/broker"
)

func TestRequestedThrottle(t *testing.T) {
	set := func(name, value string) broker.ConfigOp { return broker.ConfigOp{Name: name, Value: &value} }
	for want, ops := range map[string][]broker.ConfigOp{
		"500 true <nil>":       {set(leaderRate, "500"), set(followerRate, "900"), set(logDirRate, "7")},
		"1 true <nil>":         {set(followerRate, "0")},
		"0 true <nil>":         {{Name: leaderRate, Op: broker.OpDelete}},
		"0 false <nil>":        {{Name: "log.retention.ms", Op: broker.OpDelete}, set(logDirRate, "7")},
		"are static":           {set(leaderRate, "500"), set("log.retention.ms", "1")},
		leaderRate + " must":   {set(leaderRate, "-1")},
		followerRate + " must": {{Name: followerRate}},
	} {
		if got := fmt.Sprintln(requestedThrottle("1", ops)); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestListConfigResources(t *testing.T) {
	r := newRig(t, Limits{})
	defer r.stop()
	r.node.create(t, "known", 1)
	c := r.pipe()
	defer c.nc.Close()
	for want, types := range map[string][]int8{"0 4:1 2:known": nil, "0 2:known": {2, 2}, "0": {32}, "35": {2, 3}} {
		req := &kmsg.ListConfigResourcesRequest{Version: 1, ResourceTypes: types}
		resp := roundTrip[*kmsg.ListConfigResourcesResponse](c, req)
		got := []string{fmt.Sprint(resp.ErrorCode)}
		for _, resource := range resp.ConfigResources {
			got = append(got, fmt.Sprint(resource.Type, ":", resource.Name))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("types %v: got %v, want %s", types, got, want)
		}
	}
}

func TestGroupsHaveTheSettingsOfTheNode(t *testing.T) {
	r := newRig(t, Limits{})
	defer r.stop()
	entries, err := r.srv.configsOf(kmsg.ConfigResourceTypeGroupConfig, "any")
	if err != nil || len(entries) != 2 || entries[1].Value != "45000" || entries[1].Source != sourceDefault {
		t.Errorf("%+v: %v", entries, err)
	}
}
