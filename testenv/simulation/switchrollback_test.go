package simulation

// After a rollback to phase 1 of a switch, a follower's classic records need proof. A leader that cannot give it has
// not refuted them (N14).

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

func (w *world) startInTurn(order ...int) {
	for _, i := range order {
		w.startNodes(w.machines[i])
		w.sleep(time.Minute)
	}
}

// The first node to start leads, but stays offline, because its log is beyond the WAL.
func TestFollowersKeepTheirLogsAfterARollbackToPhase1(t *testing.T) {
	for _, evicts := range []bool{false, true} {
		for _, order := range [][]int{{0, 1, 2}, {2, 1, 0}} {
			t.Run(fmt.Sprint("evicts=", evicts, ",order=", order), func(t *testing.T) {
				cluster.play(t, func(w *world) {
					f, saved := w.crashAfterPhase1(evicts)
					w.bucket = saved.bucket
					w.restoreDatabase(saved.database)
					w.startInTurn(order...)
					w.stopNodes(w.machines...)
					w.applyRecover(recoverOn(w.machines[1], nil))
					w.own.setLost(false)
					w.startInTurn(order...)
					w.wantWholeLog(f.classic)
				})
			})
		}
	}
}

func TestFollowerInPhase1IsComparedOnceItsLeaderAnswers(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p, same := w.createOn("t", nil, b, c, a), w.createOn("same", nil, b, c, a)
		w.produce(p, "first")
		w.produce(same, "unchanged")
		w.sleep(lease) // for the replicas
		older, epoch := w.stores().clone(), p.row().Epoch+20
		w.electUpTo(p, epoch, b, c)
		w.produce(p, "the only copy")
		w.sleep(lease)
		w.rollBackAllBut(a, older)
		w.startNodes(b, c)
		w.awaitInSync(p, b, c)
		w.electUpTo(p, epoch, b, c)
		w.produce(p, "second")
		defer nodePair{world: w}.holdPuts(remote.TopicsPrefix)()
		for _, q := range []*partition{p, same} {
			w.must(b.broker().Switch(w.ctx, q.topic.name, broker.SwitchOptions{AllowOfflineReplicas: true}))
			w.awaitEqual("the phase", func() any { return w.awaitLeader(q).Identity().Seal.Phase }, seal.Phase1)
		}
		w.produce(p, "from the WAL") // the follower copies this one, which must prove nothing
		heal := all(w.net.Cut(a.name, b.name), w.net.Cut(a.name, c.name))
		w.startNodes(a)
		w.awaitCopies("from the WAL", a)
		w.sleep(time.Minute)
		w.equal(a.glob("*-0.before-*"), []string(nil))
		for _, q := range []*partition{p, same} {
			w.require(!a.offersRepair(q) && !slices.Contains(q.row().InSync, tiers.NodeID(a.id)), "%s is used without proof", q.topic.name)
		}

		heal()
		w.awaitInSync(p, a, b, c)
		w.awaitInSync(same, a, b, c)
		w.awaitCopies("second", a)
		w.equal(len(a.glob("*-0.before-*")), 1)
		w.wantSetAside(a, "the only copy")
	})
}
