package kafka

import (
	"testing"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
)

func TestHintedRack(t *testing.T) {
	var nodes []cluster.Node
	for _, rack := range []string{"", "use1-az1-b", "use1-az1", "use1-az2"} {
		nodes = append(nodes, cluster.Node{Rack: rack})
	}
	for id, want := range map[string]string{
		"diskless_az=use1-az1":                             "use1-az1",
		"app,diskless_az=use1-az2,team=a":                  "use1-az2",
		"app diskless_az=use1-az1-b":                       "use1-az1-b",
		"app,diskless_az=use1-az1-StreamThread-1-consumer": "use1-az1",
		"app,diskless_az=use1-az10":                        "",
		"app,diskless_az=":                                 "",
		"use1-az1":                                         "",
	} {
		if got := hintedRack(id, nodes); got != want {
			t.Errorf("client ID %q names rack %q, want %q", id, got, want)
		}
	}
}

func TestZoneNode(t *testing.T) {
	topic := tiers.TopicID{1, 2, 3}
	p := control.Partition{Leader: 1, Seal: seal.State{Phase: seal.Phase2}}
	p.Replicas = []tiers.NodeID{1, 2}
	for want, z := range map[tiers.NodeID]zone{1: {3, 2, 1}, 2: {3, 2, 4}, 3: {3}} {
		for p.Index = range int32(20) {
			if got := z.node(topic, &p); got != want {
				t.Errorf("zone %v chose node %d, want %d", z, got, want)
			}
		}
	}
	served := map[tiers.NodeID]int{}
	for p.Index = range int32(300) {
		all, rest := zone{3, 4, 5}.node(topic, &p), zone{3, 4}.node(topic, &p)
		if served[all]++; all != 5 && rest != all {
			t.Errorf("partition %d moved from node %d to %d when node 5 left", p.Index, all, rest)
		}
	}
	if min(served[3], served[4], served[5]) < 70 {
		t.Errorf("the partitions are spread unevenly: %v", served)
	}
	if p.Seal.Phase = seal.Phase1; (zone{3}).node(topic, &p) != 1 {
		t.Error("a client was sent away from the leader during the switch")
	}
}

func TestClientsThatNeedANewEpoch(t *testing.T) {
	for software, want := range map[[2]string]bool{
		{"librdkafka", "2.3.0"}:                                  false,
		{"librdkafka", "2.4.0"}:                                  true,
		{"librdkafka", "v2.6.1-3-gabcdef"}:                       true,
		{"librdkafka", "2.8.0"}:                                  false,
		{"librdkafka", "2.40.0"}:                                 false,
		{"confluent-kafka-go", "2.5.0"}:                          true,
		{"confluent-kafka-python", "2.5.3-rdkafka-2.5.3"}:        true,
		{"confluent-kafka-python", "2.5.3-rdkafka-2.8.0"}:        false,
		{"confluent-kafka-javascript", "1.0.0-librdkafka-2.6.1"}: true,
		{"apache-kafka-java", "2.5.1"}:                           false,
		{"", ""}:                                                 false,
	} {
		if got := needsNewEpoch(software[0], software[1]); got != want {
			t.Errorf("%q: %t", software, got)
		}
	}
}
