package simulation

// A rollback can undo a trim, which has also removed the leader epochs of its records from the replicas' checkpoints.

import (
	"fmt"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/tiers"
)

// removeFiles removes files of a stopped node's replica.
func (m *machine) removeFiles(pattern string) {
	names := m.glob("*-0/h1/" + pattern)
	m.w.require(len(names) > 0, "%s has no file %s", m.name, pattern)
	for _, name := range names {
		m.w.must(m.currentDisk().Remove(name))
	}
}

// forgetTrims leaves stopped nodes as a trim by 0.6.0 does, without the epochs below their log start.
func forgetTrims(machines ...*machine) {
	for _, m := range machines {
		m.removeFiles("integrity-checkpoint")
	}
}

// trimAfterAnElection trims offsets [0,3), of which the returned stores have only the first. The second epoch begins at
// offset 2. The first replica leads, and only the others keep the segment with those offsets.
func (w *world) trimAfterAnElection(replicas ...*machine) (p *partition, older stores) {
	a, b := replicas[0], replicas[1]
	p = w.createOld(settings{}, replicas...)
	older = w.stores().clone()
	w.produce(p, "first epoch")
	w.elect(p, b)
	w.elect(p, a)
	w.produce(p, "second epoch")
	a.upload(p)
	w.produce(p, "kept")
	checked(w.awaitLeader(p).DeleteRecords(w.ctx, 3))(w)
	w.awaitEqual("the trim of b", func() any { return b.localStart(p) }, tiers.Offset(3))
	return p, older
}

// wantFromEachLeader elects the replicas in turn, and requires each to serve the records without any damage.
func (w *world) wantFromEachLeader(p *partition, leaders []*machine, runs ...[]string) {
	for _, leader := range leaders {
		w.elect(p, leader)
		w.retry("the repair", func() error {
			_, err := w.awaitLeader(p).Verify(w.ctx, 0, true)
			return expecting(len(w.awaitLeader(p).Damage()) == 0, w.awaitLeader(p).Damage(), err)
		})
		w.wantRecords(p, runs...)
	}
}

func TestUndoneTrimReturnsTheRecordsOfEveryEpoch(t *testing.T) {
	for _, recovers := range []bool{true, false} {
		for name, forgetful := range map[string][]int{"none": nil, "leader": {0}, "follower": {1}, "both": {0, 1}} {
			t.Run(fmt.Sprintf("recover %t, forgetful %s", recovers, name), func(t *testing.T) {
				directed(t, func(w *world, a, b, _ *machine) {
					p, older := w.trimAfterAnElection(a, b)
					w.restoreSharedStores(older)
					for _, i := range forgetful {
						forgetTrims(w.machines[i])
					}
					if !recovers {
						w.startInTurn(0, 1, 2)
						w.awaitLeader(p)
						w.stopNodes(w.machines...)
					}
					w.recoverAndStartAll(a)
					w.wantFromEachLeader(p, []*machine{a, b, a}, atOffsets(0, "old", "first epoch", "second epoch", "kept"))
				})
			})
		}
	}
}

// Only the follower has dropped the segment with the trimmed records, so it must take their epochs from its leader.
func TestFollowerTakesTheEpochsOfAnUndoneTrimFromItsLeader(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p, older := w.trimAfterAnElection(b, a)
		w.elect(p, a)
		w.restoreSharedStores(older)
		forgetTrims(a, b)
		w.recoverAndStartAll(a)
		w.equal(w.awaitLeader(p).Identity().Node, a.nodeID())
		w.awaitInSync(p, a, b)
		followed := checked(b.broker().ReplicaByID(p.id().Topic, 0))(w).View().Lineage
		w.equal(followed.TruncateEnd(4), w.awaitLeader(p).View().Lineage.TruncateEnd(4))
		a.upload(p)
		w.wantFromEachLeader(p, []*machine{b, a}, atOffsets(0, "old", "first epoch", "second epoch", "kept"))
	})
}

