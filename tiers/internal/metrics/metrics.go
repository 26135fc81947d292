// Package metrics defines the Prometheus collectors that a node's partitions share.
package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// Set holds the collectors.
type Set struct {
	CompactedRecords  *prometheus.CounterVec
	ReplacedRecords   prometheus.Counter
	CompactedBytes    *prometheus.CounterVec
	CompactionFailing prometheus.Gauge
	MergedSegments    prometheus.Counter
	PolicyOverdue     prometheus.Gauge
	ExpiredOnArrival  prometheus.Counter
	appendSeconds     prometheus.Histogram
	SyncSeconds       prometheus.Histogram
	appendBytes       prometheus.Counter
	CopyLag           prometheus.Gauge
	copySeconds       prometheus.Histogram
	copyBytes         prometheus.Counter
	Copies            *prometheus.CounterVec
	CopiesStalled     prometheus.Gauge
	Reads             *prometheus.CounterVec
	readBytes         *prometheus.CounterVec
	Holes             prometheus.Counter
	CopiesGone        prometheus.Counter
	freedBytes        *prometheus.CounterVec
	freedSegments     *prometheus.CounterVec
	RetentionFailures prometheus.Counter
	HeldByFuture      prometheus.Gauge
	FutureSegments    prometheus.Counter
	PendingDeletions  prometheus.Gauge
	TrashBytes        prometheus.Gauge
	PolicyHolds       prometheus.Gauge
	PolicyCuts        *prometheus.CounterVec
	ShadowDifferences prometheus.Counter
	Offline           prometheus.Gauge
	SealedLogRepairs  *prometheus.CounterVec
	DivergedSegments  prometheus.Gauge
}

