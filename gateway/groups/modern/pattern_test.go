package modern

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/strandline-io/strandline/tiers"
)

// named are topics with these names.
func named(names ...string) []Topic {
	slices.Sort(names)
	ts := make([]Topic, len(names))
	for i, name := range names {
		ts[i] = topic(name, 1)
	}
	return ts
}

// TestPatterns finds what package regexp finds.
func TestPatterns(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		text := rapid.StringMatching(`(\(\?i\))?(\^|\\b|\(a|b\||[abc.]|\[^a\]|[ab][*+?]|\.\*|\)[*?]?|\$|\\B|a\{0,3\}|\\w){0,8}`).Draw(rt, "pattern")
		_, err := regexp.Compile(text)
		p, mine := newPattern(text)
		if (err == nil) != (mine == nil) {
			rt.Fatalf("%q: %v, want %v", text, mine, err)
		}
		if err != nil || text == "" {
			return
		}
		want := regexp.MustCompile(`\A(?:` + text + `)\z`)
		topics := named(rapid.SliceOfDistinct(rapid.StringMatching(`[abAC.-]{0,5}`), rapid.ID).Draw(rt, "names")...)
		found := p.among(topics)
		for i, topic := range topics {
			if fits := want.MatchString(topic.Name); fits != slices.Contains(found, i) || fits != p.fits(topic.Name) {
				rt.Fatalf("%q fits %q: %v, found %v, %v", text, topic.Name, fits, found, p.fits(topic.Name))
			}
		}
	})
}

// TestPatternsThatTakeLong are rejected, and ordinary patterns are accepted even with many topics.
func TestPatternsThatTakeLong(t *testing.T) {
	var long, short []string
	for i := range 10_000 {
		name := fmt.Sprintf("%x.%s-%d", i*7919%10_007, strings.Repeat("orders", i%5), i)
		long, short = append(long, name+strings.Repeat("x", 100)), append(short, name)
	}
	list := ".*(?:" + strings.Join(short[:60], "|") + ").*"
	for _, c := range []struct {
		names []string
		regex string
		kind  tiers.Kind
	}{
		{short, ".*orders.*", 0},
		{short, list, 0},
		{long, "(?:[a-z0-9.-]?){1000}y", tiers.InvalidRegex},
	} {
		r := newRig(t, named(c.names...)...)
		h := heartbeatOf("a", Join)
		h.Regex = &c.regex
		_, err := r.g.Heartbeat(r.now, r.topics, h)
		wantKind(t, c.regex, err, c.kind)
	}
}
