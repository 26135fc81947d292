package spool

import "github.com/prometheus/client_golang/prometheus"

type metrics struct {
	read, written, corrupt, skipped, failures prometheus.Counter
}

// newMetrics registers the metrics, unless another spool in this process already has.
func newMetrics(r prometheus.Registerer, s *Spool) metrics {
	const sub = "disk_cache"
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Namespace: "strandline", Subsystem: sub, Name: name, Help: help})
	}
	gauge := func(name, help string, value func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Namespace: "strandline", Subsystem: sub, Name: name, Help: help}, func() float64 {
			s.mu.Lock()
			defer s.mu.Unlock()
			return value()
		})
	}
	m := metrics{
		read:     counter("read_bytes_total", "Bytes read from the disk cache."),
		written:  counter("written_bytes_total", "Bytes written to the disk cache."),
		corrupt:  counter("damaged_total", "Corrupt files removed from the disk cache."),
		skipped:  counter("skipped_total", "Cache writes skipped because the disk was too slow or full."),
		failures: counter("failures_total", "Times the disk cache was temporarily disabled after a disk error."),
	}
	if r == nil {
		return m
	}
	for _, c := range []prometheus.Collector{
		m.read, m.written, m.corrupt, m.skipped, m.failures,
		gauge("bytes", "Size of the disk cache in bytes.", func() float64 { return float64(s.used) }),
		gauge("files", "Number of files in the disk cache.", func() float64 { return float64(len(s.files)) }),
		gauge("up", "1 if the disk cache is enabled, 0 while it is disabled after a disk error.", func() float64 {
			if s.closed || s.isOff() {
				return 0
			}
			return 1
		}),
	} {
		_ = r.Register(c) // fails if another spool has registered the name
	}
	return m
}
