package policies

import (
	"context"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

func TestInterruptedPassIsNotCounted(t *testing.T) {
	r := newRig(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	policy := partition.Policy{Module: "builtin:keep-latest", Settings: "{}"}
	c, err := r.OpenCompactor(ctx, policy, tiers.TopicPartition{Topic: "t"}, partition.RoleActive)
	if err != nil {
		t.Fatal(err)
	}
	cancel()
	_, err = c.Compact(&plugins.Batch{Topic: "t", Now: 1, Records: []plugins.Record{{Key: []byte("k")}}})
	c.Close()
	if calls := testutil.CollectAndCount(r.metrics.calls); plugins.ClassOf(err) != plugins.Busy || calls > 0 {
		t.Errorf("%v, and %d results were counted", err, calls)
	}
}
