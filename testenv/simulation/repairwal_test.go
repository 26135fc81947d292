package simulation

// WAL objects that are lost while only a follower's disk has their records.

import (
	"bytes"
	"os"
	"testing"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// writeWithout writes each value as a WAL object while the absent replica is down.
func (w *world) writeWithout(p *partition, absent, holder *machine, values ...string) {
	w.stopNodes(absent)
	for _, v := range values {
		w.produce(p, v)
		w.await("consolidation", func() bool { return holder.stores(v) })
	}
}

// loseWAL leaves leader in charge of a partition whose values exist only on the disk of holder, which is down.
func (w *world) loseWAL(leader, holder *machine, values ...string) *partition {
	p := w.createOn("events", settings{"diskless.enable": "true"}, holder, leader)
	w.writeWithout(p, leader, holder, values...)
	w.crashNodes(holder)
	w.removeObjects("wal/data/")
	w.startNodes(leader)
	w.elect(p, leader)
	got := checked(leader.admin().Verify(w.ctx, "events", 0, admin.Verify{}))(w)
	w.require(len(got.Unreadable) > 0 && !leader.stores(values[0]), "without the follower, verify found %+v", got)
	return p
}

// replaceAllDisks leaves the bucket as the only copy.
func (w *world) replaceAllDisks() {
	w.crashNodes(w.machines...)
	w.wipeNodes(w.machines...)
	w.startNodes(w.machines...)
}

func TestWALIsRepairedFromAFollowersDisk(t *testing.T) {
	for name, repair := range map[string]func(*world, *machine){
		"sweep": func(_ *world, m *machine) { m.wantSweep(false, 3, 3) },
		"verify": func(w *world, m *machine) {
			got := checked(m.admin().Verify(w.ctx, "events", 0, admin.Verify{}))(w)
			w.require(len(got.Repairs) == 3 && len(got.Unreadable) == 0, "verify found %+v", got)
		},
		"accept loss": func(w *world, m *machine) { w.must(m.broker().Reopen(w.ctx, "events", 0, true)) },
	} {
		t.Run(name, func(t *testing.T) {
			directed(t, func(w *world, _, b, c *machine) {
				values := numbered("value", 3)
				p := w.loseWAL(b, c, values...)
				w.startNodes(c)
				repair(w, b)
				w.equal(p.row().Leader, b.nodeID())
				w.replaceAllDisks()
				w.wantValues(p, values...)
			})
		})
	}
}

// corruptValue damages one record of the only segment.
func (m *machine) corruptValue(value string) {
	w, name := m.w, m.glob("*-0/h1/*.log")[0]
	at := bytes.Index(checked(fsys.ReadFile(m.currentDisk(), name))(w), []byte(value))
	file := checked(m.currentDisk().OpenFile(name, os.O_RDWR, 0))(w)
	defer file.Close()
	checked(file.WriteAt([]byte{0}, int64(at)))(w)
}

func TestAcceptedWALLossKeepsWhatAFollowerHas(t *testing.T) {
	directed(t, func(w *world, _, b, c *machine) {
		p := w.loseWAL(b, c, "first", "second", "third")
		heal := w.net.Cut(b.name, bucketHost) // it must not turn to the follower before the corruption
		w.startNodes(c)
		c.corruptValue("second")
		heal()
		w.must(b.broker().Reopen(w.ctx, "events", 0, true))
		w.replaceAllDisks()
		w.wantRecords(p, atOffsets(0, "first"), atOffsets(2, "third"))
	})
}

func TestTakeOverRepairsTheWALFromAFollowersDisk(t *testing.T) {
	withBuckets(t, func(w *world, use func(*bucketAt), a, b, c *machine) {
		p := w.createOn("events", settings{"diskless.enable": "true"}, c, b)
		w.produce(p, "before")
		older := w.bucket.Clone()
		w.writeWithout(p, b, c, "after")
		w.crashNodes(a, c)
		use(&bucketAt{older, "memory:", true})
		w.startNodes(a)
		use(&bucketAt{older, "memory:", false})
		w.startNodes(b)
		w.elect(p, b)
		a.awaitLogged("that the offline node 3 may have")
		w.startNodes(c)
		a.awaitLogged("the bucket has every uploaded segment")
		w.equal(p.row().Leader, b.nodeID())
		w.replaceAllDisks()
		w.wantValues(p, "before", "after")
	})
}