// An election has discarded c's record at offset 1. Its replacement was trimmed, and only a's epochs showed that.
func TestUndoneTrimRevivesNoDiscardedRecord(t *testing.T) {
	for _, forgets := range []bool{false, true} {
		t.Run(fmt.Sprint("forgets ", forgets), func(t *testing.T) {
			directed(t, func(w *world, a, _, c *machine) {
				p := w.createOld(settings{}, c, a)
				older := w.stores().clone()
				w.crashNodes(a)
				checked(w.produceOn(c, p, acksLeader, "discarded"))(w)
				w.failOver(p, a, c)
				w.produce(p, "trimmed")
				a.upload(p)
				w.produce(p, "kept")
				checked(w.awaitLeader(p).DeleteRecords(w.ctx, 2))(w)
				w.restoreSharedStores(older)
				want := "offsets [1,2) of t-0 are unreadable"
				if forgets {
					forgetTrims(a)
					want = "nor the leader epochs of offsets [1,2); node 3 has records there"
				}
				w.recoverAndStartAll(a)
				w.sleep(time.Minute)
				w.must(containing(checked(a.conditions())(w), want))
				w.require(c.stores("discarded") == forgets, "only the epochs or the operator may discard the record")

				w.must(a.admin().Reopen(w.ctx, "t", 0, true))
				if forgets { // otherwise c's fetch could come before it has read that it must keep a copy
					a.awaitLogged("beginning new leader epochs to reopen partitions")
				}
				w.wantFromEachLeader(p, []*machine{a, c, a}, atOffsets(0, "old"), atOffsets(2, "kept"))
				w.require(c.stores("discarded") == forgets, "a record that nothing refutes must be set aside")
			})
		})
	}
}

// The trim ends where c's log does, so the leader cannot tell c that its last record was discarded.
func TestUndoneTrimRevivesNothingThatHidADivergence(t *testing.T) {
	directed(t, func(w *world, a, _, c *machine) {
		p := w.createOld(settings{}, c, a)
		older := w.stores().clone()
		w.crashNodes(a)
		checked(w.produceOn(c, p, acksLeader, "discarded"))(w)
		w.failOver(p, a, c)
		w.produce(p, "trimmed")
		w.produce(p, "kept")
		checked(w.awaitLeader(p).DeleteRecords(w.ctx, 2))(w)
		w.startNodes(c)
		w.awaitInSync(p, a, c)
		w.restoreSharedStores(older)
		w.recoverAndStartAll(a)
		w.wantFromEachLeader(p, []*machine{c, a}, atOffsets(0, "old", "trimmed", "kept"))
	})
}

// Here c keeps running. It is in sync when a's epoch begins, and is dropped while its link is cut.
func TestUndoneTrimRevivesNothingOfAFollowerThatWasCutOff(t *testing.T) {
	withLag := func(w *world) { w.tune = func(c *gateway.Config) { manual(c); defaultLag(c) } }
	directedAfter(t, withLag, func(w *world, a, _, c *machine) {
		p := w.createOld(settings{}, c, a)
		older := w.stores().clone()
		healOut, healIn := w.net.Cut(a.name, c.name), w.net.Cut(c.name, a.name)
		checked(w.produceOn(c, p, acksLeader, "discarded"))(w)
		w.elect(p, a)
		checked(w.produceOn(a, p, acksLeader, "trimmed"))(w)
		w.awaitInSync(p, a)
		w.produce(p, "kept")
		checked(w.awaitLeader(p).DeleteRecords(w.ctx, 2))(w)
		healOut()
		healIn()
		w.awaitInSync(p, a, c)
		w.restoreSharedStores(older)
		w.recoverAndStartAll(a)
		w.wantFromEachLeader(p, []*machine{c, a}, atOffsets(0, "old", "trimmed", "kept"))
	})
}

