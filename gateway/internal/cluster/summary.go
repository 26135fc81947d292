package cluster

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// Summary counts the partitions of a cluster by their health.
type Summary struct {
	Partitions, UnderReplicated, Leaderless, Reassigning int
	Leaders, Replicas, InSync                            map[tiers.NodeID]int
}

// HasLeader reports whether a node serves p.
func (s *State) HasLeader(p control.Partition) bool {
	return s.status(p.Leader) != Offline && !p.Placement.Leaderless()
}

// Summarize counts the partitions of topics.
func (s *State) Summarize(topics []control.Topic) Summary {
	sum := Summary{Leaders: map[tiers.NodeID]int{}, Replicas: map[tiers.NodeID]int{}, InSync: map[tiers.NodeID]int{}}
	for _, t := range topics {
		for _, p := range t.Partitions {
			if sum.Partitions++; s.HasLeader(p) {
				sum.Leaders[p.Leader]++
			} else {
				sum.Leaderless++
			}
			wanted, inSync := p.Replicas, 0
			if len(p.Placement.Target) > 0 {
				wanted = p.Placement.Original
				sum.Reassigning++
			}
			for _, id := range p.Replicas {
				if sum.Replicas[id]++; in(p.InSync)(id) && s.status(id) != Offline {
					sum.InSync[id]++
					inSync++
				}
			}
			if inSync < len(wanted) {
				sum.UnderReplicated++
			}
		}
	}
	return sum
}

// Metrics returns the collector of the cluster's gauges, as this node sees them.
func (m *Member) Metrics() prometheus.Collector {
	return prometheus.CollectorFunc(func(out chan<- prometheus.Metric) {
		gauge := func(name, help string, value int) {
			out <- prometheus.MustNewConstMetric(prometheus.NewDesc("strandline_cluster_"+name, help, nil, nil), prometheus.GaugeValue, float64(value))
		}
		s, flag := m.State(), map[bool]int{true: 1}
		sum := s.Summarize(m.View().Topics)
		gauge("controller", "1 if this node is the controller.", flag[m.IsController()])
		gauge("lease_valid", "1 while this node holds its lease in the control database.", flag[m.Err() == nil])
		gauge("offline_nodes", "Nodes that are stopped or whose lease has expired.", len(s.Nodes)-len(only(s.rotation(0), s.online)))
		gauge("led_partitions", "Partitions that this node leads.", sum.Leaders[m.o.Node])
		gauge("under_replicated_partitions", "Partitions in the cluster with a replica that is not in sync.", sum.UnderReplicated)
		gauge("leaderless_partitions", "Partitions in the cluster without an online leader.", sum.Leaderless)
		gauge("reassigning_partitions", "Partitions in the cluster that are moving to other replicas.", sum.Reassigning)
		gauge("unpublished_changes", "Topic changes that the controller has not written to the bucket yet.", int(s.record.Rev-s.Published))
	})
}
