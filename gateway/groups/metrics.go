package groups

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/strandline-io/strandline/gateway/groups/classic"
	"github.com/strandline-io/strandline/gateway/groups/modern"
)

// metrics holds the coordinator's counters.
type metrics struct {
	generations prometheus.Counter
	expired     prometheus.Counter
}

func newMetrics(r prometheus.Registerer, c *Coordinator) *metrics {
	m := &metrics{
		generations: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "strandline_group_generations_total", Help: "Rebalances of consumer groups that ended in a new generation.",
		}),
		expired: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "strandline_group_offsets_expired_total", Help: "Committed offsets that expired after the offset retention period.",
		}),
	}
	if r != nil {
		r.MustRegister(m.generations, m.expired, &inUse{
			c:       c,
			groups:  prometheus.NewDesc("strandline_groups", "Consumer groups that have members, by state.", []string{"state"}, nil),
			members: prometheus.NewDesc("strandline_group_members", "Members of consumer groups.", nil, nil),
			memory:  prometheus.NewDesc("strandline_group_memory_bytes", "Approximate memory used by consumer group members. Joins are rejected at groups.max_bytes.", nil, nil),
		})
	}
	return m
}

// saved updates the counters after a group was persisted. was is its previous summary.
func (m *metrics) saved(was *Summary, g machine) {
	switch g := g.(type) {
	case *classic.Group:
		if g.State() == classic.Completing {
			m.generations.Inc()
		}
	case *modern.Group:
		if was == nil || was.Generation != g.Epoch() {
			m.generations.Inc()
		}
	}
}

// inUse collects the gauges of the active groups at scrape time.
type inUse struct {
	c                       *Coordinator
	groups, members, memory *prometheus.Desc
}

// Describe implements prometheus.Collector.
func (u *inUse) Describe(ch chan<- *prometheus.Desc) { ch <- u.groups; ch <- u.members; ch <- u.memory }

// Collect implements prometheus.Collector.
func (u *inUse) Collect(ch chan<- prometheus.Metric) {
	states, members := map[string]int{}, 0
	for _, s := range u.c.inUse() {
		states[s.State]++
		members += s.Size
	}
	for _, s := range []string{classic.Preparing.String(), classic.Completing.String(), string(modern.Assigning), string(modern.Reconciling), classic.Stable.String()} {
		ch <- prometheus.MustNewConstMetric(u.groups, prometheus.GaugeValue, float64(states[s]), s)
	}
	ch <- prometheus.MustNewConstMetric(u.members, prometheus.GaugeValue, float64(members))
	ch <- prometheus.MustNewConstMetric(u.memory, prometheus.GaugeValue, float64(u.c.weight.Load()))
}
