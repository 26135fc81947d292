package certs

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/strandline-io/strandline/testenv/bubble"
	testcerts "github.com/strandline-io/strandline/testenv/certs"
)

func TestExpiryIsExportedAndLoggedDaily(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ca, caExpires := testcerts.New(t), time.Now().Add(time.Hour)
		time.Sleep(time.Minute)
		cert, key := ca.Issue("node")
		k, err := Load(Files{CertFile: cert, KeyFile: key, ClientCAFile: ca.File})
		if err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		log, registry := hclog.New(&hclog.LoggerOptions{Output: &out}), prometheus.NewRegistry()
		first, second := NewMonitor(registry), NewMonitor(registry)
		for range 30 {
			if err := second.Watch(log, "peers", k).Reload(); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Hour)
		}
		if strings.Count(out.String(), cert) != 2 || strings.Count(out.String(), ca.File) != 2 {
			t.Errorf("want two warnings for each file in 30 hours:\n%s", &out)
		}
		if got := testutil.ToFloat64(first.Expiry.WithLabelValues("peers.ca")); got != float64(caExpires.Unix()) {
			t.Errorf("the CA expires at %v, want %v", got, caExpires.Unix())
		}
	})
}
