package simulation

import (
	"fmt"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
)

// Two members consume while their coordinator dies, and then the next one stops. They find the third by
// themselves and continue.
func TestGroupOutlivesItsCoordinator(t *testing.T) {
	kind := &topic{name: "t", partitions: 2, settings: settings{"min.insync.replicas": "1"}}
	scenario(t, []*topic{kind}, func(w *world) {
		g := &group{
			w: w, partitions: w.partitions, leaders: map[int32]string{},
			stored: map[*partition]*commit{}, durable: map[*partition]*commit{},
		}
		for range 2 {
			w.repeat(time.Second, (&member{client: w.newClient(), g: g}).step)
		}
		committed := func() any {
			offsets, err := w.database.Load().Offsets(w.ctx, groupName)
			w.must(err)
			var sum int64
			for _, o := range offsets {
				sum += int64(o.Offset)
			}
			return sum
		}
		for round, end := range []func(...*machine){w.crashNodes, w.stopNodes, func(...*machine) {}} {
			var written int64
			for _, p := range w.partitions {
				pr, before := w.newProducer(p, fmt.Sprint("round-", round)), p.view().end
				w.await("new records", func() bool { pr.step(); return p.view().end > before })
				written += p.view().end
			}
			w.awaitEqual("the commit of every record", committed, written)
			slots, err := w.database.Load().Slots(w.ctx)
			w.must(err)
			coordinator := w.machines[slots[control.SlotOf(groupName)].Holder-1]
			w.require(coordinator.running() != nil, "%s is down, but still the coordinator", coordinator.name)
			end(coordinator)
		}
	})
}
