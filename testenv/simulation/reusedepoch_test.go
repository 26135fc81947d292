package simulation

// A database that fails over loses an election, and a node that skips no epochs assigns it again. No stamp shows that.
// The gap of a later restart also keeps the late node from seeking proof.

import (
	"testing"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/seal"
)

// reuseEpoch leaves late down with "discarded" at offset 1, where the others have these values in the same epoch.
func (w *world) reuseEpoch(late, b, c *machine, values ...string) *partition {
	p := w.createOn("t", nil, b, c, late)
	w.produce(p, "first")
	w.sleep(lease) // for the replicas
	older, epoch := w.stores().clone(), p.row().Epoch+10
	w.electUpTo(p, epoch, b, c)
	w.produce(p, "discarded")
	w.rollBackAllBut(late, older)
	w.restoreDatabase(older.database)
	w.restoration.Load().unskipped = true
	w.startNodes(b, c)
	w.awaitInSync(p, b, c)
	w.electUpTo(p, epoch, b, c)
	w.produce(p, values...)
	w.skipEpochs(1)
	return p
}

func (w *world) requireNoCertainRollback(m *machine) {
	_, certain := m.broker().Cluster().Rollbacks()
	w.equal(certain, 0)
}

func TestLeaderRefutesAFollowerInAReusedEpoch(t *testing.T) {
	for _, values := range [][]string{{"continued"}, {"continued", "further"}} {
		directed(t, func(w *world, late, b, c *machine) {
			p := w.reuseEpoch(late, b, c, values...)
			w.startNodes(late)
			w.requireNoCertainRollback(late)
			w.wantSetAside(late, "discarded")
			w.elect(p, late)
			w.wantRecords(p, atOffsets(0, "first"), atOffsets(1, values...))
		})
	}
}

// The newest leader decides, so the others yield although their stamps show nothing.
func TestFollowersYieldToALateLeaderInAReusedEpoch(t *testing.T) {
	directed(t, func(w *world, late, b, c *machine) {
		p := w.reuseEpoch(late, b, c, "continued", "further")
		w.failOver(p, late, b, c)
		w.startNodes(b, c)
		w.await("the condition", func() bool { return b.shows("logs-set-aside") })
		w.elect(p, b)
		w.wantValues(p, "first", "discarded")
	})
}

func TestBucketRefutesALateLeaderInAReusedEpoch(t *testing.T) {
	directed(t, func(w *world, late, b, c *machine) {
		p := w.reuseEpoch(late, b, c, "continued")
		w.uploadAll(p, 2)
		w.failOver(p, late, b, c)
		w.requireNoCertainRollback(late)
		w.wantValues(p, "first", "continued")
		w.wantSetAside(late, "discarded")
	})
}

func TestSealedLogRefutesAReplicaInAReusedEpoch(t *testing.T) {
	directed(t, func(w *world, late, b, c *machine) {
		p := w.reuseEpoch(late, b, c, "continued")
		w.must(b.broker().Switch(w.ctx, "t", broker.SwitchOptions{AllowOfflineReplicas: true}))
		w.awaitEqual("the phase", func() any { return p.row().Seal.Phase }, seal.Phase2)
		w.startNodes(late)
		w.requireNoCertainRollback(late)
		w.wantRecordsOn(late, p, atOffsets(0, "first", "continued"))
		w.wantSetAside(late, "discarded")
	})
}

// The leader has compacted the offset away, so that no copy can refute the record.
func TestReplicaThatHasMissedMoreNeedsProofWithoutAGap(t *testing.T) {
	for name, miss := range map[string]func(*world, *partition){
		"a switch": func(w *world, p *partition) {
			w.must(w.leaderOf(p).broker().Switch(w.ctx, "t", broker.SwitchOptions{AllowOfflineReplicas: true}))
			w.awaitEqual("the phase", func() any { return p.row().Seal.Phase }, seal.Phase2)
		},
		"an eviction": func(w *world, p *partition) {
			w.uploadAll(p, 4)
			w.must(w.leaderOf(p).configure(p, settings{"local.retention.bytes": "0"}))
			w.awaitEqual("the eviction", func() any { return w.leaderOf(p).localStart(p) }, 4)
		},
	} {
		t.Run(name, func(t *testing.T) {
			directed(t, func(w *world, late, b, c *machine) {
				p := w.createOn("t", settings{"cleanup.policy": "compact"}, b, c, late)
				want := w.compactALostElection(p, false, late, b, c)
				miss(w, p)
				w.startNodes(late)
				w.wantSetAside(late, "discarded")
				w.elect(p, late)
				w.equal(w.keys("t"), want)
			})
		})
	}
}

// The late log has compacted the offset away, so that it cannot refute the followers' record.
func TestFollowersNeedProofAgainstAnUnprovenLeader(t *testing.T) {
	directed(t, func(w *world, late, b, c *machine) {
		p := w.createOn("t", settings{"cleanup.policy": "compact", "remote.storage.enable": "false"}, b, c, late)
		w.connect(p).write(keyed("first", "first"))
		w.sleep(lease) // for the replicas
		older, epoch := w.stores().clone(), p.row().Epoch+10
		w.electUpTo(p, epoch, b, c)
		for _, key := range []string{"a", "hot", "hot", "hot"} {
			w.connect(p).write(keyed(key, "late"))
		}
		w.rollBackAllBut(late, older)
		w.restoreDatabase(older.database)
		w.restoration.Load().unskipped = true
		w.startNodes(b, c)
		w.awaitInSync(p, b, c)
		w.electUpTo(p, epoch, b, c)
		w.connect(p).write(keyed("b", "discarded"))
		w.connect(p).write(keyed("c", "discarded"))

		w.failOver(p, late, b, c)
		w.requireNoCertainRollback(late)
		w.connect(p).write(keyed("a", "later"))
		w.must(w.awaitLeader(p).Roll(w.ctx))
		w.await("the compaction", func() bool { return late.compact(p) == nil && len(w.keys("t")) == 3 })
		want := w.keys("t")
		w.startNodes(b, c)
		w.elect(p, b)
		w.equal(w.keys("t"), want)
		w.require(b.stores("discarded"), "%s has kept no copy", b.name)
	})
}
