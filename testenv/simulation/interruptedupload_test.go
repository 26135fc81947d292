package simulation

// An upload can store both of its objects, and lose its node before the control database has recorded that.

import (
	"testing"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// crashAfterUpload crashes all nodes once the upload that begin causes has stored its objects.
func (w *world) crashAfterUpload(begin func()) {
	w.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: ".meta", Sticky: true, Hold: w.ctx.Done(), Late: true})
	begin()
	w.await("the objects", func() bool { return len(w.bucket.Calls(memory.OpPut, ".meta")) > 0 })
	w.sleep(lease)
	w.crashNodes(w.machines...)
	w.bucket.Clear()
}

// hasUnfinishedUpload reports whether a cluster's database has the row of one.
func (w *world) hasUnfinishedUpload(p *partition) bool {
	for _, row := range checked(w.database.Load().Segments(w.ctx, p.id(), p.row().Gen))(w) {
		if row.State == tiers.CopyStarted {
			return true
		}
	}
	return false
}

func TestRecoveryKeepsAnInterruptedUpload(t *testing.T) {
	for name, switches := range map[string]bool{"classic": false, "switching": true} {
		t.Run(name, func(t *testing.T) {
			directed(t, func(w *world, a, b, c *machine) {
				p := w.createOn("t", nil, a)
				w.produce(p, "stored")
				w.crashAfterUpload(func() {
					if switches {
						w.must(a.broker().Switch(w.ctx, "t", broker.SwitchOptions{}))
					} else {
						w.must(a.configure(p, settings{"segment.ms": "1000"}))
					}
				})
				w.require(w.hasUnfinishedUpload(p), "the upload has finished")
				if !switches { // the disk would repeat it
					w.equal(w.applyRecover(recoverOn(a, nil)).Summary, "")
				}
				w.wipeNodes(a)
				w.startInTurn(0, 1, 2)
				advice := map[bool]string{false: "stop all nodes and recover", true: "which keeps that segment"}
				w.must(containing(checked(a.conditions())(w), advice[switches]))
				w.stopNodes(a, b, c)
				w.recoverAndStartAll(b)
				w.produce(p, "next")
				w.wantValues(p, "stored", "next")
			})
		})
	}
}

func TestRecoveryOfASingleNodeKeepsAnInterruptedUpload(t *testing.T) {
	singleNode.play(t, func(w *world) {
		w.start()
		m := w.machines[0]
		p := w.createOn("t", nil, m)
		w.produce(p, "stored")
		w.crashAfterUpload(func() { w.must(m.configure(p, settings{"segment.ms": "1000"})) })
		w.equal(w.applyRecover(recoverOn(m, nil)).Action, "start")
		w.must(m.currentDisk().RemoveAll(m.glob("*-0")[0]))
		w.recoverAndStartAll(m)
		w.produce(p, "next")
		w.wantValues(p, "stored", "next")
	})
}
