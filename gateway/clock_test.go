package gateway_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func TestNodeThatStartsAYearAheadDeletesByTheStoresClock(t *testing.T) {
	const day = 24 * time.Hour
	check := func(result any, err error) string {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return fmt.Sprintf("%+v", result)
	}
	ctx, ahead := t.Context(), func() time.Time { return time.Now().Add(365 * day) }
	n, err := gateway.Start(ctx, testenv.Config(), gateway.Deps{FS: mem.New(), Bucket: memory.New(), Now: ahead})
	check(nil, err)
	defer n.Stop(context.WithoutCancel(ctx))
	api := client.New(n.AdminAddr(), nil)
	for topic, configs := range map[string]map[string]string{
		"retention": {"retention.ms": fmt.Sprint((730 * day).Milliseconds())},
		"rules": {
			"cleanup.policy": "compact", "strandline.compaction.policy.max.percent": "100",
			"strandline.compaction.rules": "- drop: age > duration('17520h')",
		},
	} {
		check(api.CreateTopic(ctx, client.NewTopic{Name: topic, Configs: configs}))
		for _, age := range []time.Duration{800 * day, 500 * day, day} {
			record := client.Record{Key: []byte(age.String()), Value: []byte("{}"), Timestamp: time.Now().Add(-age)}
			check(api.Produce(ctx, topic, record))
			check(nil, api.Roll(ctx, topic, 0))
		}
		check(nil, api.Copy(ctx, topic, 0, true))
	}
	check(nil, api.Retain(ctx, "retention", 0, true))
	check(api.Compact(ctx, "rules", 0))
	for _, topic := range []string{"retention", "rules"} {
		o, err := n.Broker().Owner(topic, 0)
		check(nil, err)
		left, err := o.Poll(ctx, partition.PollRequest{From: partition.PollFirst, Count: 10, MaxBytes: 1 << 20})
		if err != nil || len(left.Records) != 2 {
			t.Errorf("%s left %d records, want 2: %v", topic, len(left.Records), err)
		}
	}
	for got, want := range map[string]string{
		check(api.Ready(ctx)):   "this node's clock shows",
		check(api.Cluster(ctx)): "this node's clock shows",
		check(api.Metrics(ctx)): "strandline_clock_skew_seconds 3.153",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is not in %.500s", want, got)
		}
	}
}
