package main

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"
	"github.com/twmb/franz-go/pkg/sr/srfake"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
)

// mixedTopic starts a node whose topic c has Avro, Protobuf, JSON and two values that cannot be decoded.
func mixedTopic(t *testing.T) (_ *shell, registryDown *atomic.Bool) {
	t.Helper()
	registry, down := srfake.New(), new(atomic.Bool)
	t.Cleanup(registry.Close)
	registry.SeedSchema("c-value", 1, 1, sr.Schema{Schema: avroAccount})
	registry.SeedSchema("other", 1, 2, sr.Schema{
		Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; message A { string email = 1; int64 id = 2; string plan = 3; }`,
	})
	registry.Intercept(func(w http.ResponseWriter, _ *http.Request) bool {
		if down.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		return down.Load()
	})
	s := newShellWith(t, func(c *gateway.Config, _ *gateway.Deps) { c.SchemaRegistry.URL = registry.URL() })
	s.must("topic", "create", "c")
	s.produceValues("a=\x00\x00\x00\x00\x01\x02a\x00", "b=text", "c=\x00\x00\x00\x00\x01\x02c\x02",
		"d=\x00\x00\x00\x00\x09?", "e=\x00\x00\x00\x00\x02\x00\x0a\x01e\x1a\x04PAID", `f={"plan":"PAID"}`)
	return s, down
}

func TestConsumeDecodesAndFilters(t *testing.T) {
	s, down := mixedTopic(t)
	down.Store(true)
	s.expect(0, "topic consume c --decode", "offset 0 was not decoded: ", "unavailable", "4 records were printed without")
	down.Store(false)
	const avro, proto = `{"email":"c","plan":"PAID"}`, `{"email":"e","plan":"PAID","id":0}`
	for command, want := range map[string]string{
		"c -n 1":                 "\x00\x00\x00\x00\x01\x02a\x00\n",
		"c --decode --from 2":    avro + "\n\x00\x00\x00\x00\x09?\n" + proto + "\n" + `{"plan":"PAID"}` + "\n",
		"c --where key=='b' -K:": "b:text\n",
		"c --decode --where value.plan=='PAID' -n 2":        avro + "\n" + proto + "\n",
		"c --decode --where value.plan=='PAID' -n 1 -g one": avro + "\n",
	} {
		if out, errs, code := s.run(strings.Fields("topic consume " + command)...); out != want || code != 0 {
			t.Errorf("%s: got %q, want %q; code %d: %s", command, out, want, code, errs)
		}
	}
	s.expect(0, "topic consume c --decode --where value.plan=='PAID' -n 1 -g one", proto)
	s.expect(0, "topic consume c --decode --json", `"headers":[],"decoded":`+avro+"}",
		"offset 3 was not decoded: schema 9")
	s.expect(0, "topic consume c --where value.plan=='x'", "--where skipped 2 records")
	s.expect(0, "topic consume c --where value.emial=='c'", "skipped 4 records in which a field is missing")
	s.expect(2, "topic consume c --where value.plan==PAID", "line 1, column 13: undeclared reference")
	s.expect(2, "topic consume c --where listed(key)", "only a rule can use a data set")
	s.expect(0, "policy explain c --sample --value-format avro --rules "+tempFile(t, "r.yaml", "- redact: email"),
		"value before: "+avro, `value after: {"email":"REDACTED","plan":"PAID"}`)
}

func TestSearchByConditionCountsEachUndecodedRecordOnce(t *testing.T) {
	s, down := mixedTopic(t)
	node := client.New(s.admin, nil)
	down.Store(true)
	_, err := node.Search(t.Context(), "c", 0, client.Search{Where: "value.plan == 'PAID'"})
	if !strings.Contains(fmt.Sprint(err), "the schema registry is unavailable") {
		t.Errorf("a search without the registry returned %v", err)
	}
	down.Store(false)
	for _, q := range []client.Search{{Count: 1}, {Count: 2}, {Count: 9}, {Count: 1, OldestFirst: true}} {
		q.Where, q.To = "value.plan == 'PAID'", new(int64(6))
		var found []int64
		var missed client.Unexamined
		for q.From < *q.To {
			step, err := node.Search(t.Context(), "c", 0, q)
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range step.Matches {
				found = append(found, m.Record.Offset)
			}
			missed.Add(step.Unexamined)
			q.From, q.To = step.From, &step.To
		}
		slices.Sort(found)
		if !slices.Equal(found, []int64{2, 4, 5}) || missed.Records != 2 {
			t.Errorf("%+v found %v and missed %+v", q, found, missed)
		}
	}
	step, err := node.Search(t.Context(), "c", 0, client.Search{Text: "free", Decode: true, PreviewBytes: 12})
	want := client.Decoded{SchemaID: "1", Format: "avro", JSON: `{"email":"a"`}
	if err != nil || len(step.Matches) != 1 || *step.Matches[0].Decoded != want || step.Matches[0].DecodedBytes != 27 {
		t.Errorf("the search for an enum's symbol returned %+v, %v", step, err)
	}
	_, err = node.Poll(t.Context(), "c", 0, client.Poll{Group: "g", AutoCommit: true, Decode: true})
	if !strings.Contains(fmt.Sprint(err), "cannot be combined with auto_commit") {
		t.Errorf("a poll that could fail after its commit returned %v", err)
	}
}