// b has fetched no record since its restart. It later opens without a, so it needs its own epochs.
func TestIdleFollowerRemembersATrimToItsEnd(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := w.createOld(settings{}, a, b)
		older := w.stores().clone()
		w.produce(p, "trimmed")
		w.sleep(lease)
		w.stopNodes(b)
		w.startInTurn(1)
		w.awaitInSync(p, a, b)
		checked(w.awaitLeader(p).DeleteRecords(w.ctx, 2))(w)
		w.sleep(time.Minute)
		w.elect(p, b)
		w.produce(p, "kept")
		w.restoreSharedStores(older)
		w.applyRecover(recoverOn(b, nil))
		w.own.setLost(false)
		w.startInTurn(1, 2)
		w.must(b.electIn("t"))
	})
}

// An unclean election has discarded a record that c had committed. Only b shows that, and starts last.
func TestUndoneTrimTakesNoCommittedRecordsWhileAReplicaIsStopped(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOld(settings{}, c, a, b)
		older := w.stores().clone()
		w.stopNodes(a, b)
		w.produce(p, "discarded")
		w.sleep(time.Minute) // for the checkpoint of the high watermark
		w.failOver(p, a, c)
		w.startNodes(b)
		w.awaitInSync(p, a, b)
		w.produce(p, "replacement")
		a.upload(p)
		w.produce(p, "kept")
		checked(w.awaitLeader(p).DeleteRecords(w.ctx, 2))(w)
		w.await("the deletion", func() bool { return !a.stores("replacement") })
		w.restoreSharedStores(older)
		forgetTrims(a)
		w.applyRecover(recoverOn(a, nil))
		w.own.setLost(false)
		w.startInTurn(0, 2)
		w.rejected(a.electIn("t"), "node 2 may have them")
		w.startInTurn(1)
		w.must(a.admin().Reopen(w.ctx, "t", 0, false))
		w.wantFromEachLeader(p, []*machine{a, b}, atOffsets(0, "old", "replacement", "kept"))
	})
}

// The leader waits for b, the only replica that knows the epochs, unless the operator gives those offsets up.
func TestUndoneTrimAwaitsAStoppedReplica(t *testing.T) {
	for _, accepts := range []bool{false, true} {
		t.Run(fmt.Sprint("accepts ", accepts), func(t *testing.T) {
			directed(t, func(w *world, a, b, c *machine) {
				p, older := w.trimAfterAnElection(a, b)
				w.restoreSharedStores(older)
				forgetTrims(a)
				w.applyRecover(recoverOn(a, nil))
				w.own.setLost(false)
				w.startNodes(a, c)
				w.retry("the election", func() error {
					return containing(a.electIn("t"), "node 1 was elected, but", "node 2 may have them")
				})
				w.stopNodes(a) // a restart must not take the guess for knowledge
				w.startInTurn(0)
				w.must(containing(checked(a.conditions())(w), "nor the leader epochs of offsets [1,3)"))
				if !accepts {
					w.startInTurn(1)
					w.must(a.admin().Reopen(w.ctx, "t", 0, false))
					w.wantFromEachLeader(p, []*machine{a, b}, atOffsets(0, "old", "first epoch", "second epoch", "kept"))
					return
				}
				w.must(a.admin().Reopen(w.ctx, "t", 0, true))
				w.equal(w.awaitLeader(p).Damage(), "[]")
				w.startNodes(b)
				w.wantFromEachLeader(p, []*machine{b, a, b}, atOffsets(0, "old"), atOffsets(3, "kept"))
				w.require(b.stores("first epoch"), "the records were not set aside")
			})
		})
	}
}

