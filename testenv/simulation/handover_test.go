package simulation

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/control"
)

// Clients that are directed to a stopped coordinator can give up their partitions.
func TestCoordinatorsMoveBeforeANodeStops(t *testing.T) {
	scenario(t, nil, func(w *world) {
		find := &kmsg.FindCoordinatorRequest{Version: 4}
		for i := range 4 * control.SlotCount {
			find.CoordinatorKeys = append(find.CoordinatorKeys, fmt.Sprint("group-", i))
		}
		c := w.newClient()
		defer c.close()
		for i, m := range w.machines {
			release := m.hold()
			m.stop()
			resp, err := send[*kmsg.FindCoordinatorResponse](c, w.machines[(i+1)%nodes].id, time.Second, find)
			if err != nil {
				w.fail("FindCoordinator: %v", err)
				return
			}
			for _, found := range resp.Coordinators {
				if found.ErrorCode != 0 || found.NodeID == m.id {
					w.fail("after %s has stopped, the coordinator is %+v", m.name, found)
				}
			}
			release()
			w.eventually("the restart", w.checkHealth)
		}
	})
}
