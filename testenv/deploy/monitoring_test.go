package deploy

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/certs"
	"github.com/strandline-io/strandline/testenv/pgsrv"
)

var (
	selector = regexp.MustCompile(`(strandline_\w+)(?:\{(.*?)\})?`)
	grouping = regexp.MustCompile(`(?:by|without) \((.*?)\)`)
	matcher  = regexp.MustCompile(`(\w+)(?:!?=~?(".*?"))?`)
)

// queries returns the expressions of the alert rules and the dashboard.
func queries(t *testing.T) (all []string) {
	t.Helper()
	type query struct{ Expr string }
	var alerts struct{ Groups []struct{ Rules []query } }
	var dashboard struct{ Panels []struct{ Targets []query } }
	check(t, yaml.Unmarshal([]byte(read(t, files+"alerts.yaml")), &alerts))
	check(t, json.Unmarshal([]byte(read(t, files+"dashboard.json")), &dashboard))
	if len(alerts.Groups) != 1 || len(dashboard.Panels) == 0 {
		t.Fatal("want one group of alerts and at least one panel")
	}
	found := alerts.Groups[0].Rules
	for _, panel := range dashboard.Panels {
		found = append(found, panel.Targets...)
	}
	for _, q := range found {
		all = append(all, strings.ReplaceAll(q.Expr, "$__rate_interval", "1m"))
	}
	return all
}

// checkQuery returns an error if a query uses a metric, label or label value that is not exported.
func checkQuery(query, metrics string) error {
	selectors := selector.FindAllStringSubmatch(query, -1)
	if len(selectors) == 0 {
		return fmt.Errorf("%s: no Strandline metric", query)
	}
	for _, m := range selectors {
		name, labels := m[1], m[2]
		series := strings.Join(regexp.MustCompile(`(?m)^`+name+`[{ ].*`).FindAllString(metrics, -1), "\n")
		if series == "" {
			return fmt.Errorf("%s: %s is not exported", query, name)
		}
		for _, g := range grouping.FindAllStringSubmatch(query, -1) {
			labels += "," + g[1]
		}
		for _, l := range matcher.FindAllStringSubmatch(labels, -1) {
			if l[1] != "job" && l[1] != "instance" && !strings.Contains(series, l[1]+"="+l[2]) {
				return fmt.Errorf("%s: no series of %s has %s", query, name, l[0])
			}
		}
	}
	return nil
}

func TestQueriesUseExportedMetrics(t *testing.T) {
	s, n := newSite(t), systemdNode(t)
	s.addrs["postgres:5432"] = pgsrv.Start(t).Addr
	cert, key := certs.New(t).Issue("node")
	n.env = map[string]string{ // Some metrics exist only in a cluster, or with TLS.
		"STRANDLINE_CONTROL": pgsrv.URLAt("postgres:5432", "strandline"), "STRANDLINE_KAFKA_LISTENERS_SECURE_LISTEN": "127.0.0.1:9093",
		"STRANDLINE_KAFKA_LISTENERS_SECURE_TLS_CERT_FILE": cert, "STRANDLINE_KAFKA_LISTENERS_SECURE_TLS_KEY_FILE": key,
	}
	p := s.start(n)[0]
	s.roundTrip(p.Kafka, 1)
	var metrics string
	s.eventually(func(context.Context) error { // A slow scrape omits the lags.
		metrics = s.get(p.Admin+"/metrics", token)
		return checkQuery("strandline_group_lag", metrics)
	})
	for _, query := range queries(t) {
		if err := checkQuery(query, metrics); err != nil {
			t.Error(err)
		}
	}
	for _, wrong := range []string{`strandline_partition`, `strandline_partitions{state="off"}`, `sum by (status) (strandline_partitions)`} {
		if checkQuery(wrong, metrics) == nil {
			t.Errorf("%s was accepted", wrong)
		}
	}
}

func TestPrometheusAcceptsTheQueries(t *testing.T) {
	promtool, file := testenv.Tool(t, "promtool", installValidators), filepath.Join(t.TempDir(), "rules.yaml")
	rules := []byte("groups:\n- name: queries\n  rules:\n")
	for i, query := range queries(t) {
		rules = fmt.Appendf(rules, "  - {record: query%d, expr: %q}\n", i, query)
	}
	check(t, os.WriteFile(file, rules, 0o600))
	run(t, "", promtool, "check", "rules", file, files+"alerts.yaml")
	run(t, "testdata", promtool, "test", "rules", "alerts_test.yaml")
}
