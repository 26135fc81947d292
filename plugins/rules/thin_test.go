package rules

import (
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
)

func TestThinningKeepsTheLastRecordOfEachGroup(t *testing.T) {
	const bySensor = "- thin: {by: value.s, every: 1h}\n"
	// Each record is AGE=VALUE, and now is a full hour.
	for name, c := range map[string]struct{ rules, records, want string }{
		"timestamp, then offset": {bySensor, `1m={"s":1} 1m={"s":1} 2m={"s":1} 3m={"s":2}`, "drop keep drop keep"},
		"periods of the key":     {"- thin: {every: 1h}", `61m=a 60m=b 1ms=c 0s=d`, "keep drop keep keep"},
		"missing and malformed":  {bySensor, `1m={} 1m={} 1m={ 1m={`, "keep keep keep keep"},
		"redacted":               {bySensor, `1m={"s":"REDACTED"} 1m={"s":"REDACTED"}`, "keep keep"},
		"null and inexact":       {bySensor, `1m={"s":null} 1m={"s":null} 1m={"s":0.1} 1m={"s":0.1}`, "keep keep keep keep"},
		"when": {
			bySensor + "  when: age > duration('5m')", `7m={"s":1} 6m={"s":1} 1m={"s":1}`, "drop keep keep",
		},
		"a later drop rule":      {bySensor + "- drop: value.bad", `2m={"s":1} 1m={"s":1,"bad":true}`, "keep drop"},
		"an undecided drop rule": {"- thin: {every: 1h}\n- drop: value.bad", `2m={} 1m={`, "keep keep"},
		"two fields": {
			"- thin: {by: [value.a, value.b], every: 1d}",
			`1m={"a":"x","b":"yz"} 1m={"a":"xy","b":"z"} 1m={"a":"x","b":"yz"}`, "drop keep keep",
		},
		"two levels": {
			bySensor + "- thin: {by: value.r, every: 1h}",
			`3m={"s":1,"r":1} 2m={"s":2,"r":1} 1m={"s":2,"r":2}`, "keep drop keep",
		},
	} {
		b := &plugins.Batch{Now: now, Flags: plugins.BatchUncompacted}
		for i, text := range strings.Fields(c.records) {
			age, value, _ := strings.Cut(text, "=")
			d, _ := time.ParseDuration(age)
			r := record(value)
			r.Offset, r.Timestamp = tiers.Offset(i), now-d.Milliseconds()
			b.Records = append(b.Records, r)
		}
		st := begin(t, c.rules, nil)
		if err := st.RankSample(b); err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(results(t, st, b.Flags, b.Records...), " "); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestPeriodsFollowTheCalendar(t *testing.T) {
	for text, days := range map[string][2]string{
		"1d": {"2024-02-29", "2024-03-01"}, "7d": {"2024-01-01", "2024-01-08"},
		"1mo": {"2024-02-01", "2024-03-01"}, "3mo": {"2024-10-01", "2025-01-01"},
	} {
		p, err := parsePeriod(text)
		first, _ := time.Parse(time.DateOnly, days[0])
		next, _ := time.Parse(time.DateOnly, days[1])
		from, end := first.UnixMilli(), next.UnixMilli()
		if err != nil || p.of(from-1) == p.of(from) || p.of(from) != p.of(end-1) || p.of(end-1) == p.of(end) {
			t.Errorf("%v is no period of %s: %v", days, text, err)
		}
	}
}

func TestMistakesInThinRules(t *testing.T) {
	for text, want := range map[string]string{
		"- thin: 1h":                                      "has no period",
		"- thin: {every: 0s}":                             "column 17: invalid period",
		"- thin: {every: 1M}":                             "1mo for calendar months",
		"- thin: {every: 1h, per: key}":                   `key "per"`,
		"- thin: {every: 1h, by: }":                       "expected a group",
		"- thin: {every: 1h, by: sensor}":                 "undeclared reference",
		"- thin: {every: 1h, by: timestamp}":              "must be a string",
		"- thin: {every: 1h, by: string(age)}":            "cannot depend on age",
		"- thin: {every: 1h}\n  drop: value.a":            "another action",
		"- thin: {every: 1h, by: value.a}\n- redact: a":   "which line 2 redacts",
		"- thin: {every: 1h, when: value.a}\n- redact: a": "which line 2 redacts",
	} {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func TestMistakesInTheThinningOfAModule(t *testing.T) {
	by := func(text string) *plugins.Thinning { return &plugins.Thinning{By: text, Every: "1h"} }
	edits := []plugins.Capability{plugins.MayReadValues, plugins.MayReplace}
	for want, m := range map[string]plugins.Manifest{
		"read_values":    {Thin: by("value.b")},
		"read_headers":   {Thin: by("headers.b")},
		"cannot call":    {Thin: by("lookup(key)")},
		"line 1 redacts": {Thin: by("value.a"), Capabilities: edits},
		"may change":     {Thin: by("value.b"), Capabilities: edits, Fields: []string{"b"}},
		"may replace":    {Thin: by("value.b"), Capabilities: edits, Needs: plugins.Needs{ValuePrefix: 9}},
	} {
		if err := begin(t, "- redact: a", nil).set.AddModule(m); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestOneAgedRedactionDoesNotExemptAnother(t *testing.T) {
	st := begin(t, "- redact: a\n  when: age > duration('1s')\n- redact: b\n  when: age > duration('50m')", nil)
	st.Restrict(plugins.Unprotected, now-30*time.Minute.Milliseconds())
	for value, want := range map[string]bool{
		`{"a":"x","b":"x"}`: false, `{"a":"x","b":"REDACTED"}`: false, `{"a":"REDACTED","b":"x"}`: true,
	} {
		got := results(t, st, 0, record(value))
		if _, _, aged := st.Note(0); aged != want || got[0] != `{"a":"REDACTED","b":"REDACTED"}` {
			t.Errorf("%s becomes %s; came of age: %t", value, got, aged)
		}
	}
}
