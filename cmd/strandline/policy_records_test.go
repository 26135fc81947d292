package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/cmd/strandline/internal/author"
	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/wasm"
)

// startExample builds an example, runs its cases, and pushes it to a node with default settings and
// the topic "c". Compiling a Go module takes longer than interpreting it here, so only a soak does.
func startExample(t *testing.T, name, language string, topicSettings ...string) (s *shell, module string) {
	t.Helper()
	dir, module := buildExample(t, name, language)
	soak := os.Getenv("STRANDLINE_SOAK") != ""
	s = newShellWith(t, func(c *gateway.Config, d *gateway.Deps) {
		if soak {
			c.DataDir, d.FS, d.Compiler = t.TempDir(), nil, wasm.InProcess{}
		}
	})
	var h author.Host
	defaults := gateway.DefaultConfig()
	h.Grant, _ = defaults.Policies.Grant()
	h.Host, _ = wasm.Open(t.Context(), wasm.Config{Interpret: true, Log: hclog.NewNullLogger()})
	raw, _ := os.ReadFile(module)
	cases, err := author.ReadCases(filepath.Join(dir, "cases"), nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range cases {
		if err := author.Check(t.Context(), h, raw, c); err != nil {
			t.Errorf("%s: %v", c.Name, err)
		}
	}
	create := []string{"topic", "create", "c", "--set", "min.cleanable.dirty.ratio=1"}
	for _, setting := range topicSettings {
		create = append(create, "--set", setting)
	}
	s.must(create...)
	s.must("policy", "push", module)
	return s, module
}

// writeRecords writes one closed, uploaded segment to the topic "c".
func (s *shell) writeRecords(records ...client.Record) {
	s.t.Helper()
	if _, err := client.New(s.admin, nil).ProduceTo(s.t.Context(), "c", 0, records...); err != nil {
		s.t.Fatal(err)
	}
	s.writeKeys(0)
}

// holds checks the records of the topic "c", each written as OFFSET:VALUE.
func (s *shell) holds(want ...string) {
	s.t.Helper()
	var got []string
	for line := range strings.Lines(s.must("topic", "consume", "c", "--json")) {
		var r struct {
			Offset int64
			Value  string
		}
		if err := json.Unmarshal([]byte(line), &r); err != nil {
			s.t.Fatal(err)
		}
		got = append(got, fmt.Sprintf("%d:%s", r.Offset, r.Value))
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		s.t.Errorf("the topic holds %v, want %v", got, want)
	}
}

func TestEraseListedExample(t *testing.T) {
	s, module := startExample(t, "erase-listed", "go", "cleanup.policy=compact")
	var list strings.Builder
	for i := range 50_000 {
		fmt.Fprintf(&list, "customer-%d\r\n", 2*i)
	}
	file := writeFile(t, filepath.Join(t.TempDir(), "erased.txt"), list.String())
	s.writeKeys(0, "customer-0", "customer-1", "customer-99998", "customer-0", "customer-3", "customer-5")

	s.rejected(1, "needs a data set", "policy", "activate", "c", "erase-listed", "--yes")
	s.rejected(1, "no such data set", "policy", "activate", "c", "erase-listed", "--dataset", "erased", "--yes")
	s.with("a\nb \n"+list.String()).rejected(1, "line 2 begins or ends", "policy", "dataset", "push", "erased", "-")
	s.rejected(1, "a name has 1 to 63", "policy", "dataset", "push", "Erased", file)
	s.shows("pushed erased@1 with 50000 keys", "policy", "dataset", "push", "erased", file)
	s.rejected(1, "does not read a data set", "policy", "activate", "c", "keep-latest", "--dataset", "erased")
	s.shows("2 dropped by the policy", "policy", "explain", "c", module, "--dataset", "erased")
	s.shows("data set: erased@1", "policy", "activate", "c", "erase-listed", "--dataset", "erased", "--yes")
	s.shows("3 records kept, 1 superseded, 2 dropped by the policy", "topic", "compact", "c")
	s.holds("1:v", "4:v", "5:v")

	// The topic keeps its version until another is attached.
	s.with("637573746f6d65722d33").shows("erased@2 with 1 key", "policy", "dataset", "push", "erased", "-", "--key-encoding", "hex")
	s.shows("1 dropped by the policy", "policy", "explain", "c", "--dataset", "erased")
	s.must("topic", "compact", "c")
	s.holds("1:v", "4:v", "5:v")
	s.shows("data set: erased@2", "policy", "activate", "c", "erase-listed", "--dataset", "erased", "--yes")
	s.must("topic", "compact", "c")
	s.holds("1:v", "5:v")
	s.shows("erase-listed@1.0.0 with erased@1", "policy", "journal", "c")

	s.shows("c (rollback)", "policy", "dataset", "list")
	s.rejected(1, "c names it in strandline.compaction.policy.dataset", "policy", "dataset", "delete", "erased@2")
	s.rejected(1, "c keeps it for a rollback", "policy", "dataset", "delete", "erased@1")
	s.rejected(1, "give the version", "policy", "dataset", "delete", "erased")
	s.shows("data set: erased@1", "policy", "rollback", "c")
	s.must("policy", "activate", "c", "keep-latest")
	s.shows("deleted erased@2", "policy", "dataset", "delete", "erased@2")
	s.shows("data set: erased@1", "policy", "rollback", "c")
	if keys := fmt.Sprint(s.bucket.Keys("datasets/")); keys != "[datasets/named/erased/1 datasets/named/erased/2.deleted]" {
		t.Errorf("the bucket has %s", keys)
	}
}

func textRecord(key, value string, age time.Duration) client.Record {
	r := client.Record{Value: []byte(value), Timestamp: time.Now().Add(-age)}
	if key != "" {
		r.Key = []byte(key)
	}
	return r
}

func TestKeepVersionsExample(t *testing.T) {
	for _, language := range []string{"go", "rust"} {
		t.Run(language, func(t *testing.T) {
			s, _ := startExample(t, "keep-versions", language, "cleanup.policy=compact")
			s.must("policy", "activate", "c", "keep-versions-"+language, "--yes")
			s.writeKeys(0, "a", "b", "a", "a")
			s.writeKeys(0, "a", "b", "a")
			s.must("topic", "compact", "c")
			s.holds("1:v", "3:v", "4:v", "5:v", "6:v")
			s.writeKeys(0, "a")
			s.must("topic", "compact", "c")
			s.holds("1:v", "4:v", "5:v", "6:v", "7:v")
		})
	}
}

func TestRedactFieldExample(t *testing.T) {
	const old, young = `{"id":1,"email":"ada@example.org"}`, `{"email":"bob@example.org"}`
	const redacted = `{"id":1,"email":"REDACTED"}`
	for _, language := range []string{"go", "rust"} {
		t.Run(language, func(t *testing.T) {
			s, module := startExample(t, "redact-field", language, "cleanup.policy=compact")
			name := "redact-field-" + language
			s.writeRecords(textRecord("a", old, 40*24*time.Hour), textRecord("b", young, time.Hour))
			change := "offset 0:\n  value before: " + old + "\n  value after:  " + redacted
			s.shows(change, "policy", "explain", "c", name, "--key", "a")
			s.shows(change, "policy", "explain", "c", name, "--sample")
			if language == "rust" { // the command compiles the module
				cacheCodeInTempDir(t)
				s.with(s.must("topic", "consume", "c", "--json")).shows(change, "policy", "test", "--module", module, "--records", "-")
			}
			s.rejected(2, "can permanently replace", "policy", "activate", "c", name)
			s.warns("the old content of 1 record", "topic", "config", "c", "--set", "strandline.compaction.policy="+name)
			s.shows("2 records kept, 0 superseded, 1 replaced by the policy", "topic", "compact", "c")
			s.holds("0:"+redacted, "1:"+young)
			s.shows(`"policy_replaced": 1`, "policy", "journal", "c", "--json")
			if out := s.must("topic", "compact", "c"); strings.Contains(out, "replaced") {
				t.Errorf("the second pass: %s", out)
			}
			if language == "rust" {
				redactsEveryFormat(t, module)
			}
		})
	}
}

func TestEraseEventsExample(t *testing.T) {
	const erased, other, config = `{"customer":"42"}`, `{"customer":"421"}`, `{"customers":["42"]}`
	s, _ := startExample(t, "erase-events", "go")
	s.writeRecords(textRecord("k", other, 0), textRecord("k", erased, 0), textRecord("", other, 0),
		textRecord("k", other, 0), textRecord("", erased, 0))
	s.shows("2 dropped by the policy", "policy", "explain", "c", "erase-events", "--config", config)
	s.rejected(1, "uncompacted", "policy", "activate", "c", "erase-events", "--config", config, "--yes")
	s.must("policy", "activate", "c", "erase-events", "--uncompacted", "--config", config, "--yes")
	s.must("topic", "compact", "c")
	s.holds("0:"+other, "2:"+other, "3:"+other)
}

func TestMonthEndsExample(t *testing.T) {
	s, _ := startExample(t, "month-ends", "go", "retention.ms=-1", "strandline.compaction.policy.max.percent=100")
	var records []client.Record
	year := time.Now().Year()
	for _, day := range []time.Time{time.Date(year-8, 1, 31, 12, 0, 0, 0, time.UTC), time.Date(year-2, 1, 1, 12, 0, 0, 0, time.UTC)} {
		for i := range 40 {
			at := day.AddDate(0, 0, i)
			records = append(records, client.Record{Key: []byte("a"), Value: []byte(at.Format("Jan-2")), Timestamp: at})
		}
	}
	s.writeRecords(append(records, textRecord("", "recent", 29*24*time.Hour))...)
	s.must("policy", "activate", "c", "month-ends", "--uncompacted", "--yes")
	s.must("topic", "compact", "c")
	s.holds("70:Jan-31", "79:Feb-9", "80:recent")
}
