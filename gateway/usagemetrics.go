package gateway

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/singleflight"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/groups"
	"github.com/strandline-io/strandline/gateway/internal/transactions"
)

const (
	// maxLagSeries limits consumer lag to the pairs of group and topic with the largest lag.
	maxLagSeries = 1000
	// maxGroupLabel limits the length of a label that clients choose.
	maxGroupLabel = 255
	// lagTimeout keeps a slow control database or peer from failing the whole scrape.
	lagTimeout = 2 * time.Second
)

// topicUsage sums the available partitions of a topic that this node leads.
type topicUsage struct {
	name                      string
	local, remote, total, end int64
}

// usageMetrics collects per-topic sizes and consumer lag.
type usageMetrics struct {
	topics func() []topicUsage
	lags   func(context.Context) (map[string]map[string]int64, error)
	flight singleflight.Group

	bytes, tierBytes, end, topicsUnlisted, lag, lagUnlisted, lagComplete *prometheus.Desc
}

func newUsageMetrics(b *broker.Broker, g *groups.Coordinator, t *transactions.Coordinator) *usageMetrics {
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc("strandline_"+name, help, labels, nil)
	}
	return &usageMetrics{
		topics: func() []topicUsage { return ledTopics(b) },
		lags: func(ctx context.Context) (map[string]map[string]int64, error) {
			listed, err := g.List(ctx)
			if err != nil {
				return nil, err
			}
			return t.Lags(ctx, g, listed)
		},
		bytes:          desc("topic_bytes", "Size of the partitions that this node leads, counting a segment in both tiers once. Reported for the 200 largest topics.", "topic"),
		tierBytes:      desc("topic_tier_bytes", "Size of the partitions that this node leads, by tier: local or remote.", "topic", "tier"),
		end:            desc("topic_end_offsets", "Sum of the high watermarks of the partitions that this node leads.", "topic"),
		topicsUnlisted: desc("topics_unlisted", "Topics omitted from the size metrics because of the limit on time series."),
		lag:            desc("group_lag", "Consumer lag in offsets, for groups that this node coordinates. Reported for the 1000 pairs of group and topic with the largest lag.", "group", "topic"),
		lagUnlisted:    desc("group_lag_unlisted", "Pairs of group and topic omitted from the consumer lag metric because of the limit on time series or an unusable group ID."),
		lagComplete:    desc("group_lag_complete", "1 if the lag of all consumer groups is known, 0 if a partition or the control database was unavailable."),
	}
}

func (n *Node) collectUsage(context.Context) error {
	return n.d.Registry.Register(newUsageMetrics(n.broker, n.groups, n.transactions))
}

func ledTopics(b *broker.Broker) (out []topicUsage) {
	for _, t := range b.Catalog().Topics() {
		sum, leads := topicUsage{name: t.Name}, false
		for _, p := range t.Partitions {
			if p.Leader != b.Node().ID {
				continue
			}
			o, err := b.Owner(t.Name, p.Index)
			if err != nil {
				continue
			}
			if total := o.TotalBytes(); total >= 0 {
				sum.local, sum.remote = sum.local+o.LocalBytes(), sum.remote+o.RemoteBytes()
				sum.total, sum.end, leads = sum.total+total, sum.end+int64(o.View().HighWatermark), true
			}
		}
		if leads {
			out = append(out, sum)
		}
	}
	return out
}

// Describe implements prometheus.Collector.
func (m *usageMetrics) Describe(c chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{m.bytes, m.tierBytes, m.end, m.topicsUnlisted, m.lag, m.lagUnlisted, m.lagComplete} {
		c <- d
	}
}

// Collect implements prometheus.Collector.
func (m *usageMetrics) Collect(c chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v int64, labels ...string) {
		c <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(v), labels...)
	}
	topics := m.topics()
	slices.SortStableFunc(topics, func(a, b topicUsage) int { return cmp.Compare(b.total, a.total) })
	for _, t := range topics[:min(len(topics), maxTopicSeries)] {
		gauge(m.bytes, t.total, t.name)
		gauge(m.tierBytes, t.local, t.name, "local")
		gauge(m.tierBytes, t.remote, t.name, "remote")
		gauge(m.end, t.end, t.name)
	}
	gauge(m.topicsUnlisted, int64(max(0, len(topics)-maxTopicSeries)))

	var report lagReport
	select {
	case result := <-m.flight.DoChan("", m.readLags): // a hung disk ignores deadlines
		report, _ = result.Val.(lagReport)
	case <-time.After(lagTimeout + time.Second):
	}
	for _, s := range report.series {
		gauge(m.lag, s.lag, s.group, s.topic)
	}
	gauge(m.lagUnlisted, report.unlisted)
	gauge(m.lagComplete, report.complete)
}

type lagReport struct {
	series             []lagSeries
	unlisted, complete int64
}

type lagSeries struct {
	group, topic string
	lag          int64
}

// readLags returns a lagReport.
func (m *usageMetrics) readLags() (any, error) {
	ctx, cancel := context.WithTimeout(context.Background(), lagTimeout)
	defer cancel()
	lags, err := m.lags(ctx)
	if err != nil {
		return nil, err
	}
	r := lagReport{complete: 1}
	for group, topics := range lags {
		for topic, lag := range topics {
			switch {
			case lag < 0:
				r.complete = 0
			case len(group) > maxGroupLabel || !utf8.ValidString(group) || strings.ContainsFunc(group, unicode.IsControl):
				r.unlisted++
			default:
				r.series = append(r.series, lagSeries{group, topic, lag})
			}
		}
	}
	slices.SortFunc(r.series, func(a, b lagSeries) int {
		return cmp.Or(cmp.Compare(b.lag, a.lag), cmp.Compare(a.group, b.group), cmp.Compare(a.topic, b.topic))
	})
	listed := min(len(r.series), maxLagSeries)
	r.series, r.unlisted = r.series[:listed], r.unlisted+int64(len(r.series)-listed)
	return r, nil
}