// The bucket has lost the evicted records that followed the trim. The checkpoint still has their epochs.
func TestUndoneTrimKeepsTheEpochsOfLaterRecords(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := w.createOld(settings{}, a, b)
		older := w.stores().clone()
		w.produce(p, "first epoch")
		w.awaitCopies("first epoch", b)
		w.stopNodes(b)
		w.awaitInSync(p, a)
		w.stopNodes(a)
		w.startNodes(a)
		w.produce(p, "second epoch")
		a.upload(p)
		checked(w.awaitLeader(p).DeleteRecords(w.ctx, 1))(w)
		a.evictAll(p)
		w.must(a.configure(p, settings{"local.retention.bytes": "-2"}))
		w.produce(p, "last")
		w.require(!a.stores("first epoch"), "the segment was not evicted")
		w.restoreSharedStores(older)
		forgetTrims(a)
		w.recoverAndStartAll(a)
		w.sleep(time.Minute)
		w.verifyDeeply(p)
		w.must(containing(checked(a.conditions())(w), "offsets [2,3) of t-0 are unreadable"))
		epochs := w.awaitLeader(p).View().Lineage
		w.require(epochs.EpochFor(1) < epochs.EpochFor(2), "the second epoch was guessed: %s", epochs)
		w.acceptDamage(p)
		w.wantRecords(p, atOffsets(0, "old", "first epoch"), atOffsets(3, "last"))
	})
}

// b has stopped before the epoch of a's first record, so only its high watermark shows that its record was committed.
func TestUndoneTrimReturnsTheCommittedRecordsOfAnEarlierEpoch(t *testing.T) {
	for _, recovers := range []bool{true, false} {
		t.Run(fmt.Sprint("recover ", recovers), func(t *testing.T) {
			directed(t, func(w *world, a, b, _ *machine) {
				p := w.createOld(settings{}, a, b)
				older := w.stores().clone()
				w.produce(p, "committed")
				w.sleep(lease)
				w.stopNodes(b)
				a.upload(p)
				w.stopNodes(a)
				w.startNodes(a)
				w.produce(p, "kept")
				checked(w.awaitLeader(p).DeleteRecords(w.ctx, 2))(w)
				w.await("the deletion", func() bool { return !a.stores("committed") })
				w.restoreSharedStores(older)
				forgetTrims(a)
				if recovers {
					w.recoverAndStartAll(a)
				} else {
					w.startInTurn(0, 1, 2)
					(&noticedStory{world: w, draw: newDice(1, 0)}).followAdvice()
				}
				w.sleep(time.Minute)
				w.verifyDeeply(p)
				w.wantFromEachLeader(p, []*machine{a, b}, atOffsets(0, "old", "committed", "kept"))
			})
		})
	}
}

// a has lost its checkpoints. Its first record shows that an election has cut c's log, but not where.
func TestLostEpochsTakeNothingFromALogThatAnElectionHasCut(t *testing.T) {
	for _, committed := range []bool{false, true} {
		t.Run(fmt.Sprint("committed ", committed), func(t *testing.T) {
			directed(t, func(w *world, a, _, c *machine) {
				p := w.createOld(settings{}, c, a)
				older := w.stores().clone()
				w.crashNodes(a)
				for range 3 {
					checked(w.produceOn(c, p, acksLeader, "discarded"))(w)
				}
				if committed {
					w.sleep(time.Minute)
				}
				w.failOver(p, a, c)
				w.produce(p, "replacement")
				a.upload(p)
				a.evictAll(p)
				w.must(a.configure(p, settings{"local.retention.bytes": "-2"}))
				w.produce(p, "last")
				w.restoreSharedStores(older)
				a.removeFiles("*-checkpoint")
				w.recoverAndStartAll(a)
				w.sleep(time.Minute)
				w.must(containing(checked(a.conditions())(w), "nor the leader epochs of offsets [1,2); node 3 has"))
			})
		})
	}
}

