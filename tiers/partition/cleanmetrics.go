package partition

import (
	"github.com/prometheus/client_golang/prometheus"
)

type cleanerMetrics struct {
	removed *prometheus.CounterVec
	bytes   *prometheus.CounterVec
	failing prometheus.Gauge
}

func newCleanerMetrics(reg prometheus.Registerer) cleanerMetrics {
	m := cleanerMetrics{
		removed: counters("strandline_compaction_removed_records_total", "Records removed by completed compaction passes, by cause.", "cause"),
		bytes:   counters("strandline_compaction_bytes_total", "Bytes of segments that compaction replaced (before) and wrote (after).", "stage"),
		failing: gauge("strandline_compaction_failing_partitions", "Partitions whose last compaction pass failed."),
	}
	if reg != nil {
		reg.MustRegister(m.removed, m.bytes, m.failing)
	}
	return m
}

func (m *Metrics) cleaned(r CompactionResult) {
	if m == nil {
		return
	}
	m.cleaner.bytes.WithLabelValues("before").Add(float64(r.BytesBefore))
	m.cleaner.bytes.WithLabelValues("after").Add(float64(r.BytesAfter))
	if r.Err != nil {
		return
	}
	for cause, n := range map[string]int64{"superseded": r.Superseded, "tombstone": r.Tombstones, "policy": r.PolicyDropped, "keyless": r.Keyless, "unreadable": r.Unreadable} {
		m.cleaner.removed.WithLabelValues(cause).Add(float64(n))
	}
}

func (m *Metrics) cleanerFailing(was, is bool) {
	switch {
	case m == nil || was == is:
	case is:
		m.cleaner.failing.Inc()
	default:
		m.cleaner.failing.Dec()
	}
}
