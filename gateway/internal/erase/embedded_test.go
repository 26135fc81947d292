package erase

import (
	"fmt"
	"testing"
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
