package plugins

import (
	"strings"
	"testing"
)

func TestSafetyLimitsNameTheirSettings(t *testing.T) {
	for rule, setting := range map[Rule]string{Floor: "min.ms", Radius: "max.percent", Hourly: "max.percent"} {
		if text := rule.Words(); !strings.Contains(text, "strandline.retention.policy."+setting) {
			t.Errorf("%s does not name %s: %s", rule, setting, text)
		}
	}
}
