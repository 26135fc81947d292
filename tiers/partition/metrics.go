package partition

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/strandline-io/strandline/tiers/internal/metrics"
)

// Metrics holds the collectors shared by a node's partitions. A nil Metrics records nothing.
type Metrics struct{ set *metrics.Set }

// NewMetrics creates the collectors and registers them with reg, which may be nil.
func NewMetrics(reg prometheus.Registerer) *Metrics { return &Metrics{metrics.New(reg)} }

var unregistered = metrics.New(nil) //nolint:gochecknoglobals // it is never read

func (m *Metrics) collectors() *metrics.Set {
	if m == nil || m.set == nil {
		return unregistered
	}
	return m.set
}
