package doctor

import (
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/tiers/remote"
)

func TestRetainedDeletionsAreExplained(t *testing.T) {
	c := gateway.DefaultConfig()
	if got := costChecks(c); len(got) > 0 {
		t.Errorf("with defaults: %+v", got)
	}
	c.Bucket, c.AutoRebuild = "s3://logs/main?endpoint=https://storage.googleapis.com", true
	got := costChecks(c)
	if len(got) != 2 || !strings.Contains(got[0].Advice, "erased records") || !strings.Contains(got[1].Found, "every 5s") {
		t.Errorf("got %+v", got)
	}
	rules := []remote.LifecycleRule{{Enabled: true, OldVersions: true}}
	if got := evaluateSettings(remote.Settings{Versioning: "Enabled", Rules: rules}); !strings.Contains(got.Advice, "erasure") {
		t.Errorf("with versioning: %+v", got)
	}
}
