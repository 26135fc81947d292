package simulation

// After a rollback to phase 1 of a switch, a follower's classic records need proof. A leader that cannot give it has
// not refuted them (N14).

import (
	"fmt"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers/remote"
)

func (w *world) startInTurn(order ...int) {
	for _, i := range order {
		w.startNodes(w.machines[i])
		w.sleep(time.Minute)
	}
}

// The leader stays offline, because its log is beyond the WAL. It is the first node to start if that cannot date the
// rollback, and otherwise the one with the longest log.
func TestFollowersKeepTheirLogsAfterARollbackToPhase1(t *testing.T) {
	for _, evicts := range []bool{false, true} {
		for _, c := range []struct {
			order   []int
			undated bool
		}{{[]int{0, 1, 2}, true}, {[]int{2, 1, 0}, true}, {[]int{0, 1, 2}, false}} {
			t.Run(fmt.Sprintf("evicts=%v,order=%v,undated=%v", evicts, c.order, c.undated), func(t *testing.T) {
				cluster.play(t, func(w *world) {
					f, saved := w.crashAfterPhase1(evicts)
					w.bucket = saved.bucket
					w.restoreDatabase(saved.database)
					if c.undated {
						w.forgetClaim(w.machines[c.order[0]])
					}
					w.startInTurn(c.order...)
					w.stopNodes(w.machines...)
					w.applyRecover(recoverOn(w.machines[1], nil))
					w.own.setLost(false)
					w.startInTurn(c.order...)
					w.wantWholeLog(f.classic)
				})
			})
		}
	}
}

// cutOffInPhase1 starts the first node with "the only copy" at the offset at which topic t has continued with "second".
// That topic and an unchanged one are in phase 1, and the node cannot reach their leaders until heal is called.
func (w *world) cutOffInPhase1() (p, same *partition, heal, resumeUploads func()) {
	a, b, c := w.machines[0], w.machines[1], w.machines[2]
	p, same = w.createOn("t", nil, b, c, a), w.createOn("same", nil, b, c, a)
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
	resumeUploads = nodePair{world: w}.holdPuts(remote.TopicsPrefix)
	for _, q := range []*partition{p, same} {
		w.must(b.broker().Switch(w.ctx, q.topic.name, broker.SwitchOptions{AllowOfflineReplicas: true}))
		w.awaitEqual("the phase", func() any { return w.awaitLeader(q).Identity().Seal.Phase }, seal.Phase1)
	}
	heal = all(w.net.Cut(a.name, b.name), w.net.Cut(a.name, c.name))
	w.startInTurn(0)
	return p, same, heal, resumeUploads
}

func TestFollowerInPhase1IsComparedOnceItsLeaderAnswers(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p, same, heal, resumeUploads := w.cutOffInPhase1()
		defer resumeUploads()
		w.equal(a.glob("*-0.before-*"), []string(nil))
		w.require(!a.offersRepair(p), "a repair can read the log")
		w.must(containing(checked(a.conditions())(w), "awaits its comparison with the leader's"))

		heal()
		w.awaitInSync(p, a, b, c)
		w.awaitInSync(same, a, b, c)
		w.awaitCopies("second", a)
		w.equal(len(a.glob("*-0.before-*")), 1)
		w.wantSetAside(a, "the only copy")
	})
}

func TestFollowerInPhase1TakesOverOnlyWithProof(t *testing.T) {
	directed(t, func(w *world, _, b, c *machine) {
		p, _, heal, resumeUploads := w.cutOffInPhase1()
		leader, other := b, c
		if w.leaderOf(p) == c {
			leader, other = c, b
		}
		w.crashNodes(other)
		w.awaitInSync(p, leader)
		w.crashNodes(leader)
		w.wipeNodes(leader)
		resumeUploads()
		heal()
		w.startNodes(leader)
		w.sleep(3 * time.Minute)
		w.startNodes(other)
		w.wantValues(p, "first", "second")
	})
}
