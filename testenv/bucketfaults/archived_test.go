package bucketfaults

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/testenv/faultproxy"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// S3 responds to a GET of an archived object with 403 InvalidObjectState, and to a HEAD with 200.
func TestArchivedSegment(t *testing.T) {
	archived := faultproxy.Rule{Method: http.MethodGet, Key: ".log", Action: faultproxy.Status, Status: http.StatusForbidden, Code: "InvalidObjectState", Times: -1}
	for _, driver := range drivers() {
		t.Run(driver, func(t *testing.T) {
			s, ctx := newSite(t, driver), t.Context()
			n := s.up()
			s.fill(n)
			o := s.owner(n)
			wantWarning := func(want bool) {
				t.Helper()
				health, err := admin(n).Ready(ctx)
				if text := fmt.Sprint(health.Warnings); err != nil || want != (strings.Contains(text, "offsets [0,") && strings.Contains(text, "InvalidObjectState")) {
					t.Fatalf("warnings: %s, %v", text, err)
				}
			}
			s.insist("upload", o.CopyAll)
			s.proxy.Add(archived)
			if err := admin(n).AlterConfigs(ctx, topicName, map[string]*string{"local.retention.bytes": new("0")}); err != nil {
				t.Fatal(err)
			}
			if err := o.Retain(ctx); err == nil || o.View().LocalLogStart != 0 {
				t.Fatalf("the local copy was not kept: %v", err)
			}
			wantWarning(true)
			s.read(n)

			s.proxy.Clear()
			s.eventually("eviction", func() bool { return o.Retain(ctx) == nil && o.View().LocalLogStart == records })
			wantWarning(false)
			s.proxy.Add(archived)
			if _, err := o.Read(ctx, partition.ReadRequest{CurrentEpoch: tiers.NoEpoch, FetchedEpoch: tiers.NoEpoch, MinOne: true}); err == nil {
				t.Fatal("an archived segment was read")
			}
			if admin(n).Reopen(ctx, topicName, 0, true) == nil {
				t.Error("an archived segment was given up")
			}
			s.down(n)
			n = s.up()
			s.owner(n)
			wantWarning(true)
			s.proxy.Clear()
			s.read(n)
			wantWarning(false)
		})
	}
}
