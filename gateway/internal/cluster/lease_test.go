package cluster

import (
	"testing"
	"time"

	"github.com/strandline-io/strandline/testenv/bubble"
)

func TestNodeServesOnlyUnderItsLease(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := &Member{o: Options{Lease: 10 * time.Second}, life: t.Context()}
		m.lease.grant.Store(&grant{at: time.Now(), catchUp: 5})
		if m.applied.Store(&Progress{Leaders: 4}); m.Err() == nil {
			t.Error("the node serves before it has applied the elections that it missed")
		}
		m.applied.Store(&Progress{Leaders: 5})
		if time.Sleep(7 * time.Second); m.Err() != nil {
			t.Error(m.Err())
		}
		if time.Sleep(time.Second); m.Err() == nil {
			t.Error("the node serves in the last fifth of its lease")
		}
	})
}
