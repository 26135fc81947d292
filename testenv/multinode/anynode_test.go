package multinode

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

func TestRequestsReportAnOfflinePartitionOfAnotherNode(t *testing.T) {
	t.Parallel()
	r := twoBatches(t, 1)
	r.stop(1)
	r.shorten(shortenings["short"])
	r.start(1)
	admin := r.admin(2)
	r.eventually(func() error {
		if c, err := admin.Cluster(r.ctx()); err != nil || c.Leaderless > 0 {
			return fmt.Errorf("node 1 is not online: %w", err)
		}
		return nil
	})
	_, switchErr := admin.Switch(r.ctx(), "events", client.Switch{Action: "start", DryRun: true})
	for request, err := range map[string]error{
		"switch":          switchErr,
		"diskless.enable": admin.AlterConfigs(r.ctx(), "events", map[string]*string{"diskless.enable": new("true")}),
		"legal hold":      admin.AlterConfigs(r.ctx(), "events", map[string]*string{"strandline.legal.hold": new("true")}),
	} {
		if !strings.Contains(fmt.Sprint(err), "partition 0 is offline") {
			t.Errorf("%s: %v", request, err)
		}
	}
}

// The user may be missing because another node deleted it and failed to write a snapshot.
func TestUserChangeRetriedOnAnotherNodeIsPublished(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(1, 2)
	snapshots := func() int {
		var state struct {
			Done int `json:"snapshots_done"`
		}
		record, err := r.store.ReadCluster(r.ctx())
		r.must(err)
		r.must(json.Unmarshal(record.Body, &state))
		return state.Done
	}
	before := snapshots()
	if err := r.admin(2).DeleteUser(r.ctx(), "ana"); err == nil || snapshots() == before {
		t.Errorf("the retry returned %v after %d snapshots", err, snapshots()-before)
	}
}
