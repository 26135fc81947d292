package gateway

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/strandline-io/strandline/testenv/bubble"
)

func TestUsageMetricsAreBounded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var topics []topicUsage
		lags := map[string]map[string]int64{"\xff": {"t": 1}, "\x1b[31m": {"t": 5000}, strings.Repeat("g", 256): {"t": 1}}
		for i := range int64(1005) {
			topics, lags[fmt.Sprint(i)] = append(topics, topicUsage{name: fmt.Sprint(i), total: i}), map[string]int64{"t": i}
		}
		m, registry, available := newUsageMetrics(nil, nil, nil), prometheus.NewPedanticRegistry(), make(chan struct{})
		m.topics = func() []topicUsage { return topics }
		m.lags = func(context.Context) (map[string]map[string]int64, error) { <-available; return lags, nil }
		registry.MustRegister(m)
		expect := func(name string, series int, smallest float64) {
			t.Helper()
			families, err := registry.Gather()
			var values []float64
			for _, f := range families {
				for _, metric := range f.GetMetric() {
					if f.GetName() == "strandline_"+name {
						values = append(values, metric.GetGauge().GetValue())
					}
				}
			}
			if err != nil || len(values) != series || slices.Min(values) != smallest {
				t.Errorf("%s: %v, %v", name, values, err)
			}
		}
		expect("group_lag_complete", 1, 0) // the control database hangs
		expect("topic_bytes", 200, 805)
		expect("topics_unlisted", 1, 805)
		close(available)
		expect("group_lag", 1000, 5)
		expect("group_lag_unlisted", 1, 8)
		expect("group_lag_complete", 1, 1)
		lags["0"]["offline"] = -1
		expect("group_lag_complete", 1, 0)
	})
}
