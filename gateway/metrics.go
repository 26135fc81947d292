package gateway

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/strandline-io/strandline/gateway/broker"
)

// health collects the broker's health metrics.
type health struct {
	broker                                                     *broker.Broker
	build, partitions, topics, fenced, claimed, behind, stamp  *prometheus.Desc
	free, full, up, stalled, orphans, sweptOff, foreign, swept *prometheus.Desc
	silent                                                     *prometheus.Desc
	missing                                                    *prometheus.Desc
	version                                                    string
}

func healthMetrics(b *broker.Broker, version string) prometheus.Collector {
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc("strandline_"+name, help, labels, nil)
	}
	return &health{
		broker:     b,
		version:    version,
		build:      desc("build_info", "Always 1, with the version of the program.", "version"),
		topics:     desc("topics", "Number of topics."),
		partitions: desc("partitions", "Partitions by state: online, read-only, opening, offline.", "state"),
		fenced:     desc("fenced", "1 once this node has lost its claim on the bucket and stopped serving."),
		claimed:    desc("claim_checked_timestamp_seconds", "Unix time at which this node last verified its claim on the bucket."),
		behind:     desc("journal_behind", "1 while a change of topic metadata has not been written to the bucket, or snapshots are rejected."),
		free:       desc("disk_free_bytes", "Free bytes of the data directory's disk."),
		full:       desc("disk_full", "1 while partitions are read-only because the disk is full."),
		silent:     desc("disk_silent_seconds", "Seconds for which the data directory's disk has been unresponsive, or 0."),
		up:         desc("bucket_up", "1 if the last bucket check succeeded. Otherwise 0, with a reason: denied, no-bucket, throttled, unavailable or other.", "reason"),
		stalled:    desc("copies_failing", "Partitions whose uploads have been failing for at least two minutes."),
		orphans:    desc("sweep_found_total", "Orphaned objects (not referenced by any segment in the control database) found by sweeps of the bucket."),
		sweptOff:   desc("sweep_deleted_total", "Orphaned objects deleted by sweeps of the bucket."),
		foreign:    desc("sweep_foreign_objects", "Objects under the bucket prefix that Strandline did not write, as of the last sweep for orphaned objects."),
		swept:      desc("sweep_complete", "1 if the last sweep for orphaned objects was complete, 0 if it was not."),
		missing:    desc("sweep_missing_segments", "Segments that the last sweep found missing, repaired or not."),
		stamp:      desc("meta_snapshot_timestamp_seconds", "Unix time at which the bucket's snapshot was last current."),
	}
}

// Describe implements prometheus.Collector.
func (h *health) Describe(c chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{h.build, h.partitions, h.topics, h.fenced, h.claimed, h.behind, h.stamp, h.free, h.full, h.silent, h.up, h.stalled, h.orphans, h.sweptOff, h.foreign, h.swept} {
		c <- d
	}
	c <- h.missing
}

// Collect implements prometheus.Collector.
func (h *health) Collect(c chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		c <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	flag := func(b bool) float64 {
		if b {
			return 1
		}
		return 0
	}
	now := h.broker.Health()
	gauge(h.build, 1, h.version)
	gauge(h.topics, float64(len(h.broker.Catalog().Topics())))
	online, readOnly := float64(now.Partitions-now.Opening-len(now.Offline)), 0.0
	if now.Full != nil {
		online, readOnly = 0, online
	}
	gauge(h.partitions, online, "online")
	gauge(h.partitions, readOnly, "read-only")
	gauge(h.partitions, float64(now.Opening), "opening")
	gauge(h.partitions, float64(len(now.Offline)), "offline")
	gauge(h.fenced, flag(now.Fenced != nil))
	gauge(h.behind, flag(now.Publishing != nil))
	if now.Disk.Total > 0 {
		gauge(h.free, float64(now.Disk.Free))
	}
	gauge(h.full, flag(now.Full != nil))
	silent := 0.0
	if !now.Silent.IsZero() {
		silent = h.broker.Now().Sub(now.Silent).Seconds()
	}
	gauge(h.silent, silent)
	if now.HasBucket {
		h.bucket(c, now, gauge, flag)
	}
	if !now.ClaimAt.IsZero() {
		gauge(h.claimed, float64(now.ClaimAt.UnixMilli())/1000)
	}
	if !now.SnapshotAt.IsZero() {
		gauge(h.stamp, float64(now.SnapshotAt.UnixMilli())/1000)
	}
}

// bucket collects the metrics of a node with a bucket. bucket_up always has exactly one series.
func (h *health) bucket(c chan<- prometheus.Metric, now broker.Health, gauge func(*prometheus.Desc, float64, ...string), flag func(bool) float64) {
	gauge(h.up, flag(now.Bucket == nil), now.BucketReason())
	gauge(h.stalled, float64(now.Stalled))
	if now.Swept != nil {
		gauge(h.missing, float64(now.Swept.Missing.Count))
	}
	t := h.broker.SweepTotals()
	c <- prometheus.MustNewConstMetric(h.orphans, prometheus.CounterValue, float64(t.Found))
	c <- prometheus.MustNewConstMetric(h.sweptOff, prometheus.CounterValue, float64(t.Deleted))
	gauge(h.foreign, float64(t.Foreign))
	if now.Swept != nil {
		gauge(h.swept, flag(now.Sweeping == nil))
	}
}