// The log has one epoch on both sides of the trim, so no replica can have other records below it.
func TestUndoneTrimWithinAnEpochAwaitsNoReplica(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p, older := w.createEmpty("false", a, b)
		w.produce(p, "returns")
		w.produce(p, "kept")
		checked(w.awaitLeader(p).DeleteRecords(w.ctx, 1))(w)
		w.restoreSharedStores(older)
		forgetTrims(a, b)
		w.applyRecover(recoverOn(a, nil))
		w.own.setLost(false)
		w.startInTurn(0, 2)
		w.must(a.electIn("t"))
		w.wantValues(p, "returns", "kept")
	})
}

// The restored database has the only copy of offset 1 as an unfinished upload.
func TestUndoneTrimFinishesAnInterruptedUpload(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := w.createOld(settings{}, a, b)
		w.elect(p, b)
		w.elect(p, a)
		w.produce(p, "stored")
		release := make(chan struct{})
		w.holdUpload(".meta", release, func() { w.must(a.configure(p, settings{"segment.ms": "1000"})) })
		older := w.stores().clone()
		close(release)
		w.uploadAll(p, 2)
		w.elect(p, b)
		w.elect(p, a)
		w.produce(p, "kept")
		checked(w.awaitLeader(p).DeleteRecords(w.ctx, 2))(w)
		w.await("the deletion", func() bool { return !a.stores("stored") && !b.stores("stored") })
		w.restoreSharedStores(older)
		forgetTrims(a, b)
		w.startInTurn(0, 1, 2)
		w.wantValues(p, "old", "stored", "kept")
	})
}

// The election's dry run must not count a guess as a divergence.
func TestUndoneTrimMakesNoElectionLookUnclean(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p, older := w.trimAfterAnElection(a, b, c)
		w.restoreSharedStores(older)
		forgetTrims(a)
		w.applyRecover(recoverOn(a, nil))
		w.own.setLost(false)
		w.startInTurn(0, 1)
		preview := checked(a.admin().PreviewUncleanElections(w.ctx, "t"))(w)
		w.equal(preview.Partitions[0].Discarded, "[]")
		w.must(a.electIn("t"))
		w.wantFromEachLeader(p, []*machine{a, b}, atOffsets(0, "old", "first epoch", "second epoch", "kept"))
	})
}

// The bucket reaches the first local offset, so the leader needs no answer from its follower.
func TestLeaderWithoutEpochsOpensBesideAnUnreachableFollower(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := w.createOld(settings{}, a, b)
		a.evictAll(p)
		w.must(a.configure(p, settings{"local.retention.bytes": "-2"}))
		w.elect(p, b)
		w.elect(p, a)
		w.produce(p, "next")
		w.stopNodes(b)
		w.awaitInSync(p, a)
		w.stopNodes(a)
		a.removeFiles("*-checkpoint")
		w.net.Cut(a.name, b.name)
		w.startInTurn(1, 0)
		w.wantValues(p, "old", "next")
	})
}

// b crashes before it learns that its record is committed. Nothing was trimmed, and no copy shows another history.
func TestLostEpochsGiveUpNoAcknowledgedRecord(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		t.Run(fmt.Sprint("restarts ", restarts), func(t *testing.T) {
			directed(t, func(w *world, a, b, _ *machine) {
				p := w.createOld(settings{}, a, b)
				older := w.stores().clone()
				w.produce(p, "acknowledged")
				w.crashNodes(b)
				w.awaitInSync(p, a)
				a.upload(p)
				a.evictAll(p)
				w.must(a.configure(p, settings{"local.retention.bytes": "-2"}))
				w.stopNodes(a)
				w.startNodes(a)
				w.produce(p, "last")
				w.restoreSharedStores(older)
				a.removeFiles("*-checkpoint")
				w.applyRecover(recoverOn(a, nil))
				w.own.setLost(false)
				if restarts { // the checkpoint then begins late, as after a trim
					w.startInTurn(0)
					w.stopNodes(a)
				}
				w.startNodes(w.machines...)
				w.sleep(time.Minute)
				w.wantFromEachLeader(p, []*machine{a, b}, atOffsets(0, "old", "acknowledged", "last"))
			})
		})
	}
}
