package simulation

// Some nodes start on a rolled-back database and bucket, while the others have the newest records (N14).

import (
	"fmt"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
)

// startOnlyThird writes to a partition of the first node and one of the third, rolls both stores back, and starts the
// third node. It returns the partition of the first.
func (w *world) startOnlyThird(configs settings, purges bool) (*partition, stores) {
	a, c := w.machines[0], w.machines[2]
	p, own := w.createOn("classic", configs, a), w.createOn("wal", settings{"diskless.enable": "true"}, c)
	w.produce(p, "old")
	w.uploadAll(p, 1)
	older := w.stores().clone()
	if purges {
		w.must(a.broker().Purge(w.ctx, "classic", broker.History{Gen: 1}))
		w.produce(p, "old")
	}
	w.produce(p, "new")
	w.produce(own, "beyond the WAL")
	w.awaitCopies("beyond the WAL", c)
	w.restoreSharedStores(older.clone())
	w.startInTurn(2)
	return p, older
}

func eachPartialStart(t *testing.T, story func(w *world, p *partition, older stores, purged bool)) {
	t.Helper()
	for _, purges := range []bool{false, true} {
		t.Run(fmt.Sprint("purges=", purges), func(t *testing.T) {
			cluster.playEachStorage(t, func(w *world, configs settings) {
				w.start()
				p, older := w.startOnlyThird(configs, purges)
				story(w, p, older, purges)
				w.produce(p, "next")
				w.wantRecords(p, atOffsets(0, "old", "new", "next"))
				w.wantNothingSetAside()
			})
		})
	}
}

func (w *world) recoverAndStartAll(on *machine) {
	w.applyRecover(recoverOn(on, nil))
	w.own.setLost(false)
	w.startNodes(w.machines...)
}

func (w *world) wantRecoveryToAwait(nodes string, on *machine) {
	w.sleep(2 * lease)
	_, err := w.recoverOnce(recoverOn(on, nil))
	w.rejected(err, "and "+nodes+" must also come online")
}

func TestRecoverAwaitsTheNodesThatMissARollback(t *testing.T) {
	eachPartialStart(t, func(w *world, p *partition, _ stores, purged bool) {
		a, b, c := w.machines[0], w.machines[1], w.machines[2]
		w.equal(w.offer(p), []string(nil))
		w.stopNodes(c)
		w.wantRecoveryToAwait("nodes 1, 2", c)
		w.startNodes(b, c)
		if purged {
			w.wantTakeOverAdvice(a)
			w.takeOverOnce(a)
		} else {
			w.startInTurn(0)
		}
		w.stopNodes(w.machines...)
		w.recoverAndStartAll(c)
	})
}

func TestStoresCanBeRestoredAgainAfterAStart(t *testing.T) {
	eachPartialStart(t, func(w *world, _ *partition, older stores, _ bool) {
		w.stopNodes(w.machines[2])
		w.sleep(lease)
		w.bucket = older.bucket
		w.restoreDatabase(older.database)
		w.recoverAndStartAll(w.machines[2])
	})
}

// The node that has started had its disk restored too, and so has noticed nothing.
func TestRecoverNoticesAStartThatItsDiskHasMissed(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p, older := w.purgeOn(nil, a, b)
		w.produce(p, "first")
		w.restoreSharedStores(older)
		older.returnDisks(c)
		w.startInTurn(2)
		w.stopNodes(c)
		w.wantRecoveryToAwait("nodes 1, 2", a)
	})
}

func TestPartitionOfALostNodeContinuesAfterARollback(t *testing.T) {
	t.Run("with an empty disk", func(t *testing.T) {
		directed(t, func(w *world, a, b, _ *machine) {
			p, _ := w.startOnlyThird(settings{"diskless.enable": "true"}, false)
			w.wipeNodes(a)
			w.startNodes(b, a)
			w.produce(p, "next")
			w.wantRecords(p, atOffsets(0, "old", "next"))
		})
	})
	t.Run("on another node", func(t *testing.T) {
		directed(t, func(w *world, _, b, c *machine) {
			p, _ := w.startOnlyThird(settings{"diskless.enable": "true"}, false)
			w.startNodes(b)
			w.must(c.reassign(p, b.id))
			w.sleep(time.Minute)
			w.must(b.electIn("classic"))
			w.produce(p, "next")
			w.wantRecords(p, atOffsets(0, "old", "next"))
		})
	})
}

func TestRecoverOnANodeThatTheDatabaseHasForgotten(t *testing.T) {
	cluster.play(t, func(w *world) {
		a, b, c := w.machines[0], w.machines[1], w.machines[2]
		c.release = c.hold()
		for _, m := range w.machines {
			w.repeat(time.Second, m.supervise)
		}
		w.await("the first start", func() bool { return a.running() != nil && b.running() != nil })
		p, older := w.purgeOn(nil, a, b)
		w.produce(p, "first")
		w.startNodes(c)
		w.restoreSharedStores(older)
		w.recoverAndStartAll(c)
		w.wantValues(p, "first")
	})
}
