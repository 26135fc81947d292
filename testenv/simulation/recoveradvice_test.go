package simulation

// What the nodes advise before and after `strandline recover`.

import (
	"fmt"
	"regexp"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// leaderlessSteps waits until the status of m advises something for a partition without a leader.
func (w *world) leaderlessSteps(m *machine, words string) (steps []admin.Step) {
	w.retry("the advice", func() error {
		all := checked(m.conditions())(w)
		if i := slices.IndexFunc(all, func(c admin.Condition) bool { return c.Code == "partition-leaderless" }); i >= 0 {
			steps = all[i].Next
		}
		return containing(steps, words)
	})
	return steps
}

func TestRecoverAfterAClusterHasLostOnlyItsDisks(t *testing.T) {
	for _, onNode := range []bool{true, false} {
		t.Run(fmt.Sprint("on a node=", onNode), func(t *testing.T) {
			directed(t, func(w *world, a, b, c *machine) {
				logs := []*partition{w.createOn("one", nil, a), w.createOn("three", nil, a, b, c)}
				client, offsets := w.franz(), kadm.Offsets{}
				for _, p := range logs {
					w.produce(p, "uploaded")
					w.uploadAll(p, 1)
					w.produce(p, "lost", "too")
					offsets.Add(kadm.Offset{Topic: p.topic.name, At: 3, LeaderEpoch: -1})
				}
				w.must(kadm.NewClient(client).CommitAllOffsets(w.ctx, "group", offsets))
				client.Close()
				w.crashNodes(a, b, c)
				w.wipeNodes(a, b, c)
				run := w.newRecoverRun(nil)
				if onNode {
					run.on = b
				} else {
					w.must(containing(planText(w.applyRecover(run)), "nothing to recover", "cannot see the disks"))
					w.startNodes(a, b, c)
					w.equal(w.leaderlessSteps(a, "lost its disk")[0].Command, "strandline recover")
					w.stopNodes(a, b, c)
				}
				plan := w.applyRecover(run)
				w.must(containing(planText(plan), "may be lost: the newest records", "moves back", "reset-offsets"))
				w.require(plan.Applied && !w.applyRecover(run).Applied, "exactly the first run must change something")
				w.startNodes(a, b, c)
				w.passStatus(func(string) bool { return false })
				for _, o := range checked(a.admin().Group(w.ctx, "group"))(w).Offsets {
					w.equal(o.Committed, 1)
				}
				for _, p := range logs {
					w.produce(p, "next")
					w.wantValues(p, "uploaded", "next")
				}
			})
		})
	}
}

func TestDiskThatIsLostDuringARecoveryNeedsConsent(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("one", nil, a)
		w.createOn("unchecked", nil, c)
		w.crashNodes(a, b, c)
		w.wipeNodes(a)
		run := w.newRecoverRun(nil)
		run.on = a
		w.applyRecover(run)
		w.startNodes(a, b)
		w.produce(p, "acknowledged")
		w.crashNodes(a)
		w.wipeNodes(a)
		w.startNodes(a)
		w.leaderlessSteps(a, "lost its disk")
		w.startNodes(c) // the recovery still awaits this one
		w.leaderlessSteps(c, "lost its disk")
	})
}

func TestAdviceAfterTheDatabaseWasReplaced(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("t", settings{"cleanup.policy": "compact"}, a, b, c)
		target := w.firstRound(a)
		w.crashNodes(a, b, c)
		w.bucket = memory.New()
		run := w.newRecoverRun(target)
		w.applyRecover(run)

		recovered := w.database.Swap(run.previous)
		w.startRefused(a, "set control to the database")
		_, err := w.recoverOnce(w.newRecoverRun(nil))
		w.rejected(err, "set control to that one")
		w.database.Store(recovered)

		w.startNodes(a, b)
		w.leaderlessSteps(a, "its election awaits node 3;")
		err = a.admin().Reopen(w.ctx, "t", 0, false)
		lossy := regexp.MustCompile("--accept-loss|--unclean")
		w.require(err != nil && !lossy.MatchString(err.Error()), "a reopening returns %v", err)
		w.startNodes(c)
		w.passStatus(func(string) bool { return false })

		other := w.machines[int(w.leaderOf(p).id)%nodes]
		w.rejected(other.compact(p), "resume-deletion")
		checked(other.admin().ResumeDeletion(w.ctx, admin.ResumeDeletion{All: true}))(w)
		w.must(other.compact(p))
	})
}

