package simulation

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
)

// resumeDeletion confirms the settings after a rebuild, which a bucket below format level 4 always requires.
func (w *world) resumeDeletion() error {
	a := w.admin()
	status, err := a.Cluster(w.ctx)
	if err != nil || status.DeletionSuspended == "" {
		return err
	}
	w.note("the operator resumes deletion: %s", status.DeletionSuspended)
	_, err = a.ResumeDeletion(w.ctx, admin.ResumeDeletion{All: true})
	return err
}

func TestRebuiltClusterWithShorterDefaultsWaitsForTheOperator(t *testing.T) {
	retention := "-1"
	tune := func(c *gateway.Config) {
		c.Topics.Defaults = map[string]string{"retention.ms": retention, "strandline.upload.max.age.ms": "1000"}
	}
	scenarioWith(t, tune, nil, func(w *world) {
		if _, err := w.admin().CreateTopic(w.ctx, admin.NewTopic{Name: "t", Partitions: new(int32(nodes))}); err != nil {
			w.fail("create the topic: %w", err)
		}
		for p := range int32(nodes) {
			w.eventually("a write", func() error {
				_, err := w.admin().ProduceTo(w.ctx, "t", p, admin.Record{Value: []byte("old")})
				return err
			})
		}
		wantExpired := func(want bool) error {
			detail, err := w.admin().Topic(w.ctx, "t")
			for _, p := range detail.Detail {
				if p.LogEnd == 0 || (p.LogStart == p.LogEnd) != want {
					err = errors.Join(err, fmt.Errorf("partition %d has [%d,%d)", p.Index, p.LogStart, p.LogEnd))
				}
			}
			return err
		}
		w.sleep(5 * time.Second)
		rebuild := loseDatabase(false)(w, nil)
		retention = "1000"
		rebuild()
		w.eventually("the start after the rebuild", w.checkHealth)
		w.sleep(20 * time.Second)
		w.eventually("the old records", func() error { return wantExpired(false) })
		w.eventually("the operator's request", w.resumeDeletion)
		w.eventually("expiry on every leader", func() error { return wantExpired(true) })
	})
}
