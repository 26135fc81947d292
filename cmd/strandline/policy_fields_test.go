package main

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/sr"
	"github.com/twmb/franz-go/pkg/sr/srfake"

	"github.com/strandline-io/strandline/cmd/strandline/internal/author"
	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/wasm"
)

// withManifest writes a copy of a module with a changed manifest.
func withManifest(t *testing.T, file string, change func(*plugins.Manifest)) string {
	t.Helper()
	module, _ := os.ReadFile(file)
	found, err := wasm.Inspect(module)
	if err == nil {
		change(&found.Manifest)
		module, err = wasm.SetManifest(module, found.Manifest)
	}
	if err != nil {
		t.Fatal(err)
	}
	return tempFile(t, "changed.wasm", string(module))
}

// redactsEveryFormat runs a module that redacts the field email on values with schemas.
func redactsEveryFormat(t *testing.T, module string) {
	t.Helper()
	const id1, id2, id9 = "=\x00\x00\x00\x00\x01", "=\x00\x00\x00\x00\x02", "=\x00\x00\x00\x00\x09"
	for _, c := range []struct {
		format, file  string
		schema        sr.Schema
		before, after string
	}{
		{"avro", "a.avsc", sr.Schema{Schema: avroAccount}, "\x02a\x02", "\x10REDACTED\x02"},
		{
			"protobuf", "a.proto",
			sr.Schema{Schema: `syntax = "proto3"; message A { string email = 1; }`, Type: sr.TypeProtobuf},
			"\x00\x0a\x01a", "\x00\x0a\x08REDACTED",
		},
		{
			"json", "a.json",
			sr.Schema{Schema: `{"properties": {"email": {"type": "string"}}}`, Type: sr.TypeJSON},
			`{"email":"a"}`, `{"email":"REDACTED"}`,
		},
	} {
		registry := srfake.New()
		t.Cleanup(registry.Close)
		registry.SeedSchema("c-value", 1, 1, c.schema)
		var down atomic.Bool
		registry.Intercept(func(w http.ResponseWriter, _ *http.Request) bool {
			if down.Load() {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
			return down.Load()
		})
		s := newShellWith(t, func(c *gateway.Config, _ *gateway.Deps) { c.SchemaRegistry.URL = registry.URL() })
		s.must("topic", "create", "c", "--set", "cleanup.policy=compact")
		s.produceValues("a=superseded", "a"+id1+c.before, "b"+id9+c.before)
		s.writeKeys(0)
		flags := ` --config {"age_ms":0} --value-format ` + c.format
		const counts = "2 records kept, 1 superseded, 1 replaced by the policy, 1 not decoded"
		records := tempFile(t, "records", s.must("topic", "consume", "c", "--json"))
		schema := " --schema 1=" + tempFile(t, c.file, c.schema.Schema)
		s.expect(0, "policy test --module "+module+" --records "+records+flags+schema,
			"1 replace", "1 keep not decoded", "REDACTED", "offset 2: no --schema has the ID 9")
		s.expect(0, "policy explain c "+module+flags, counts, "offset 2 of c/0: schema 9")
		misspelled := withManifest(t, module, func(m *plugins.Manifest) { m.Name, m.Fields[0] = "misspelled", "emial" })
		s.expect(1, "policy explain c "+misspelled+flags, "no schema of the topic has the field emial")
		s.must("policy", "push", misspelled)
		s.expect(1, "policy activate c misspelled --yes"+flags, "no schema of the topic has the field emial")
		s.must("policy", "push", module)
		s.expect(0, "policy activate c redact-field-rust --yes"+flags, "left 1 record unchanged")

		registry.SeedSchema("other", 1, 2, sr.Schema{Schema: c.schema.Schema + " ", Type: c.schema.Type})
		s.produceValues("c" + id2 + c.before)
		down.Store(true)
		for range 6 { // one more than the failures that quarantine a module
			s.expect(1, "topic compact c --now", "the schema registry is unavailable")
		}
		s.wantValues("a=superseded", "a"+id1+c.before, "b"+id9+c.before, "c"+id2+c.before)
		down.Store(false)
		s.expect(0, "topic compact c --now --accept-undecoded",
			"2 replaced by the policy, 1 not decoded", "offset 2: schema 9")
		s.wantValues("a"+id1+c.after, "b"+id9+c.before, "c"+id2+c.after)
		s.expect(0, "policy status c", "1 not decoded")
		s.expect(0, "policy journal c", "1 not decoded")
		s.wantMetric("strandline_policy_undecoded_records_total [1-9]")
		s.expect(1, "policy push "+withManifest(t, module, func(m *plugins.Manifest) { m.Fields[0] = "a..b" }),
			"invalid path")
	}
}

func (s *shell) wantMetric(pattern string) {
	s.t.Helper()
	response, err := http.Get("http://" + strings.TrimPrefix(s.admin, "http://") + "/metrics")
	if err != nil {
		s.t.Fatal(err)
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	wantMatches(s.t, string(text), pattern)
}

func TestDropDeletedExample(t *testing.T) {
	s, _ := startExample(t, "drop-deleted", "go", "cleanup.policy=compact")
	large := fmt.Sprintf(`{"text":%q,"deleted":true}`, strings.Repeat("x", 1<<20-200))
	s.produceValues(`a={"deleted":false}`, "b="+large, `c={"deleted":true`, `d={"deleted":true,"email":"d"}`)
	s.expect(0, "policy activate c drop-deleted-go --yes")
	s.expect(0, "policy activate c --yes --rules "+tempFile(t, "r.yaml", "- redact: email"))
	s.expect(0, "topic compact c --now --accept-undecoded",
		"2 records kept, 0 superseded, 2 dropped by the policy, 1 not decoded")
	s.wantValues(`a={"deleted":false}`, `c={"deleted":true`)
}

func TestTenantRetentionExample(t *testing.T) {
	const day = 24 * time.Hour
	s, module := startExample(t, "tenant-retention", "go", "retention.ms=-1")
	checkDeclaredTimes(t, module)
	table := []byte("name,tenant,days\r\n")
	for i := range 100_000 {
		table = fmt.Appendf(table, "\"a, b\",t%d,%d\r\n", i, 1+i%30)
	}
	const push, columns = "policy dataset push days ", " --column tenant --value-column days"
	s.expect(1, push+tempFile(t, "t.csv", "tenant,days\na,1\n\na,2\n")+columns, "lines 2 and 4 have the same key")
	s.expect(1, push+tempFile(t, "t.csv", "tenant,days\na,\n")+columns, "--value-column", "line 2 has no value")
	s.expect(2, push+tempFile(t, "t.csv", "a,1\n")+" --value-column 2", "pass both")
	s.expect(0, push+tempFile(t, "t.csv", "t0\n"), "days@1 with 1 key")
	s.expect(0, push+tempFile(t, "t.csv", string(table))+columns, "days@2 with 100000 keys and 100000 values")
	s.expect(0, "policy dataset list", "days@1 1 ", "days@2 100000 with values")

	record := func(tenant string) string { return `{"tenant":"` + tenant + `"}` }
	s.writeRecords(textRecord("", record("t0"), 2*day), textRecord("", record("t99999"), 9*day),
		textRecord("", record("t99999"), 11*day), textRecord("", record("t100000"), 900*day))
	rules := " --rules " + tempFile(t, "r.yaml", `- drop: age.getHours() > 24 * int(lookup(value.tenant))`)
	s.expect(1, "policy explain c --dataset days@1"+rules, "has only keys")
	s.expect(0, "policy explain c --dataset days"+rules, "2 dropped by the policy", "1 2 1 drop when")
	s.expect(0, "policy test --uncompacted --dataset "+tempFile(t, "days", "t0,1\n")+rules+" --records "+
		tempFile(t, "records", s.must("topic", "consume", "c", "--json")), "1 dropped by the policy", "1 1 3 drop when")

	const activate = "policy activate c tenant-retention --uncompacted --yes --dataset days"
	s.expect(1, activate+"@1", "has only keys")
	s.expect(0, activate, "data set: days@2")
	s.must("topic", "compact", "c")
	s.holds("1:"+record("t99999"), "3:"+record("t100000"))
}

// expireByTable is a retention policy that expires all closed segments of a topic whose value in the data set is x.
const expireByTable = `#include "tlp.h"
static int32_t configure(tlp_settings *s) { return 0; }
static int32_t retain(const tlp_pass *p, tlp_decision *out) {
	tlp_bytes value;
	for (uint32_t i = 0; i + 1 < p->count; i++)
		if (tlp_lookup(tlp_topic(p), &value) && value.at[0] == 'x') out[i].action = TLP_EXPIRE;
	return 0;
}
TLP_CONFIGURE(configure)
TLP_RETENTION(retain)
`

func TestRetentionPolicyWithADataSet(t *testing.T) {
	p, err := author.Create("c", plugins.Retention, filepath.Join(t.TempDir(), "by-table"))
	if err != nil {
		t.Fatal(err)
	}
	writeFile(t, filepath.Join(p.Dir, "policy.c"), expireByTable)
	p.Manifest.ABIMinor, p.Manifest.Needs = plugins.FieldsMinor, plugins.Needs{DataSet: true, DataSetValues: true}
	if _, err := p.Build(t.Context()); err != nil {
		testenv.Missing(t, "clang", err.Error())
	}
	s := newShell(t)
	s.must("topic", "create", "c", "--set", "strandline.retention.policy.max.percent=100")
	s.writeKeys(0, "a")
	s.must("policy", "push", p.Module())
	for _, table := range []string{"other,x", "c,x"} {
		s.expect(0, "policy dataset push table --column 1 --value-column 2 "+tempFile(t, "t.csv", table))
	}
	s.expect(1, "policy activate c by-table --yes", "needs a data set", "strandline.retention.policy.dataset")
	s.expect(1, "policy activate c time-size --yes --dataset table", "does not read a data set")
	s.expect(0, "policy explain c "+p.Module()+" --dataset table", "expire")
	s.expect(0, "policy activate c by-table --yes --dataset table@1", "the data set table@1")
	s.expect(0, "policy explain c --dataset table@2", "expire")
	for range 4 { // three runs of probation
		s.must("topic", "retain", "c")
	}
	s.holds("0:v")
	s.expect(0, "policy activate c by-table --yes --dataset table",
		"now uses by-table@0.1.0 with settings {} and the data set table@2")
	for range 4 {
		s.must("topic", "retain", "c")
	}
	s.holds()
	s.expect(0, "policy journal c --replay", "by-table@0.1.0 with table@2", "same")
	s.expect(1, "policy dataset delete table@2", "c names it in strandline.retention.policy.dataset")
	s.expect(1, "policy dataset delete table@1", "--unset strandline.retention.policy.previous")
	s.expect(0, "policy rollback c", "data set: table@1")
	s.expect(0, "policy activate c time-size --yes")
	s.expect(0, "policy dataset delete table@2")
}
