package policies

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/wasm"
)

// metrics holds the resource usage of policies and their own counters.
type metrics struct {
	calls        *prometheus.CounterVec
	seconds      *prometheus.CounterVec
	fuel         *prometheus.CounterVec
	own          *prometheus.CounterVec
	droppedLines *prometheus.CounterVec
	dropped      prometheus.Counter
	undecoded    prometheus.Counter
}

func newMetrics(reg prometheus.Registerer) metrics {
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Name: "strandline_policy_" + name, Help: help}, labels)
	}
	m := metrics{
		calls:        counter("calls_total", "Policy invocations, by result: ok or the failure class.", "policy", "result"),
		seconds:      counter("seconds_total", "Time spent in policy invocations, including the wait for an execution slot.", "policy"),
		fuel:         counter("fuel_total", "Execution budget (fuel) used by policies, about one unit per WebAssembly instruction.", "policy"),
		own:          counter("counter_total", "Custom counters that policies declare in their manifests and increment, by policy and counter name.", "policy", "name"),
		droppedLines: counter("log_lines_left_out_total", "Policy log lines dropped because an invocation exceeded its logging limit.", "policy"),
		dropped: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "strandline_policy_journal_left_out_total", Help: "Policy journal entries dropped because the queue was full or a write failed.",
		}),
		undecoded: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "strandline_policy_undecoded_records_total",
			Help: "Records left unchanged because rules or a module could not read or edit their fields, counted in every pass.",
		}),
	}
	if reg != nil {
		reg.MustRegister(m.calls, m.seconds, m.fuel, m.own, m.droppedLines, m.dropped, m.undecoded)
	}
	return m
}

// observe records an invocation and its resource usage.
func (m metrics) observe(man plugins.Manifest, took time.Duration, used wasm.Usage, err error) {
	result := "ok"
	if err != nil {
		result = string(plugins.ClassOf(err))
	}
	m.calls.WithLabelValues(man.Name, result).Inc()
	m.addUsage(man, took, used)
}

func (m metrics) addUsage(man plugins.Manifest, took time.Duration, used wasm.Usage) {
	m.seconds.WithLabelValues(man.Name).Add(took.Seconds())
	m.fuel.WithLabelValues(man.Name).Add(float64(used.Fuel))
	if used.Suppressed > 0 {
		m.droppedLines.WithLabelValues(man.Name).Add(float64(used.Suppressed))
	}
	for i, n := range used.Metrics {
		if n > 0 { // counters only rise
			m.own.WithLabelValues(man.Name, man.Metrics[i]).Add(float64(n))
		}
	}
}
