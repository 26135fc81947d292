package wal

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

type metrics struct {
	buffered                          prometheus.Gauge
	written, failures, misses, hedges prometheus.Counter
	flushes                           prometheus.Histogram
}

func newMetrics(w *WAL) metrics {
	f := promauto.With(w.o.Registerer)
	f.NewGaugeFunc(prometheus.GaugeOpts{Name: "strandline_wal_stored_bytes", Help: "Bytes of write-ahead log (WAL) objects in the bucket."}, func() float64 {
		_, bytes := w.Usage()
		return float64(bytes)
	})
	return metrics{
		buffered: f.NewGauge(prometheus.GaugeOpts{Name: "strandline_wal_buffered_bytes", Help: "Bytes of batches produced to object-first topics that are not acknowledged yet."}),
		written:  f.NewCounter(prometheus.CounterOpts{Name: "strandline_wal_written_bytes_total", Help: "Bytes uploaded in write-ahead log (WAL) objects."}),
		failures: f.NewCounter(prometheus.CounterOpts{Name: "strandline_wal_write_failures_total", Help: "Failed attempts to upload or commit a write-ahead log (WAL) object."}),
		misses:   f.NewCounter(prometheus.CounterOpts{Name: "strandline_wal_cache_misses_total", Help: "Write-ahead log (WAL) blocks that were not cached and were read from the bucket."}),
		hedges: f.NewCounter(prometheus.CounterOpts{
			Name: "strandline_wal_hedged_writes_total", Help: "Slow write-ahead log (WAL) writes that were sent a second time.",
		}),
		flushes: f.NewHistogram(prometheus.HistogramOpts{
			Name: "strandline_wal_flush_seconds", Help: "Time from starting the upload of a write-ahead log (WAL) object to acknowledging its batches.", Buckets: prometheus.DefBuckets,
		}),
	}
}

func (m metrics) flushed(bytes int, took time.Duration) {
	m.written.Add(float64(bytes))
	m.flushes.Observe(took.Seconds())
}
