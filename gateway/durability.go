package gateway

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/tiers/partition"
)

// durability collects the gauges of records that are at risk.
type durability struct {
	broker                 *broker.Broker
	bytes, age, unreadable *prometheus.Desc
}

func durabilityMetrics(b *broker.Broker) prometheus.Collector {
	labels := []string{"remote_storage"}
	return &durability{
		broker:     b,
		unreadable: prometheus.NewDesc("strandline_unreadable_ranges", "Offset ranges that are known to be missing, corrupt or inaccessible on local disk or in the bucket. Alert on any value above 0.", nil, nil),
		bytes:      prometheus.NewDesc("strandline_disk_only_bytes", "Bytes of records that exist only on local disk, including active segments.", labels, nil),
		age:        prometheus.NewDesc("strandline_disk_only_age_seconds", "Time since the oldest record that exists only on local disk was appended.", labels, nil),
	}
}

// Describe implements prometheus.Collector.
func (d *durability) Describe(c chan<- *prometheus.Desc) {
	c <- d.bytes
	c <- d.age
	c <- d.unreadable
}

// Collect implements prometheus.Collector.
func (d *durability) Collect(c chan<- prometheus.Metric) {
	c <- prometheus.MustNewConstMetric(d.unreadable, prometheus.GaugeValue, float64(len(d.broker.Damage())))
	tiered, untiered := d.broker.DiskOnly()
	for label, sum := range map[string]partition.DiskOnly{"true": tiered, "false": untiered} {
		c <- prometheus.MustNewConstMetric(d.bytes, prometheus.GaugeValue, float64(sum.Bytes), label)
		c <- prometheus.MustNewConstMetric(d.age, prometheus.GaugeValue, sum.Age(d.broker.Now()).Seconds(), label)
	}
}
