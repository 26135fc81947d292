package rebuild_test

import (
	"testing"

	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers"
)

func TestOnlyAnUploadAfterTheSnapshotOverrulesItsSegments(t *testing.T) {
	first := tiers.Lineage{{Epoch: 0, Start: 0}}
	for name, want := range map[string]struct {
		secondEpochAt tiers.Offset
		secondStart   tiers.Offset
		laterSnapshot bool
		inPlace       bool
		end           tiers.Offset
		orphans       int
	}{
		"take-over":                     {40, 0, true, false, 50, 2},
		"take-over of a trimmed log":    {40, 60, true, false, 50, 2},
		"return to the other directory": {40, 0, true, true, 70, 0},
		"unclean election":              {40, 0, false, false, 70, 0},
		"restored objects":              {50, 0, true, false, 70, 0},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			orders := c.orders(1)
			c.copied(orders, 0, 0, 40, first)
			c.copied(orders, 0, 40, 50, first)
			c.start()
			second := tiers.Lineage{first[0], {Epoch: 1, Start: want.secondEpochAt}}
			c.segment(c.row(), 0, want.secondEpochAt, 60, second)
			c.segment(c.row(), 0, 60, 70, second.TruncateStart(want.secondStart))
			if want.laterSnapshot {
				c.start()
			} else { // only a change has the next leader epoch
				session, err := c.store.OpenSession(t.Context(), 1)
				c.must(err)
				changed, err := c.store.SetConfigs(t.Context(), session, orders.ID, 0, map[string]string{"retention.ms": "-1"})
				c.must(err)
				c.must(c.journal.Publish(t.Context(), changed.Rev))
			}
			_, rep, err := c.rebuild(rebuild.Options{InPlace: want.inPlace})
			c.must(err)
			if rep.Partitions[0].LogEnd != want.end || len(rep.Orphans) != want.orphans {
				t.Errorf("got %+v with the orphans %+v, want %+v", rep.Partitions[0], rep.Orphans, want)
			}
		})
	}
}
