package transactions

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/strandline-io/strandline/gateway/internal/txnstate"
)

type metrics struct {
	commits, aborts, forced, orphans prometheus.Counter
	open, oldest                     prometheus.Gauge
}

func newMetrics(r prometheus.Registerer) *metrics {
	f := promauto.With(r)
	ended := f.NewCounterVec(prometheus.CounterOpts{
		Name: "strandline_transactions_total",
		Help: "Transactions that were decided: commit, abort, or forced for an abort that the producer did not request.",
	}, []string{"result"})
	return &metrics{
		commits: ended.WithLabelValues("commit"), aborts: ended.WithLabelValues("abort"),
		forced: ended.WithLabelValues("forced"),
		orphans: f.NewCounter(prometheus.CounterOpts{
			Name: "strandline_transaction_orphans_total",
			Help: "Transactions that this node ended in a partition because their marker was lost.",
		}),
		open: f.NewGauge(prometheus.GaugeOpts{
			Name: "strandline_transactions_open", Help: "Transactions that this node coordinates and that are not complete.",
		}),
		oldest: f.NewGauge(prometheus.GaugeOpts{
			Name: "strandline_transaction_oldest_open_seconds",
			Help: "Age of the oldest open transaction that this node coordinates. It holds back readers and uploads.",
		}),
	}
}

func (m *metrics) decided(r txnstate.Row) {
	switch {
	case r.State.Committed():
		m.commits.Inc()
	case r.Forced:
		m.forced.Inc()
	default:
		m.aborts.Inc()
	}
}
