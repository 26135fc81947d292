package erase

import (
	"fmt"
	"testing"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/selection"
)

func TestSearchLooksInsideStringsThatHoldJSON(t *testing.T) {
	wrap := func(text string) string { return fmt.Sprintf(`{"p":%q}`, text) }
	for name, c := range map[string]struct{ place, key, value, want string }{
		"a number":       {"field=c", "", wrap(`{"c":1003}`), ". field=p 1/0"},
		"two levels":     {"field=c", "", wrap(wrap(` ["Ana"]`)), ". field=p 1/0"},
		"a name":         {"field=c", "", wrap(`{"ana":1}`), ". field=p 1/0"},
		"a named string": {"field=p", "", wrap(`{"c":1003}`), ". field=p 1/0"},
		"a whole value":  {"header=h", "", `"[1003]"`, ". elsewhere 1/0"},
		"a key":          {"key", wrap(`[1003]`), "", ". elsewhere 1/0"},
		"someone else's": {"field=c", "", `{"c":1,"p":"[1003]"}`, ". field=p 0/1"},
		"another number": {"field=c", "", wrap(`{"c":10030}`), "."},
		"other text":     {"field=c", "", wrap(`[1003] failed`), "."},
	} {
		s := newTestSearcher(t, "1003 ana", c.place)
		got := s.run(t, c.key, c.value)
		if suggested := suggest("t", s.by, s.result()); got != c.want || suggested != nil {
			t.Errorf("%s: %q, suggesting %q", name, got, suggested)
		}
	}
}

func TestSearchLooksInsideHeadersThatHoldJSON(t *testing.T) {
	for name, c := range map[string]struct{ place, header, value, want string }{
		"an object":      {"field=c", `{"user":{"id":1003}}`, `{}`, " header=h 1/0"},
		"two levels":     {"field=c", `{"p":"[\"Ana\"]"}`, `{}`, " header=h 1/0"},
		"a JSON string":  {"field=c", `"{\"id\":1003}"`, `{}`, " header=h 1/0"},
		"a named header": {"header=h", `{"id":1003}`, `{}`, " header=h 1/0"},
		"someone else's": {"field=c", `{"id":1003}`, `{"c":1}`, " header=h 0/1"},
		"another number": {"header=h", `{"id":10030}`, `{}`, ""},
	} {
		s := newTestSearcher(t, "1003 ana", c.place)
		r := &batch.Record{Value: []byte(c.value), Headers: []batch.RecordHeader{{Key: "h", Value: []byte(c.header)}}}
		if verdict, err := s.judge.judge(r); verdict == selection.Matches || err != nil {
			t.Fatalf("%s: verdict %d: %v", name, verdict, err)
		}
		err := s.observe(r, false)
		if got := s.run(t); err != nil || got != c.want || got != "" && s.result()[0].Kind != client.FindingEmbedded {
			t.Errorf("%s: %+v: %v", name, s.result(), err)
		}
	}
}
