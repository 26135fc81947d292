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
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// loseMove moves a partition from the first node to the last, and loses that with the given stores. All nodes are then
// stopped, and the first one has run a recovery unless the loss is a "missed rollback".
func (w *world) loseMove(configs settings, loss string) *partition {
	a, c := w.machines[0], w.machines[2]
	p := w.createOld(configs, a)
	backup := w.firstRound(a)
	if loss == "rollback and bucket" { // so that the recovery keeps the rolled-back database
		w.createOn("later", nil, a)
	}
	older := w.stores().clone()
	w.moveAndWrite(p, a, c)
	w.restoreSharedStores(older)
	switch loss {
	case "missed rollback":
		return p
	case "rollback":
		backup = nil
	case "rollback and database": // without a disk, the recovery lists no nodes to await
		backup = nil
		w.dropDatabase()
		defer w.unmount(a)(a)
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
	if loss == "claim" {
		w.removeObjects("cluster/claim")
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
		{"rollback and bucket", "unmounted", "bucket"},
		{"rollback and bucket", "no start", "bucket"},
		{"rollback and database", "no start", "bucket"},
		{"missed rollback", "stopped", "claim"},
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

// failingStart makes a node fail after it has replaced the claim that showed which recoveries its disk had missed.
type failingStart struct{ broken atomic.Bool }

func (f *failingStart) intercept(_ *machine, d *gateway.Deps) {
	if f.broken.Load() {
		disk := fsys.NewFaulty(d.FS)
		disk.Add(fsys.Fault{Kinds: fsys.OpStat, Name: "partition.metadata", Sticky: true, Err: syscall.EIO})
		d.FS = disk
	}
}

func (f *failingStart) of(m *machine) {
	f.broken.Store(true)
	m.refusesToStart("check for a lost reassignment")
	f.broken.Store(false)
}

func TestMovedLogOutlastsAFailedStart(t *testing.T) {
	for _, absence := range []string{"stopped", "unmounted"} {
		t.Run(absence, func(t *testing.T) {
			var fail failingStart
			directedAfter(t, intercepting(fail.intercept), func(w *world, a, _, c *machine) {
				p := w.loseMove(settings{}, "both")
				w.loseAndRecover(a, "both", w.runWithoutLastDisk(absence))
				fail.of(c)
				w.startInTurn(0, 1, 2)
				w.wantRecovered(p, c, "old", "new")
			})
		})
	}
	t.Run("between the recoveries", func(t *testing.T) {
		var fail failingStart
		directedAfter(t, intercepting(fail.intercept), func(w *world, a, _, c *machine) {
			p := w.loseMove(settings{}, "both")
			fail.of(c)
			w.loseAndRecover(a, "bucket", w.runWithoutLastDisk("stopped"))
			w.startInTurn(0, 1, 2)
			w.wantRecovered(p, c, "old", "new")
		})
	})
}

func TestFailedStartOfAnOldVolumeAddsNoLeftoverOfTheCurrentOne(t *testing.T) {
	var fail failingStart
	directedAfter(t, intercepting(fail.intercept), func(w *world, a, _, c *machine) {
		w.loseMoveOf(w.createOn("moved", nil, a))
		mountOld := w.unmount(c)
		w.startInTurn(0, 1, 2)
		p := w.moveFromCrashedNode(a, c)
		mountCurrent := w.unmount(c)
		mountOld(c)
		fail.of(c)
		mountCurrent(c)
		w.stopNodes(a)
		w.wipeNodes(a)
		w.startInTurn(0, 2)
		w.equal(p.row().Replicas, []tiers.NodeID{1})
	})
}

// The last node stays away, and the database knows of the move away from the second one.
func TestAwaitedNodeAddsNoLeftoverOfAnother(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		w.createOn("earlier", nil, a)
		backup := w.firstRound(a)
		w.stopNodes(w.machines...)
		w.loseAndRecover(a, "both", backup)
		w.startInTurn(0, 1)
		p := w.createOld(settings{}, a, b)
		w.crashNodes(b)
		w.sleep(3 * lease) // during a recovery, only an offline replica can leave
		w.keepOnly(p, a)
		backup = w.firstRound(a)
		w.stopNodes(a)
		w.loseAndRecover(a, "bucket", backup)
		w.startInTurn(1, 0, 2)
		w.equal(p.row().Replicas, []tiers.NodeID{1})
	})
}

// The old replica has become a later leader while the volume was unmounted, and wins the second election too.
func TestAddedLogKeepsACopyOfWhatItTruncates(t *testing.T) {
	directed(t, func(w *world, a, _, c *machine) {
		p := w.loseMove(settings{}, "both")
		w.withEmptyDisks(c)
		w.loseAndRecover(a, "database", nil)
		w.startInTurn(2, 0, 1)
		w.produce(p, "next")
		w.wantValues(p, "old", "next")
		w.wantSetAside(c, "new")
	})
}

// The first recovery has kept a rolled-back database, which the bucket's claim does not date.
func TestMovedLogOutlastsThreeLosses(t *testing.T) {
	for _, absence := range []string{"unmounted", "no start"} {
		t.Run(absence, func(t *testing.T) {
			directed(t, func(w *world, a, _, c *machine) {
				p := w.loseMove(settings{}, "rollback and bucket")
				w.loseAndRecover(a, "bucket", w.runWithoutLastDisk("unmounted"))
				w.loseAndRecover(a, "bucket", w.runWithoutLastDisk(absence))
				w.startInTurn(0, 1, 2)
				w.wantRecovered(p, c, "old", "new")
			})
		})
	}
}

// The disk fails at its first start after a recovery, and is replaced.
func TestFailedStartOfAReplacedDiskAddsNoLaterLeftover(t *testing.T) {
	var fail failingStart
	directedAfter(t, intercepting(fail.intercept), func(w *world, a, b, c *machine) {
		w.loseMoveOf(w.createOn("moved", nil, a))
		fail.of(c)
		w.wipeNodes(c)
		w.startInTurn(0, 1, 2)
		p := w.moveFromCrashedNode(a, c)
		w.sleep(time.Minute)
		backup := w.firstRound(a)
		w.stopNodes(a, b)
		w.loseAndRecover(a, "bucket", backup)
		w.startInTurn(2, 0, 1)
		w.equal(p.row().Replicas, []tiers.NodeID{1})
	})
}

// loseMoveOf is loseMove with the loss of both stores, for a partition that exists.
func (w *world) loseMoveOf(p *partition) {
	a, c := w.machines[0], w.machines[2]
	backup := w.firstRound(a)
	w.moveAndWrite(p, a, c)
	w.stopNodes(w.machines...)
	w.loseAndRecover(a, "both", backup)
}
