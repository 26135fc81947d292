package simulation

import (
	"fmt"
	"testing"
	"time"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
)

// A trim reaches the database but not the bucket. The next leader serves it, and then the database is lost.
func TestNewLeaderPublishesTheLogStartThatItServes(t *testing.T) {
	scenario(t, []*topic{{name: "t", settings: settings{"diskless.enable": "true"}}}, func(w *world) {
		p := w.partitions[0]
		w.startProducers()
		leader := w.leaderOf(p)
		w.changesRefused.Store(true)
		p.locked(func() { p.trimTo = 1 })
		w.eventually("the trim", func() error {
			_, err := w.admin().Trim(w.ctx, "t", 0, admin.Trim{To: new(admin.Position(1)), Confirm: true})
			if _, row := w.row(p); row.LogStart != 1 {
				return fmt.Errorf("the row has the log start %d after %w", row.LogStart, err)
			}
			return nil
		})
		_, old := w.row(p) // its leader answers until it learns of the election
		w.tasks.Go(func() { w.admin().Drain(w.ctx, leader.id) })
		for w.leaderOf(p) == leader && w.ctx.Err() == nil {
			w.sleep(10 * time.Millisecond)
		}
		time.AfterFunc(1500*time.Millisecond, func() { w.changesRefused.Store(false) })
		served := func() int64 { // polls quickly, so that the next fault follows at once
			for until := time.Now().Add(patience); time.Now().Before(until) && w.ctx.Err() == nil; w.sleep(10 * time.Millisecond) {
				d, err := w.admin().Topic(w.ctx, "t")
				if err == nil && d.Detail[0].State == "online" && d.Detail[0].LeaderEpoch > int32(old.Epoch) {
					return d.Detail[0].LogStart
				}
			}
			return -1
		}
		before := served()
		loseDatabase(false)(w, nil)()
		if after := served(); before != 1 || after != 1 {
			w.fail("the log start was %d under the new leader, and %d after the rebuild", before, after)
		}
	})
}
