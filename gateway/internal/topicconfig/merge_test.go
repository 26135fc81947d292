package topicconfig

import (
	"fmt"
	"strings"
	"testing"
)

func TestMergingFollowsRetention(t *testing.T) {
	custom := PolicyModule + "=sha256:" + strings.Repeat("0", 64)
	for settings, want := range map[string]string{
		"":                                     "{true 16h48m0s 134217728 168h0m0s false}",
		"retention.ms=-1 retention.bytes=1000": "{true 168h0m0s 100 0s false}",
		"segment.ms=60000 segment.bytes=5000":  "{true 1m0s 5000 168h0m0s false}",
		"local.retention.ms=604800000":         "{true 16h48m0s 134217728 168h0m0s true}",
		PolicyModule + "=builtin:tiered-age":   "{true 72h0m0s 134217728 720h0m0s true}",
		"strandline.merge=never":               "{false",
		custom:                                 "{false",
		custom + " strandline.merge=always":    "{true",
	} {
		set := map[string]string{}
		for pair := range strings.FieldsSeq(settings) {
			name, value, _ := strings.Cut(pair, "=")
			set[name] = value
		}
		if got := fmt.Sprint(settingsOf(t, true, nil).Config(set).Merging); !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %s, want %s", settings, got, want)
		}
	}
}

func TestRulesWithAnAgeLimitMergeOnlyDays(t *testing.T) {
	for _, c := range []struct {
		rules, mode string
		hours       float64
	}{
		{"- drop: age > duration('720h')", "auto", 24},
		{"- drop: age > duration(value.ttl)", "auto", 24},
		{"- drop: age > duration('720h')", "always", 168},
		{"- drop: key == 'a'", "auto", 168},
	} {
		set := map[string]string{
			"retention.ms": "-1", CompactionModule + ".uncompacted": "true", Rules: c.rules, mergeMode: c.mode,
		}
		if got := settingsOf(t, true, nil).Config(set).Merging.Span; got.Hours() != c.hours {
			t.Errorf("%+v: the span is %v", c, got)
		}
	}
}