// refusalOf returns the error with which a node refuses to start, and leaves it down.
func (w *world) refusalOf(m *machine) error {
	m.refusal.Store(nil)
	m.release()
	m.release = nil
	m.supervise()
	w.await("the refusal", func() bool { return m.refusal.Load() != nil })
	refusal := *m.refusal.Load()
	w.crashNodes(m)
	return refusal
}

// startRefused requires that a node refuses to start with some words, and leads to `strandline recover`.
func (w *world) startRefused(m *machine, words string) {
	refusal := w.refusalOf(m)
	w.rejected(refusal, words)
	w.equal(gateway.NextCommand(refusal), "recover")
}

func TestRecoverLeavesLostWALObjectsToTheDisks(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		for _, wiped := range []int{0, 2, 3} {
			size.play(t, func(w *world) {
				w.start()
				p, values := w.createOn("wal", settings{"diskless.enable": "true"}, w.machines...), numbered("v", 6)
				w.produce(p, values[:2]...)
				w.uploadAll(p, 2)
				w.produce(p, values[2:4]...)
				lost := w.bucket.Keys(remote.WALPrefix + "data/")
				w.produce(p, values[4:]...)
				w.sleep(lease) // for the replicas
				w.loseDatabase(w.bucket)
				w.must(w.bucket.Delete(w.ctx, lost...))
				w.wipeNodes(w.machines[:min(wiped, len(w.machines))]...)
				survives := wiped < len(w.machines)

				for range 2 {
					plan := w.applyRecover(w.newRecoverRun(nil))
					want := "[wal/0, offsets [2,4)]"
					if survives && w.single() {
						want = "[]"
					}
					w.equal(slices.Concat(plan.Lost, plan.Unconfirmed), want)
					w.equal(plan.Whole(), survives || !w.single())
				}
				w.own.setLost(false)
				w.startNodes(w.machines...)
				if !survives {
					w.retry("the loss", func() error {
						return containing(checked(w.machines[0].conditions())(w), "--accept-loss")
					})
					w.crashNodes(w.machines...)
					w.startNodes(w.machines...)
				}
				w.passStatus(func(string) bool { return !survives })
				w.produce(p, "next")
				if survives {
					w.wantValues(p, append(values, "next")...)
				} else {
					w.wantRecords(p, slices.Concat(atOffsets(0, values[:2]...), atOffsets(4, values[4], values[5], "next")))
				}
			})
		}
	})
}

func TestDiskContinuesWithoutTheCommitLog(t *testing.T) {
	singleNode.play(t, func(w *world) {
		w.start()
		m := w.machines[0]
		p := w.createOn("wal", settings{"diskless.enable": "true"}, m)
		w.produce(p, "first")
		w.uploadAll(p, 1)
		w.loseDatabase(w.bucket)
		w.must(w.bucket.Delete(w.ctx, w.bucket.Keys(remote.WALPrefix)...))
		w.must(containing(w.applyRecover(recoverOn(m, nil)).Notes, "offline, unless a disk has its last uploaded record,"))
		w.own.setLost(false)
		w.startNodes(m)
		w.wantValues(p, "first")
	})
}

func TestRefusalNamesTheRecordsInTheWALOfTheBackup(t *testing.T) {
	singleNode.play(t, func(w *world) {
		w.pausedTopic(seal.Phase2)
		m := w.machines[0]
		backup := w.firstRound(m)
		w.createOn("later", nil, m)
		w.loseDatabase(w.bucket)
		w.must(w.bucket.Delete(w.ctx, w.bucket.Keys(remote.WALPrefix)...))
		_, err := w.recoverOnce(recoverOn(m, backup))
		w.rejected(err, "only the backup's write-ahead log has are lost")
	})
}
