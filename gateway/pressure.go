package gateway

import (
	"cmp"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/tiers/partition"
)

// maxTopicSeries limits a per-topic metric to the topics with the largest values.
const maxTopicSeries = 200

// pressure collects upload lag and job queue metrics.
type pressure struct {
	lags                             func() []broker.TopicLag
	pool                             *partition.Pool // nil: no job metrics
	now                              func() time.Time
	lagBytes, lagSeconds, rest, jobs *prometheus.Desc
}

func pressureMetrics(lags func() []broker.TopicLag, pool *partition.Pool, now func() time.Time) prometheus.Collector {
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc("strandline_"+name, help, labels, nil)
	}
	return &pressure{
		lags:       lags,
		pool:       pool,
		now:        now,
		lagBytes:   desc("topic_copy_lag_bytes", "Bytes in closed segments that await upload. Reported for the 200 topics with the largest nonzero lag.", "topic"),
		lagSeconds: desc("topic_copy_lag_seconds", "Age of the oldest closed segment that awaits upload.", "topic"),
		rest:       desc("topics_copy_lag_unlisted", "Topics with upload lag that are omitted from the per-topic lag metrics because of the limit on time series."),
		jobs: desc("jobs", "Background jobs of partitions, by state (running, waiting) and kind: copy (upload or read segments), remove (delete or verify objects), "+
			"raise (store log start offsets), rows (access the control database), poll (read records for polls), progress (commit offsets), "+
			"policy (evaluate policies), wal (read the write-ahead log), compact (compact logs).", "kind", "state"),
	}
}

// Describe implements prometheus.Collector.
func (p *pressure) Describe(c chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{p.lagBytes, p.lagSeconds, p.rest, p.jobs} {
		c <- d
	}
}

// Collect implements prometheus.Collector.
func (p *pressure) Collect(c chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		c <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	lags := p.lags()
	slices.SortFunc(lags, func(a, b broker.TopicLag) int { return cmp.Compare(b.Bytes, a.Bytes) })
	listed := lags[:min(len(lags), maxTopicSeries)]
	now := p.now()
	for _, l := range listed {
		gauge(p.lagBytes, float64(l.Bytes), l.Topic)
		gauge(p.lagSeconds, max(0, now.Sub(l.Oldest).Seconds()), l.Topic)
	}
	gauge(p.rest, float64(len(lags)-len(listed)))
	if p.pool == nil {
		return
	}
	for _, j := range p.pool.Jobs() {
		gauge(p.jobs, float64(j.Running), j.Kind, "running")
		gauge(p.jobs, float64(j.Waiting), j.Kind, "waiting")
	}
}
