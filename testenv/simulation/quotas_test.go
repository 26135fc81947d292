package simulation

import (
	"errors"
	"net/http"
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
