package simulation

import (
	"errors"
	"net/http"
	"slices"
	"testing"
	"time"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
)

func TestQuotasReachEveryNodeAndOutlastARebuild(t *testing.T) {
	// The cluster begins at format level 1, and only setting a quota raises it to 3.
	scenarioFrom(t, upgradedSeed, nil, nil, func(w *world) {
		change := func(limit *float64) {
			c := admin.QuotaChange{Entity: admin.QuotaEntity{DefaultUser: true}}
			c.Limits = map[string]*float64{"producer_byte_rate": limit}
			if _, err := w.machines[0].admin().ChangeQuota(w.ctx, c); err != nil {
				w.fail("change the quota: %w", err)
			}
		}
		wantOnEveryNode := func(when string, limited bool) {
			w.sleep(2 * time.Second)
			for _, m := range w.machines {
				var err error
				for range 2 {
					_, err = m.admin().Produce(w.ctx, "t", admin.Record{Value: make([]byte, 100)})
				}
				if p, ok := errors.AsType[*admin.Problem](err); limited != (ok && p.Status == http.StatusTooManyRequests) {
					w.fail("%s, %s responds %v", when, m.name, err)
				}
			}
		}
		change(nil)
		w.wantFormatLevel(1)
		if _, err := w.admin().CreateTopic(w.ctx, admin.NewTopic{Name: "t"}); err != nil {
			w.fail("create the topic: %w", err)
		}
		change(new(1.0))
		w.wantFormatLevel(3)
		wantOnEveryNode("with the quota", true)
		loseDatabase(false)(w, nil)()
		w.eventually("the start after the rebuild", w.checkHealth)
		wantOnEveryNode("after the rebuild", true)
		change(nil)
		wantOnEveryNode("without the quota", false)
	})
}

// A node passes a fetch on to a leader in its own rack, so only that leader reads the bucket.
func TestBucketQuotaCoversRelayedFetches(t *testing.T) {
	kind := objectFirstTopic("t", 1)
	kind.partitions, kind.settings["local.retention.ms"] = nodes, "1000"
	scenario(t, []*topic{kind}, func(w *world) {
		w.startProducers()
		p := w.partitions[slices.IndexFunc(w.partitions, func(p *partition) bool { return w.leaderOf(p).id == 2 })]
		written := p.view()
		w.eventually("the eviction", func() error { return w.evicted(p, written) })
		quota := admin.QuotaChange{Entity: admin.QuotaEntity{DefaultUser: true}}
		quota.Limits = map[string]*float64{"bucket_read_byte_rate": new(1.0)}
		if _, err := w.admin().ChangeQuota(w.ctx, quota); err != nil {
			w.fail("set the quota: %w", err)
		}
		w.sleep(2 * time.Second)
		for _, served := range []bool{true, false} {
			c := w.newClient()
			c.leaders[p] = 3
			if next, err := c.fetch(p, 0, 1<<20, time.Second); err != nil || (next > 0) != served {
				w.fail("a new connection read up to offset %d, want records: %t: %v", next, served, err)
			}
			c.close()
		}
		w.partitions = nil // the quota would not let them be read
	})
}
