package simulation

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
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

// pollThrough starts a poll of topic t on m, and returns once it is waiting for records.
func (w *world) pollThrough(m *machine, poll admin.Poll) (wantRecords func(n int)) {
	var got admin.Polled
	done := make(chan error, 1)
	go func() {
		var err error
		got, err = m.admin().Poll(w.ctx, "t", 0, poll)
		done <- err
	}()
	w.sleep(200 * time.Millisecond)
	return func(n int) {
		if err := <-done; err != nil || len(got.Records) != n {
			w.fail("the poll %+v returned %d records, want %d: %v", poll, len(got.Records), n, err)
		}
	}
}

func TestWaitingPollsOutlastASwitch(t *testing.T) {
	scenario(t, []*topic{{name: "t", replicas: 3, switched: true}}, func(w *world) {
		p := w.partitions[0]
		leader := w.leaderOf(p)
		other := w.machines[leader.id%nodes]
		plain := w.pollThrough(leader, admin.Poll{Strategy: "first", Count: 1, WaitMS: 20_000})
		committing := w.pollThrough(other, admin.Poll{Consumer: "c", AutoCommit: true, Count: 1, WaitMS: 20_000})
		w.eventually("the switch", func() error { return w.switched(p, view{}) })
		w.startProducers()
		plain(1)
		committing(1)
	})
}

func TestStoppingNodeFinishesForwardedRequests(t *testing.T) {
	scenario(t, []*topic{{name: "t", replicas: 1}}, func(w *world) {
		other := w.machines[w.leaderOf(w.partitions[0]).id%nodes]
		forwarded := w.pollThrough(other, admin.Poll{Strategy: "first", WaitMS: 1500})
		other.stop()
		forwarded(0)
		w.eventually("the restart", w.checkHealth)
	})
}
