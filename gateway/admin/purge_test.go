package admin

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

// TestPurgeRequiresDryRunHistories: only the histories that a dry run returned can be purged, so a
// repeated request purges nothing new.
func TestPurgeRequiresDryRunHistories(t *testing.T) {
	r := newRig(t)
	r.unordered()
	const path = "/v1/topics/orders/purge"
	for body, wantText := range map[string]string{
		`{}`:                              "with dry_run first",
		`{"confirm":true}`:                "the partitions that the dry run returned",
		`{"confirm":true,"dry_run":true}`: "mutually exclusive",
		`{"dry_run":true,"partitions":[{"partition":7}]}`: "the topic's partition count is",
	} {
		if resp, raw := r.call("POST", path, body); resp.StatusCode/100 != 4 || !strings.Contains(raw, wantText) {
			t.Errorf("%s: %d %s", body, resp.StatusCode, raw)
		}
	}
	plan, err := r.client.Purge(t.Context(), "orders", client.Purge{DryRun: true})
	if err != nil || plan.Done || len(plan.Partitions) != 1 {
		t.Fatalf("%+v, %v", plan, err)
	}
	p := plan.Partitions[0]
	if p.History != (client.History{HistoryGen: 1}) || p.HighWatermark != 4 || p.Segments != 2 || p.LocalBytes == 0 || p.RemoteBytes == 0 {
		t.Errorf("plan %+v", p)
	}
	req := client.Purge{Confirm: true, Partitions: []client.History{p.History}}
	if done, err := r.client.Purge(t.Context(), "orders", req); err != nil || !done.Done || len(done.Partitions) != 1 || done.Partitions[0] != p {
		t.Errorf("purged %+v, %v", done, err)
	}
	d, err := r.client.Topic(t.Context(), "orders")
	if err != nil || d.Detail[0].LogEnd != 0 || d.Detail[0].HistoryGen != 2 {
		t.Errorf("after the purge %+v, %v", d.Detail, err)
	}
	r.stamped(1)
	raw, err := json.Marshal(req)
	if err != nil {
		t.Fatal(err)
	}
	if resp, body := r.call("POST", path, string(raw)); resp.StatusCode != http.StatusConflict || !strings.Contains(body, "history generation is 2, the request has 1") {
		t.Errorf("again: %d %s", resp.StatusCode, body)
	}
	if d, err = r.client.Topic(t.Context(), "orders"); err != nil || d.Detail[0].LogEnd != 1 {
		t.Errorf("after the rejection %+v, %v", d.Detail, err)
	}
}
