package gateway

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/tiers/partition"
)

// TestPressureMetrics: the worst topics have series, the others are a number.
func TestPressureMetrics(t *testing.T) {
	now := time.Unix(10_000, 0)
	var lags []broker.TopicLag
	for i := range maxTopicSeries + 3 {
		lags = append(lags, broker.TopicLag{
			Topic: fmt.Sprint("t", i), Bytes: int64(i) + 1, Segments: 1,
			Oldest: now.Add(-time.Duration(i) * time.Second),
		})
	}
	lags[maxTopicSeries+2].Oldest = now.Add(time.Hour) // a file of a clock that was ahead
	reg := prometheus.NewPedanticRegistry()
	reg.MustRegister(pressureMetrics(func() []broker.TopicLag { return lags }, partition.NewPool(1), func() time.Time { return now }))
	all, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range all {
		switch f.GetName() {
		case "strandline_topic_copy_lag_bytes", "strandline_topic_copy_lag_seconds":
			if n := len(f.GetMetric()); n != maxTopicSeries {
				t.Errorf("%s has %d series", f.GetName(), n)
			}
			for _, m := range f.GetMetric() {
				if topic := m.GetLabel()[0].GetValue(); topic == "t0" || topic == "t1" || topic == "t2" || m.GetGauge().GetValue() < 0 {
					t.Errorf("%s shows %s", f.GetName(), m)
				}
			}
		}
	}
	want := `
# HELP strandline_jobs Background jobs of partitions, by state (running, waiting) and kind: copy (upload or read segments), remove (delete or verify objects), raise (store log start offsets), rows (access the control database), poll (read records for polls), progress (commit offsets), policy (evaluate policies), wal (read the write-ahead log), compact (compact logs).
# TYPE strandline_jobs gauge
strandline_jobs{kind="compact",state="running"} 0
strandline_jobs{kind="compact",state="waiting"} 0
strandline_jobs{kind="copy",state="running"} 0
strandline_jobs{kind="copy",state="waiting"} 0
strandline_jobs{kind="remove",state="running"} 0
strandline_jobs{kind="remove",state="waiting"} 0
strandline_jobs{kind="raise",state="running"} 0
strandline_jobs{kind="raise",state="waiting"} 0
strandline_jobs{kind="rows",state="running"} 0
strandline_jobs{kind="rows",state="waiting"} 0
strandline_jobs{kind="wal",state="running"} 0
strandline_jobs{kind="wal",state="waiting"} 0
strandline_jobs{kind="poll",state="running"} 0
strandline_jobs{kind="poll",state="waiting"} 0
strandline_jobs{kind="progress",state="running"} 0
strandline_jobs{kind="progress",state="waiting"} 0
strandline_jobs{kind="policy",state="running"} 0
strandline_jobs{kind="policy",state="waiting"} 0
# HELP strandline_topics_copy_lag_unlisted Topics with upload lag that are omitted from the per-topic lag metrics because of the limit on time series.
# TYPE strandline_topics_copy_lag_unlisted gauge
strandline_topics_copy_lag_unlisted 3
`
	if err := testutil.GatherAndCompare(reg, strings.NewReader(want), "strandline_jobs", "strandline_topics_copy_lag_unlisted"); err != nil {
		t.Error(err)
	}
	if problems, err := testutil.GatherAndLint(reg); err != nil || len(problems) > 0 {
		t.Error(problems, err)
	}
}

func TestPricesAndRates(t *testing.T) {
	for _, c := range []struct {
		key, value string
		ok         bool
	}{
		{"cost.put_per_million", "0", true},
		{"cost.put_per_million", "5.25", true},
		{"cost.get_per_million", "-1", false},
		{"cost.storage_gib_month", "NaN", false},
		{"cost.egress_gib", "+Inf", false},
		{"cost.egress_gib", "cheap", false},
		{"cost.currency", "EUR", true},
		{"remote.upload_bytes_per_second", "0", true},
		{"remote.upload_bytes_per_second", "20MiB", true},
		{"remote.upload_bytes_per_second", "1023", false},
		{"remote.download_bytes_per_second", "-1", false},
		{"remote.write_requests_per_second", "100", true},
		{"remote.read_requests_per_second", "-5", false},
	} {
		_, err := Load(Sources{Flags: map[string]string{strings.NewReplacer(".", "-", "_", "-").Replace(c.key): c.value}})
		if c.ok != (err == nil) || err != nil && !strings.Contains(err.Error(), c.value) {
			t.Errorf("%s = %s: %v", c.key, c.value, err)
		}
	}
}
