package simulation

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
)

// A consumer polls without a pause and repeats every failed poll, so leader epochs end under its commits.
func TestCommittingPollsSkipNothingAcrossEpochs(t *testing.T) {
	scenario(t, []*topic{{name: "t", replicas: 3, switched: true}}, func(w *world) {
		const consumers, records = 3, 120
		p := w.partitions[0]
		w.partitions = nil // the checker does not know these records
		leader := w.leaderOf(p)
		w.eventually("the records", func() error {
			_, err := leader.admin().ProduceTo(w.ctx, "t", 0, slices.Repeat([]admin.Record{{Value: []byte("v")}}, records)...)
			return err
		})
		var finished atomic.Int32
		for i := range consumers {
			w.tasks.Go(func() {
				defer finished.Add(1)
				a, poll := leader.admin(), admin.Poll{Consumer: fmt.Sprint("c", i), AutoCommit: true, Count: 1}
				for next := int64(0); next < records && w.ctx.Err() == nil; {
					got, err := a.Poll(w.ctx, "t", 0, poll)
					switch {
					case err != nil || len(got.Records) == 0:
						w.sleep(5 * time.Millisecond)
					case got.From != next:
						w.fail("%s got offset %d, want %d", poll.Consumer, got.From, next)
					default:
						next = got.Next
					}
				}
			})
		}
		w.sleep(20 * time.Millisecond)
		if _, err := leader.admin().Drain(w.ctx, leader.id); err != nil {
			w.fail("the drain: %v", err)
		}
		w.eventually("the switch", func() error { return w.switched(p, view{}) })
		w.eventually("the last record", func() error {
			if n := finished.Load(); n < consumers {
				return fmt.Errorf("%d consumers have finished", n)
			}
			return nil
		})
	})
}
