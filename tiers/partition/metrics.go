package partition

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Metrics holds the collectors shared by a node's partitions. A nil Metrics records nothing.
type Metrics struct {
	cleaner          cleanerMetrics
	expiredOnArrival prometheus.Counter
	appendSeconds    prometheus.Histogram
	syncSeconds      prometheus.Histogram
	appendBytes      prometheus.Counter
	copyLag          prometheus.Gauge
	copySeconds      prometheus.Histogram
	copyBytes        prometheus.Counter
	copies           *prometheus.CounterVec
	copiesStalled    prometheus.Gauge
	reads            *prometheus.CounterVec
	readBytes        *prometheus.CounterVec
	holes            prometheus.Counter
	copiesGone       prometheus.Counter
	freedBytes       *prometheus.CounterVec
	freedSegments    *prometheus.CounterVec
	retainFails      prometheus.Counter
	heldByFuture     prometheus.Gauge
	datedGone        prometheus.Counter
	obsoleteSegment  prometheus.Gauge
	trashed          prometheus.Gauge
	policyHolds      prometheus.Gauge
	policyCuts       *prometheus.CounterVec
	shadows          prometheus.Counter
	offline          prometheus.Gauge
	sealEvents       *prometheus.CounterVec
	divergedSegments prometheus.Gauge
}

// NewMetrics creates the collectors and registers them with reg, which may be nil.
func NewMetrics(reg prometheus.Registerer) *Metrics {
	seconds := prometheus.ExponentialBuckets(0.0001, 2.5, 14) // 0.1 ms to 15 s
	m := &Metrics{
		cleaner:         newCleanerMetrics(reg),
		appendSeconds:   histogram("strandline_append_seconds", "Time from receiving an append to acknowledging it.", seconds),
		syncSeconds:     histogram("strandline_fsync_seconds", "Duration of partition log fsyncs.", seconds),
		appendBytes:     counter("strandline_append_bytes_total", "Bytes of produced record batches that were acknowledged."),
		copyLag:         gauge("strandline_copy_lag_bytes", "Bytes of closed local segments that are not yet in the bucket."),
		copySeconds:     histogram("strandline_copy_seconds", "Duration of successful segment uploads.", prometheus.ExponentialBuckets(0.005, 2.5, 14)),
		copyBytes:       counter("strandline_copy_bytes_total", "Record bytes uploaded to the bucket."),
		copies:          counters("strandline_copies_total", "Segment uploads to the bucket.", "result"),
		copiesStalled:   gauge("strandline_copies_stalled", "Partitions whose last segment upload failed."),
		reads:           counters("strandline_reads_total", "Completed partition reads.", "source"),
		readBytes:       counters("strandline_read_bytes_total", "Bytes of record batches read from partitions, by source tier.", "source"),
		holes:           counter("strandline_holes_total", "Times an offset was found missing from both the local disk and the bucket. Alert on any increase."),
		copiesGone:      counter("strandline_copies_gone_total", "Times a segment was found missing from the bucket just before its local copy was to be deleted; the local copy was kept. Alert on any increase."),
		freedBytes:      counters("strandline_retention_bytes_total", "Segment bytes deleted, by tier and reason.", "tier", "reason"),
		freedSegments:   counters("strandline_retention_segments_total", "Segments deleted, by tier and reason.", "tier", "reason"),
		retainFails:     counter("strandline_retention_failures_total", "Retention steps that failed and will be retried."),
		heldByFuture:    gauge("strandline_retention_held_partitions", "Partitions where a record with a future timestamp blocks the deletion of data older than retention.ms."),
		datedGone:       counter("strandline_retention_future_segments_total", "Local-only segments deleted despite a record with a future timestamp, because their last append is older than retention.ms."),
		obsoleteSegment: gauge("strandline_segments_condemned", "Remote segments pending deletion."),
		trashed:         gauge("strandline_trash_bytes", "Bytes in the bucket that a retention policy expired and that are kept for the grace period strandline.retention.policy.grace.ms."),
		policyHolds:     gauge("strandline_policy_hold_partitions", "Partitions where no records expire because their retention policy is failing."),
		policyCuts:      counters("strandline_policy_cuts_total", "Times a safety rule blocked a retention policy's decision to expire, evict or upload a segment, by rule.", "rule"),
		shadows:         counter("strandline_policy_shadow_differences_total", "Retention passes in which the shadow policy, which is evaluated without effect, decided differently from the active policy."),
		offline:         gauge("strandline_partitions_offline", "Partitions that are offline because their disk failed."),

		expiredOnArrival: counter("strandline_records_expired_on_arrival_total", "Records in produced batches whose newest timestamp was already older than retention.ms."),
		sealEvents:       counters("strandline_sealed_log_repairs_total", "Local logs of object-first partitions that were truncated, recreated or rebuilt to match the bucket.", "action"),
		divergedSegments: gauge("strandline_diverged_segments", "Remote segments that still hold records that a switch to object-first storage discarded, after an unclean leader election or `strandline topic switch --reseal`."),
	}
	for _, result := range []string{"ok", "failed"} {
		m.copies.WithLabelValues(result)
	}
	for _, tier := range []string{"local", "remote"} {
		for _, reason := range []string{reasonAge, reasonSize, reasonTrim} {
			m.freedBytes.WithLabelValues(tier, reason)
			m.freedSegments.WithLabelValues(tier, reason)
		}
	}
	for _, source := range []string{"local", "remote"} {
		m.reads.WithLabelValues(source)
		m.readBytes.WithLabelValues(source)
	}
	if reg != nil {
		reg.MustRegister(m.appendSeconds, m.syncSeconds, m.appendBytes, m.copyLag, m.copySeconds, m.copyBytes, m.copies,
			m.copiesStalled, m.reads, m.readBytes, m.holes, m.copiesGone, m.offline, m.expiredOnArrival, m.sealEvents, m.divergedSegments,
			m.freedBytes, m.freedSegments, m.retainFails, m.heldByFuture, m.datedGone, m.obsoleteSegment, m.trashed, m.policyHolds, m.policyCuts, m.shadows)
	}
	return m
}