// New creates the collectors and registers them with reg, which may be nil.
func New(reg prometheus.Registerer) *Set {
	auto := promauto.With(reg)
	histogram := func(name, help string, buckets []float64) prometheus.Histogram {
		return auto.NewHistogram(prometheus.HistogramOpts{Name: name, Help: help, Buckets: buckets})
	}
	counter := func(name, help string) prometheus.Counter {
		return auto.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	}
	counters := func(name, help string, labels ...string) *prometheus.CounterVec {
		return auto.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
	}
	gauge := func(name, help string) prometheus.Gauge {
		return auto.NewGauge(prometheus.GaugeOpts{Name: name, Help: help})
	}
	seconds := prometheus.ExponentialBuckets(0.0001, 2.5, 14) // 0.1 ms to 15 s
	m := &Set{
		CompactedRecords:  counters("strandline_compaction_removed_records_total", "Records removed by completed compaction passes, by cause.", "cause"),
		ReplacedRecords:   counter("strandline_compaction_replaced_records_total", "Records whose value or headers a policy replaced."),
		CompactedBytes:    counters("strandline_compaction_bytes_total", "Bytes of segments that compaction replaced (before) and wrote (after).", "stage"),
		CompactionFailing: gauge("strandline_compaction_failing_partitions", "Partitions whose last compaction pass failed."),

		MergedSegments: counter("strandline_merged_segments_total", "Small remote segments that merges have replaced."),
		PolicyOverdue: gauge("strandline_policy_overdue_partitions",
			"Partitions in which the compaction policy has missed its deadline."),

		appendSeconds:     histogram("strandline_append_seconds", "Time from receiving an append to acknowledging it.", seconds),
		SyncSeconds:       histogram("strandline_fsync_seconds", "Duration of partition log fsyncs.", seconds),
		appendBytes:       counter("strandline_append_bytes_total", "Bytes of produced record batches that were acknowledged."),
		CopyLag:           gauge("strandline_copy_lag_bytes", "Bytes of closed local segments that are not yet in the bucket."),
		copySeconds:       histogram("strandline_copy_seconds", "Duration of successful segment uploads.", prometheus.ExponentialBuckets(0.005, 2.5, 14)),
		copyBytes:         counter("strandline_copy_bytes_total", "Record bytes uploaded to the bucket."),
		Copies:            counters("strandline_copies_total", "Segment uploads to the bucket.", "result"),
		CopiesStalled:     gauge("strandline_copies_stalled", "Partitions whose last segment upload failed."),
		Reads:             counters("strandline_reads_total", "Completed partition reads.", "source"),
		readBytes:         counters("strandline_read_bytes_total", "Bytes of record batches read from partitions, by source tier.", "source"),
		Holes:             counter("strandline_holes_total", "Times an offset was found missing from both the local disk and the bucket. Alert on any increase."),
		CopiesGone:        counter("strandline_copies_gone_total", "Times a segment was found missing from the bucket just before its local copy was to be deleted; the local copy was kept. Alert on any increase."),
		freedBytes:        counters("strandline_retention_bytes_total", "Segment bytes deleted, by tier and reason.", "tier", "reason"),
		freedSegments:     counters("strandline_retention_segments_total", "Segments deleted, by tier and reason.", "tier", "reason"),
		RetentionFailures: counter("strandline_retention_failures_total", "Retention steps that failed and will be retried."),
		HeldByFuture:      gauge("strandline_retention_held_partitions", "Partitions where a record with a future timestamp blocks the deletion of data older than retention.ms."),
		FutureSegments:    counter("strandline_retention_future_segments_total", "Local-only segments deleted despite a record with a future timestamp, because their last append is older than retention.ms."),
		PendingDeletions:  gauge("strandline_segments_condemned", "Remote segments pending deletion."),
		TrashBytes:        gauge("strandline_trash_bytes", "Bytes in the bucket that a retention policy expired and that are kept for the grace period strandline.retention.policy.grace.ms."),
		PolicyHolds:       gauge("strandline_policy_hold_partitions", "Partitions where no records expire because their retention policy is failing."),
		PolicyCuts:        counters("strandline_policy_cuts_total", "Times a safety rule blocked a retention policy's decision to expire, evict or upload a segment, by rule.", "rule"),
		ShadowDifferences: counter("strandline_policy_shadow_differences_total", "Retention passes in which the shadow policy, which is evaluated without effect, decided differently from the active policy."),
		Offline:           gauge("strandline_partitions_offline", "Partitions that are offline because their disk failed."),

		ExpiredOnArrival: counter("strandline_records_expired_on_arrival_total", "Records in produced batches whose newest timestamp was already older than retention.ms."),
		SealedLogRepairs: counters("strandline_sealed_log_repairs_total", "Local logs of object-first partitions that were truncated, recreated or rebuilt to match the bucket.", "action"),
		DivergedSegments: gauge("strandline_diverged_segments", "Remote segments that still hold records that a switch to object-first storage discarded, after an unclean leader election or `strandline topic switch --reseal`."),
	}
	for _, result := range []string{"ok", "failed"} {
		m.Copies.WithLabelValues(result)
	}
	for _, tier := range []string{"local", "remote"} {
		for _, reason := range []string{"age", "size", "trim"} {
			m.freedBytes.WithLabelValues(tier, reason)
			m.freedSegments.WithLabelValues(tier, reason)
		}
	}
	for _, source := range []string{"local", "remote"} {
		m.Reads.WithLabelValues(source)
		m.readBytes.WithLabelValues(source)
	}
	return m
}

// Appended counts an acknowledged batch.
func (m *Set) Appended(took time.Duration, bytes int) {
	m.appendSeconds.Observe(took.Seconds())
	m.appendBytes.Add(float64(bytes))
}

// Copied counts an uploaded segment.
func (m *Set) Copied(bytes int64, took time.Duration) {
	m.Copies.WithLabelValues("ok").Inc()
	m.copyBytes.Add(float64(bytes))
	m.copySeconds.Observe(took.Seconds())
}

// Read counts a completed read.
func (m *Set) Read(remote bool, bytes int) {
	source := "local"
	if remote {
		source = "remote"
	}
	m.Reads.WithLabelValues(source).Inc()
	m.readBytes.WithLabelValues(source).Add(float64(bytes))
}

// Deleted counts a segment that was removed from a tier.
func (m *Set) Deleted(tier, reason string, bytes int64) {
	m.freedSegments.WithLabelValues(tier, reason).Inc()
	m.freedBytes.WithLabelValues(tier, reason).Add(float64(bytes))
}

// Share is one partition's contribution to a gauge.
type Share int64

// Set replaces the contribution to g with n.
func (s *Share) Set(g prometheus.Gauge, n int64) {
	g.Add(float64(n - int64(*s)))
	*s = Share(n)
}
