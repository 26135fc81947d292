package simulation

// No follower fetches object-first records from its leader, so only the bucket keeps them safe. If it has lost some,
// they are uploaded although the topic's uploads are paused (N14).

import (
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// pausedTopic has "first", which is in no segment, and has switched as far as a phase.
func (w *world) pausedTopic(phase seal.Phase) *partition {
	w.start()
	m, p := w.machines[0], w.createOn("classic", nil, w.machines...)
	if phase == seal.Phase1 {
		w.produce(p, "first")
	}
	w.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: remote.TopicsPrefix, Sticky: true})
	w.retry("the switch", func() error { return m.broker().Switch(w.ctx, "classic", broker.SwitchOptions{}) })
	w.awaitEqual("the phase", func() any { return p.row().Seal.Phase }, phase)
	w.must(m.configure(p, settings{"remote.log.copy.disable": "true", "local.retention.ms": "-2"}))
	w.sleep(lease)
	w.bucket.Clear()
	if phase == seal.Phase2 {
		w.produce(p, "first")
	}
	return p
}

// wantStillPaused checks that a new record stays in the WAL.
func (w *world) wantStillPaused(p *partition) {
	uploaded := w.awaitLeader(p).View().RemoteEnd
	w.produce(p, "later")
	w.awaitCopies("later", w.leaderOf(p))
	w.must(w.awaitLeader(p).Roll(w.ctx))
	w.rejected(w.awaitLeader(p).CopyAll(w.ctx), "uploads are paused: set")
	w.sleep(time.Minute)
	w.equal(w.awaitLeader(p).View().RemoteEnd, uploaded)
}

// eachPausedPhase runs a test on one node and on a cluster, in both phases of a switch.
func eachPausedPhase(t *testing.T, test func(*world, *partition)) {
	t.Helper()
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		for _, phase := range []seal.Phase{seal.Phase1, seal.Phase2} {
			t.Run(phase.String(), func(t *testing.T) { size.play(t, func(w *world) { test(w, w.pausedTopic(phase)) }) })
		}
	})
}

// wantWithoutDisks checks that the bucket alone has some values.
func (w *world) wantWithoutDisks(p *partition, values ...string) {
	w.loseDatabase(w.bucket)
	w.wipeNodes(w.machines...)
	(&fork{world: w}).recoverAndStart(nil)
	w.wantValues(p, values...)
}

func TestPauseDoesNotKeepRecoveredRecordsOnOneDisk(t *testing.T) {
	eachPausedPhase(t, func(w *world, p *partition) {
		backup := w.firstRound(w.machines[0])
		w.crashNodes(w.machines[1:]...)
		w.produce(p, "on one disk")
		w.awaitCopies("on one disk", w.machines[0])
		w.sleep(lease)
		w.crashNodes(w.machines[0])
		w.bucket = memory.New()
		w.dropDatabase()
		(&fork{world: w}).recoverAndStart(backup)
		w.wantValues(p, "first", "on one disk")
		w.await("the check", func() bool { return !w.machines[0].shows("partitions-unchecked") })
		w.wantStillPaused(p)
		w.wantWithoutDisks(p, "first", "on one disk", "later")
	})
}

func TestPauseDoesNotPreventTheRepairOfTheWAL(t *testing.T) {
	eachPausedPhase(t, func(w *world, p *partition) {
		w.produce(p, "second")
		w.awaitCopies("second", w.machines[0])
		w.must(w.bucket.Delete(w.ctx, w.bucket.Keys(remote.WALPrefix+"data/")...))
		w.retry("the repair", func() error { // it ends phase 1, and so the leader epoch
			_, err := w.awaitLeader(p).Verify(w.ctx, 0, true)
			return err
		})
		w.awaitPhase2(p)
		w.equal(len(w.awaitLeader(p).Damage()), 0)
		w.wantStillPaused(p)
		w.wantWithoutDisks(p, "first", "second", "later")
	})
}

func TestPauseDoesNotPreventAnAcceptedLossOfTheWAL(t *testing.T) {
	cluster.play(t, func(w *world) {
		p := w.pausedTopic(seal.Phase2)
		lost := w.bucket.Keys(remote.WALPrefix + "data/")
		w.produce(p, "second")
		w.crashNodes(w.machines...)
		w.wipeNodes(w.machines...)
		w.must(w.bucket.Delete(w.ctx, lost...))
		w.startNodes(w.machines...)
		w.await("the damage", func() bool { return len(w.awaitLeader(p).Damage()) > 0 })
		w.must(w.reopenClassic(true))
		w.equal(len(w.awaitLeader(p).Damage()), 0)
		w.wantRecords(p, atOffsets(1, "second"))
	})
}

func TestRecoveryNamesPausedClassicTopics(t *testing.T) {
	singleNode.play(t, func(w *world) {
		w.pausedTopic(seal.Phase2)
		m := w.machines[0]
		w.createOn("paused", settings{"remote.log.copy.disable": "true", "local.retention.ms": "-2"}, m)
		w.loseDatabase(w.bucket)
		w.must(containing(w.applyRecover(recoverOn(m, nil)).Notes, "uploads are paused in paused, so"))
	})
}
