package simulation

// A second recovery can restore a state that is newer than a disk, but that has never seen it. The logs that had moved
// to that disk must survive as they would have survived the first one (N14).

import (
	"fmt"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// loseMove moves a partition from the first node to the last, and loses that with the given stores. All nodes are then
// stopped, and the first one has run a recovery unless the loss is a "missed rollback".
func (w *world) loseMove(configs settings, loss string) *partition {
	a, c := w.machines[0], w.machines[2]
	p := w.createOld(configs, a)
	backup, older := w.firstRound(a), w.stores().clone()
	w.moveAndWrite(p, a, c)
	w.restoreSharedStores(older)
	switch loss {
	case "missed rollback":
		return p
	case "rollback":
		backup = nil
	case "rollback and bucket":
		w.bucket = memory.New()
	case "both":
		w.bucket = memory.New()
		w.dropDatabase()
	}
	w.applyRecover(recoverOn(a, backup))
	w.own.setLost(false)
	return p
}

// runWithoutLastDisk starts and stops a cluster so that it does not see the last node's disk. It returns a backup.
func (w *world) runWithoutLastDisk(absence string) *memory.Bucket {
	if absence == "no start" {
		return w.round()
	}
	running, mount := w.machines[:2], func(*machine) {}
	if absence == "unmounted" {
		running, mount = w.machines, w.unmount(w.machines...)
	}
	w.startNodes(running...)
	w.sleep(time.Minute)
	backup := w.firstRound(w.machines[0])
	w.stopNodes(running...)
	for _, m := range running {
		mount(m)
	}
	return backup
}

func (w *world) loseAndRecover(on *machine, loss string, backup *memory.Bucket) {
	if loss == "bucket" || loss == "both" {
		w.bucket = memory.New()
	} else {
		backup = nil
	}
	if loss == "database" || loss == "both" {
		w.dropDatabase()
	}
	w.applyRecover(recoverOn(on, backup))
	w.own.setLost(false)
}

func TestMovedLogOutlastsTwoLosses(t *testing.T) {
	for _, c := range []struct{ first, absence, second string }{
		{"both", "stopped", "bucket"},
		{"both", "stopped", "both"},
		{"both", "unmounted", "nothing"},
		{"both", "unmounted", "bucket"},
		{"both", "no start", "bucket"},
		{"rollback", "unmounted", "both"},
		{"rollback and bucket", "stopped", "bucket"},
		{"rollback and bucket", "no start", "bucket"},
		{"missed rollback", "no start", "both"},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			cluster.playEachStorage(t, func(w *world, configs settings) {
				w.start()
				p := w.loseMove(configs, c.first)
				w.loseAndRecover(w.machines[0], c.second, w.runWithoutLastDisk(c.absence))
				w.startInTurn(0, 1, 2)
				w.wantRecovered(p, w.machines[2], "old", "new")
			})
		})
	}
}

// The failed start has replaced the claim that showed which recoveries the directory had missed.
func TestMovedLogOutlastsAFailedStart(t *testing.T) {
	for _, absence := range []string{"stopped", "unmounted"} {
		t.Run(absence, func(t *testing.T) {
			var broken atomic.Bool
			breakDisk := func(_ *machine, d *gateway.Deps) {
				if broken.Load() {
					disk := fsys.NewFaulty(d.FS)
					disk.Add(fsys.Fault{Kinds: fsys.OpStat, Name: "partition.metadata", Sticky: true, Err: syscall.EIO})
					d.FS = disk
				}
			}
			directedAfter(t, intercepting(breakDisk), func(w *world, a, _, c *machine) {
				p := w.loseMove(settings{}, "both")
				w.loseAndRecover(a, "both", w.runWithoutLastDisk(absence))
				broken.Store(true)
				c.refusesToStart("check for a lost reassignment")
				broken.Store(false)
				w.startInTurn(0, 1, 2)
				w.wantRecovered(p, c, "old", "new")
			})
		})
	}
}