func histogram(name, help string, buckets []float64) prometheus.Histogram {
	return prometheus.NewHistogram(prometheus.HistogramOpts{Name: name, Help: help, Buckets: buckets})
}

func counter(name, help string) prometheus.Counter {
	return prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
}

func counters(name, help string, labels ...string) *prometheus.CounterVec {
	return prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
}

func gauge(name, help string) prometheus.Gauge {
	return prometheus.NewGauge(prometheus.GaugeOpts{Name: name, Help: help})
}

func (m *Metrics) appended(took time.Duration, bytes int) {
	if m != nil {
		m.appendSeconds.Observe(took.Seconds())
		m.appendBytes.Add(float64(bytes))
	}
}

func (m *Metrics) synced(took time.Duration) {
	if m != nil {
		m.syncSeconds.Observe(took.Seconds())
	}
}

func (m *Metrics) copied(bytes int64, took time.Duration) {
	if m != nil {
		m.copies.WithLabelValues("ok").Inc()
		m.copyBytes.Add(float64(bytes))
		m.copySeconds.Observe(took.Seconds())
	}
}

func (m *Metrics) copyFailed() {
	if m != nil {
		m.copies.WithLabelValues("failed").Inc()
	}
}

// stalled adjusts the number of partitions whose uploads are failing.
func (m *Metrics) stalled(by float64) {
	if m != nil {
		m.copiesStalled.Add(by)
	}
}

// lag replaces this partition's contribution to the gauge, *held, with now.
func (m *Metrics) lag(held *int64, now int64) {
	if m != nil {
		m.copyLag.Add(float64(now - *held))
	}
	*held = now
}

func (m *Metrics) read(remote bool, bytes int) {
	if m == nil {
		return
	}
	source := "local"
	if remote {
		source = "remote"
	}
	m.reads.WithLabelValues(source).Inc()
	m.readBytes.WithLabelValues(source).Add(float64(bytes))
}

func (m *Metrics) hole() {
	if m != nil {
		m.holes.Inc()
	}
}

func (m *Metrics) gone() {
	if m != nil {
		m.copiesGone.Inc()
	}
}

// disk adjusts the number of offline partitions.
func (m *Metrics) disk(by float64) {
	if m != nil {
		m.offline.Add(by)
	}
}

// deleted counts segments that were removed from a tier.
func (m *Metrics) deleted(tier, reason string, segments int, bytes int64) {
	if m != nil {
		m.freedSegments.WithLabelValues(tier, reason).Add(float64(segments))
		m.freedBytes.WithLabelValues(tier, reason).Add(float64(bytes))
	}
}

// setPendingDeletions replaces this partition's contribution to the gauge, *held, with now.
func (m *Metrics) setPendingDeletions(held *int, now int) {
	if m != nil {
		m.obsoleteSegment.Add(float64(now - *held))
	}
	*held = now
}

// trash replaces this partition's contribution to the gauge, *held, with now.
func (m *Metrics) trash(held *int64, now int64) {
	if m != nil {
		m.trashed.Add(float64(now - *held))
	}
	*held = now
}

func (m *Metrics) retainFailed() {
	if m != nil {
		m.retainFails.Inc()
	}
}

// holds adjusts the number of partitions whose policy is failing.
func (m *Metrics) holds(by float64) {
	if m != nil {
		m.policyHolds.Add(by)
	}
}

// shadowed counts a pass in which two policies differ.
func (m *Metrics) shadowed() {
	if m != nil {
		m.shadows.Inc()
	}
}

// cut counts a policy decision that a safety rule blocked.
func (m *Metrics) cut(rule string) {
	if m != nil {
		m.policyCuts.WithLabelValues(rule).Inc()
	}
}

// held updates the count of partitions whose retention is blocked by a future timestamp.
func (m *Metrics) held(by int) {
	if m != nil {
		m.heldByFuture.Add(float64(by))
	}
}

// outdated counts a segment deleted by file modification time because of a future timestamp.
func (m *Metrics) outdated() {
	if m != nil {
		m.datedGone.Inc()
	}
}

func (m *Metrics) sealEvent(action string) {
	if m != nil {
		m.sealEvents.WithLabelValues(action).Inc()
	}
}

// diverged sets a partition's share of the gauge to n.
func (m *Metrics) diverged(share *int, n int) {
	if m != nil {
		m.divergedSegments.Add(float64(n - *share))
	}
	*share = n
}
