package broker

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// TestHealthReportsHungDisk: such a disk returns no error, so nothing else would report it.
func TestHealthReportsHungDisk(t *testing.T) {
	for name, fault := range map[string]fsys.Fault{
		"during a free space check":    {Kinds: fsys.OpFree},
		"when a checkpoint is written": {Kinds: fsys.OpSync, Name: "-checkpoint"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				r := newRig(t)
				r.change = quiet
				n := r.start()
				n.create("orders", 1)
				release := make(chan struct{})
				fault.Hold = release
				r.faulty.Add(fault)
				if _, err := n.append("orders", 0, "x"); err != nil {
					t.Fatal(err)
				}
				time.Sleep(diskMayTake)
				synctest.Wait()
				began := time.Now()
				time.Sleep(diskMayTake)
				if since := n.Health().Silent; since.IsZero() || since.After(began) {
					t.Errorf("silent since %v", since)
				}
				close(release)
				synctest.Wait()
				if since := n.Health().Silent; !since.IsZero() {
					t.Errorf("the disk responds, but counts as silent since %v", since)
				}
				n.end()
			})
		})
	}
}
