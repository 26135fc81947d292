package remote

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"
)

// register registers c, or returns the equal collector that is already registered, so that the
// caches or buckets of one process share their series. r may be nil.
func register[C prometheus.Collector](r prometheus.Registerer, c C) C {
	if r == nil {
		return c
	}
	err := r.Register(c)
	if there, ok := errors.AsType[prometheus.AlreadyRegisteredError](err); ok {
		if old, ok := there.ExistingCollector.(C); ok {
			return old
		}
	}
	return c
}

func counters(r prometheus.Registerer, subsystem, name, help string, labels ...string) *prometheus.CounterVec {
	return register(r, prometheus.NewCounterVec(prometheus.CounterOpts{
		Namespace: "strandline", Subsystem: subsystem, Name: name, Help: help,
	}, labels))
}

func counter(r prometheus.Registerer, subsystem, name, help string) prometheus.Counter {
	return register(r, prometheus.NewCounter(prometheus.CounterOpts{
		Namespace: "strandline", Subsystem: subsystem, Name: name, Help: help,
	}))
}

func gauge(r prometheus.Registerer, subsystem, name, help string, value func() float64) {
	register(r, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Namespace: "strandline", Subsystem: subsystem, Name: name, Help: help,
	}, value))
}

// cacheMetrics are the metrics of a Cache. The label kind is chunk or meta.
type cacheMetrics struct {
	hits, misses, joined, fetched, corrupt *prometheus.CounterVec
	served, ahead                          prometheus.Counter
}

func newCacheMetrics(r prometheus.Registerer, chunkBytes, metaBytes func() float64) cacheMetrics {
	const sub = "remote_cache"
	gauge(r, sub, "chunk_bytes", "Bytes of remote segment records in the memory cache.", chunkBytes)
	gauge(r, sub, "meta_bytes", "Bytes of remote segment metadata in the memory cache.", metaBytes)
	return cacheMetrics{
		hits:    counters(r, sub, "hits_total", "Remote segment reads served from the memory cache.", "kind"),
		misses:  counters(r, sub, "misses_total", "Remote segment reads that missed the memory cache.", "kind"),
		joined:  counters(r, sub, "joined_total", "Remote segment reads that shared a download already in progress.", "kind"),
		fetched: counters(r, sub, "fetched_bytes_total", "Bytes read from the object store.", "kind"),
		corrupt: counters(r, sub, "checksum_failures_total", "Downloads that failed checksum verification.", "kind"),
		served:  counter(r, sub, "served_bytes_total", "Bytes of remote segment records served to readers."),
		ahead:   counter(r, sub, "read_ahead_total", "Remote segment downloads started by read-ahead."),
	}
}
