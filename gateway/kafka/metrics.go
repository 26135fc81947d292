package kafka

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/certs"
)

// metrics holds the server's metrics.
type metrics struct {
	requests    *prometheus.CounterVec
	duration    *prometheus.HistogramVec
	connections *prometheus.GaugeVec
	rejected    *prometheus.CounterVec
	protocol    *prometheus.CounterVec
	logins      *prometheus.CounterVec
	certs       certs.Monitor
	throttled   prometheus.Counter
	sent        prometheus.Counter
	received    prometheus.Counter
	sessions    prometheus.Gauge
}

func newMetrics(r prometheus.Registerer) *metrics {
	m := &metrics{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "strandline_requests_total", Help: "Completed Kafka requests, by API and first error in the response.",
		}, []string{"api", "error"}),
		duration: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "strandline_request_duration_seconds", Help: "Time from the last byte of a Kafka request to the first byte of its response.",
			Buckets: prometheus.ExponentialBuckets(0.0001, 2.5, 14),
		}, []string{"api"}),
		connections: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "strandline_connections", Help: "Open Kafka connections.",
		}, []string{"listener"}),
		rejected: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "strandline_connections_refused_total", Help: "Rejected Kafka connections, by the limit reached.",
		}, []string{"reason"}),
		protocol: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "strandline_protocol_errors_total", Help: "Kafka connections closed after a protocol error.",
		}, []string{"reason"}),
		logins: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "strandline_logins_total", Help: "SASL logins by mechanism and result: ok, refused (invalid credentials) or failed (control database unavailable).",
		}, []string{"mechanism", "result"}),
		certs: certs.NewMonitor(r),
		throttled: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "strandline_throttle_seconds_total", Help: "Total seconds for which Kafka connections were throttled after repeated errors.",
		}),
		sent: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "strandline_network_sent_bytes_total", Help: "Bytes of Kafka responses sent.",
		}),
		received: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "strandline_network_received_bytes_total", Help: "Bytes of Kafka requests received.",
		}),
		sessions: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "strandline_fetch_sessions", Help: "Incremental fetch sessions held (KIP-227).",
		}),
	}
	if r != nil {
		r.MustRegister(m.requests, m.duration, m.connections, m.rejected, m.protocol, m.logins,
			m.throttled, m.sent, m.received, m.sessions)
	}
	return m
}

// apiName names an API for metrics and logs.
func apiName(key int16) string { return kmsg.NameForKey(key) }
