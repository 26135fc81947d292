package simulation

// An upload can store its records, and lose its node before the control database has recorded that.

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// holdUpload stops the upload that begin causes once it has stored the object with a suffix.
func (w *world) holdUpload(suffix string, release <-chan struct{}, begin func()) {
	before := len(w.bucket.Calls(memory.OpPut, suffix))
	w.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: suffix, Sticky: true, Hold: release, Late: true})
	begin()
	w.await("the object", func() bool { return len(w.bucket.Calls(memory.OpPut, suffix)) > before })
	w.sleep(lease)
}

// crashDuringUpload crashes all nodes once the first has stored the object of a partition with a suffix.
func (w *world) crashDuringUpload(p *partition, suffix string) {
	w.holdUpload(suffix, w.ctx.Done(), func() { w.must(w.machines[0].configure(p, settings{"segment.ms": "1000"})) })
	w.crashRunning()
	w.bucket.Clear()
}

// eachInterruption plays a script for an upload that has stored only its records, and for one with both objects.
func (d *deployment) eachInterruption(t *testing.T, script func(w *world, suffix string)) {
	t.Helper()
	for _, suffix := range []string{".log", ".meta"} {
		t.Run(suffix, func(t *testing.T) {
			d.play(t, func(w *world) {
				w.start()
				script(w, suffix)
			})
		})
	}
}

// wantContinued checks that a partition serves some values after its leftovers are gone, and takes another.
func (w *world) wantContinued(p *partition, values ...string) {
	w.produce(p, "next")
	w.sleep(2 * time.Minute)
	w.wantValues(p, append(values, "next")...)
	w.verifyDeeply(p)
	w.equal(len(w.awaitLeader(p).Damage()), 0)
}

func TestEveryRemedyKeepsAnInterruptedUpload(t *testing.T) {
	for name, remedy := range map[string]func(w *world, m *machine){
		"election": func(w *world, m *machine) { w.must(m.electIn("t")) },
		"reopen":   func(w *world, m *machine) { w.must(m.admin().Reopen(w.ctx, "t", 0, true)) },
		"recover": func(w *world, m *machine) {
			w.stopNodes(w.machines...)
			w.recoverAndStartAll(m)
		},
		"recover without the database": func(w *world, m *machine) {
			w.stopNodes(w.machines...)
			w.dropDatabase()
			w.recoverAndStartAll(m)
		},
	} {
		t.Run(name, func(t *testing.T) {
			cluster.eachInterruption(t, func(w *world, suffix string) {
				a, b := w.machines[0], w.machines[1]
				p := w.createOld(settings{}, a, b)
				w.produce(p, "stored")
				w.crashDuringUpload(p, suffix)
				w.wipeNodes(a, b)
				w.startInTurn(0, 1, 2)
				remedy(w, b)
				w.wantContinued(p, "old", "stored")
			})
		})
	}
}

func TestAutomaticElectionOfAShorterLogKeepsAnInterruptedUpload(t *testing.T) {
	cluster.eachInterruption(t, func(w *world, suffix string) {
		a, b, c := w.machines[0], w.machines[1], w.machines[2]
		p := w.createOld(settings{"unclean.leader.election.enable": "true"}, a, b)
		w.stopNodes(b)
		w.produce(p, "stored")
		w.crashDuringUpload(p, suffix)
		w.startNodes(b, c)
		w.wantContinued(p, "old", "stored")
		w.startNodes(a)
		w.awaitInSync(p, a, b)
	})
}

func TestSwitchKeepsAnInterruptedUpload(t *testing.T) {
	cluster.eachInterruption(t, func(w *world, suffix string) {
		a := w.machines[0]
		p := w.createOld(settings{}, a)
		w.produce(p, "stored")
		w.holdUpload(suffix, w.ctx.Done(), func() { w.must(a.broker().Switch(w.ctx, "t", broker.SwitchOptions{})) })
		w.crashNodes(w.machines...)
		w.bucket.Clear()
		w.wipeNodes(a)
		w.startNodes(w.machines...)
		w.wantContinued(p, "old", "stored")
	})
}

func TestSingleNodeKeepsAnInterruptedUpload(t *testing.T) {
	for name, lose := range map[string]func(w *world, m *machine){
		"directory": func(w *world, m *machine) { w.must(m.currentDisk().RemoveAll(m.glob("*-0")[0])) },
		"segments": func(w *world, m *machine) {
			for _, name := range m.glob("*-0/h1/*.log")[1:] {
				w.must(m.currentDisk().Remove(name))
			}
		},
	} {
		for _, recovers := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ",recovers=", recovers), func(t *testing.T) {
				singleNode.eachInterruption(t, func(w *world, suffix string) {
					m := w.machines[0]
					p := w.createOn("t", nil, m)
					w.produce(p, "old")
					w.uploadAll(p, 1)
					w.produce(p, "stored")
					w.crashDuringUpload(p, suffix)
					lose(w, m)
					if recovers {
						w.equal(len(w.applyRecover(recoverOn(m, nil)).Lost), 0)
						w.own.setLost(false)
					}
					w.startNodes(m)
					w.wantContinued(p, "old", "stored")
				})
			})
		}
	}
}

func TestInterruptedUploadOutlastsTheWAL(t *testing.T) {
	cluster.eachInterruption(t, func(w *world, suffix string) {
		a := w.machines[0]
		p := w.createOn("t", settings{"diskless.enable": "true"}, a)
		w.produce(p, "stored")
		w.crashDuringUpload(p, suffix)
		w.wipeNodes(a)
		w.must(w.bucket.Delete(w.ctx, w.bucket.Keys("wal/data/")...))
		w.startNodes(w.machines...)
		w.wantContinued(p, "stored")
	})
}

func TestIntactWALNeedsNoInterruptedUpload(t *testing.T) {
	for name, fault := range map[string]memory.Fault{
		"denied": {Ops: memory.OpRead, Err: remote.ErrDenied},
		"full":   {Ops: memory.OpPut, Err: remote.ErrFull},
	} {
		t.Run(name, func(t *testing.T) {
			directed(t, func(w *world, a, b, c *machine) {
				p := w.createOn("t", settings{"diskless.enable": "true"}, a)
				w.produce(p, "stored")
				w.crashDuringUpload(p, ".log")
				w.wipeNodes(a)
				fault.Key, fault.Sticky = strings.TrimSuffix(w.bucket.Keys(remote.TopicsPrefix)[0], ".log"), true
				w.bucket.Add(fault)
				w.startNodes(a, b, c)
				w.wantValues(p, "stored")
			})
		})
	}
}

func TestDamagedInterruptedUploadIsAReportedLoss(t *testing.T) {
	cluster.eachInterruption(t, func(w *world, suffix string) {
		a := w.machines[0]
		p := w.createOld(settings{}, a)
		w.produce(p, "lost")
		w.crashDuringUpload(p, suffix)
		key := w.bucket.Keys(remote.TopicsPrefix)[2]
		if suffix == ".log" {
			w.corruptObject(key, "lost")
		} else {
			w.must(w.bucket.Delete(w.ctx, key))
		}
		objects := w.bucket.Keys(remote.TopicsPrefix)
		w.wipeNodes(a)
		w.startInTurn(0, 1, 2)
		w.stopNodes(w.machines...)
		w.equal(fmt.Sprint(w.applyRecover(recoverOn(a, nil)).Unconfirmed), "[t/0, offsets [1,2)]")
		w.own.setLost(false)
		w.startInTurn(0, 1, 2)
		w.equal(w.offer(p), []string(nil))
		w.equal(w.bucket.Keys(remote.TopicsPrefix), objects)
		w.must(containing(checked(a.conditions())(w), "--accept-loss"))
		w.must(a.admin().Reopen(w.ctx, "t", 0, true))
		w.produce(p, "next")
		w.wantRecords(p, atOffsets(0, "old"), atOffsets(2, "next"))
	})
}

// electAndAcceptLoss sends two requests, because the first only holds the election, and names the loss.
func (m *machine) electAndAcceptLoss() {
	m.w.rejected(m.admin().Reopen(m.w.ctx, "t", 0, true), "acknowledged records are lost")
	m.w.must(m.admin().Reopen(m.w.ctx, "t", 0, true))
}

func TestAcceptedLossKeepsTheIntactBatchesOfAnUpload(t *testing.T) {
	values := []string{"first value", "second value", "third value"}
	for i, lost := range values {
		t.Run(lost, func(t *testing.T) {
			directed(t, func(w *world, a, b, _ *machine) {
				p := w.createOld(settings{}, a, b)
				w.produce(p, values...)
				w.crashDuringUpload(p, ".log")
				w.corruptObject(remote.TopicsPrefix, lost)
				w.wipeNodes(a, b)
				w.startInTurn(0, 1, 2)
				a.electAndAcceptLoss()
				w.produce(p, "next")
				w.awaitInSync(p, a, b)
				w.uploadAll(p, 5)
				for _, m := range []*machine{a, b} {
					w.elect(p, m)
					w.wantRecords(p, atOffsets(0, "old"), atOffsets(1, values[:i]...),
						atOffsets(int64(i+2), values[i+1:]...), atOffsets(4, "next"))
				}
			})
		})
	}
}

// The segment was compacted before its first upload, and so has no batch at some offsets.
func TestSingleNodeSalvagesACompactedUpload(t *testing.T) {
	singleNode.play(t, func(w *world) {
		w.start()
		m := w.machines[0]
		p := w.createOn("t", settings{"cleanup.policy": "compact", "remote.storage.enable": "false"}, m)
		for i, key := range []string{"a", "replaced", "b", "corrupt", "replaced"} {
			w.connect(p).write(keyed(key, fmt.Sprint("value-", i)))
		}
		w.must(w.awaitLeader(p).Roll(w.ctx))
		w.await("the compaction", func() bool { return m.compact(p) == nil && !m.stores("value-1") })
		w.holdUpload(".log", w.ctx.Done(), func() { w.must(m.configure(p, settings{"remote.storage.enable": "true"})) })
		w.crashNodes(m)
		w.bucket.Clear()
		w.corruptObject(remote.TopicsPrefix, "value-3")
		w.must(m.currentDisk().RemoveAll(m.glob("*-0")[0]))
		w.startNodes(m)
		w.must(m.admin().Reopen(w.ctx, "t", 0, true))
		w.connect(p).write(keyed("next", "next"))
		w.equal(w.committedKeys("t"), map[tiers.Offset]string{0: "a", 2: "b", 4: "replaced", 5: "next"})
	})
}

// The abort marker is the corrupt batch, and the same producer commits its next transaction.
func TestSalvagedUploadServesNoAbortedRecord(t *testing.T) {
	for _, markerIsLast := range []bool{false, true} {
		t.Run(fmt.Sprint("markerIsLast=", markerIsLast), func(t *testing.T) {
			directed(t, func(w *world, a, _, _ *machine) {
				p := w.createOld(settings{}, a)
				producer := w.patientProducer()
				transact := func(commit bool) {
					producer.begin(commit, p)
					w.must(producer.end(commit))
					w.sleep(time.Second) // for the marker
				}
				transact(false)
				next := w.awaitLeader(p).View().LogEnd
				if !markerIsLast {
					transact(true)
				}
				w.crashDuringUpload(p, ".log")
				key := w.bucket.Keys(remote.TopicsPrefix)[2]
				content, _ := w.bucket.Bytes(key)
				w.must(w.bucket.FlipBit(key, checked(batch.Parse(content))(w).Size()+batch.HeaderSize))
				w.wipeNodes(a)
				w.startInTurn(0, 1, 2)
				a.electAndAcceptLoss()
				if markerIsLast {
					transact(true)
				}
				committed := slices.Sorted(maps.Keys(w.committedKeys("t")))
				w.require(len(committed) == 2 && committed[1] >= next, "the committed offsets are %v", committed)
			})
		})
	}
}

func TestInterruptedUploadKeepsItsAbortedTransactions(t *testing.T) {
	cluster.eachInterruption(t, func(w *world, suffix string) {
		a := w.machines[0]
		p := w.createOld(settings{}, a)
		producer := w.patientProducer()
		producer.begin(false, p)
		w.must(producer.end(false))
		w.produce(p, "stored")
		want := w.committedKeys("t")
		w.crashDuringUpload(p, suffix)
		w.wipeNodes(a)
		w.startInTurn(0, 1, 2)
		w.must(a.electIn("t"))
		w.awaitEqual("the committed records", func() any { return w.committedKeys("t") }, want)
	})
}

// The records land after an election has given them up, and the only evidence is an epoch without records.
func TestRecoveryServesNoUploadThatLandedAfterAnElection(t *testing.T) {
	for _, earlier := range [][]string{nil, {"old"}} {
		directed(t, func(w *world, a, b, c *machine) {
			p := w.createOn("t", settings{"min.insync.replicas": "1"}, a, b)
			for _, value := range earlier {
				w.produce(p, value)
				w.uploadAll(p, 1)
			}
			w.awaitInSync(p, a, b)
			w.stopNodes(b)
			w.produce(p, "discarded")
			land := make(chan struct{})
			w.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: ".log", Hold: land, Adrift: true})
			w.must(a.configure(p, settings{"segment.ms": "1000"}))
			w.sleep(lease)
			w.crashNodes(a)
			w.wipeNodes(a)
			w.startInTurn(1)
			w.must(b.electIn("t"))
			w.sleep(2 * time.Minute)
			close(land)
			w.awaitEqual("the orphan", func() any { return len(w.bucket.Keys(remote.TopicsPrefix)) }, 2*len(earlier)+1)
			w.crashNodes(b, c)
			w.dropDatabase()
			w.recoverAndStartAll(b)
			w.wantContinued(p, earlier...)
		})
	}
}

// A leader epoch without records is no evidence against objects that were only missing.
func TestRecoveryServesAnUploadThatAnEarlierOneMissed(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOld(settings{}, a, b)
		w.produce(p, "uploaded")
		w.uploadAll(p, 2)
		w.crashNodes(a, b, c)
		missing := map[string][]byte{}
		for _, key := range w.bucket.Keys(remote.TopicsPrefix)[2:] {
			missing[key], _ = w.bucket.Bytes(key)
			w.must(w.bucket.Delete(w.ctx, key))
		}
		w.wipeNodes(a, b, c)
		w.dropDatabase()
		w.recoverAndStartAll(b)
		w.wantValues(p, "old")
		w.stopNodes(a, b, c)
		for key, content := range missing {
			checked(w.bucket.Put(w.ctx, key, remote.BytesBody(content), remote.PutOptions{}))(w)
		}
		w.dropDatabase()
		w.recoverAndStartAll(b)
		w.wantContinued(p, "old", "uploaded")
	})
}

func TestReturningReplicasReplaceADamagedInterruptedUpload(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOld(settings{"unclean.leader.election.enable": "true"}, a, b, c)
		w.stopNodes(b)
		w.produce(p, "stored")
		w.holdUpload(".log", w.ctx.Done(), func() { w.must(a.configure(p, settings{"segment.ms": "1000"})) })
		w.stopNodes(c)
		w.produce(p, "later")
		w.crashNodes(a)
		w.bucket.Clear()
		w.corruptObject(remote.TopicsPrefix, "stored")
		w.startInTurn(1)
		w.equal(w.offer(p), []string(nil))
		w.must(containing(checked(b.conditions())(w), "start all replicas"))
		w.startInTurn(2)
		w.rejected(b.admin().Reopen(w.ctx, "t", 0, false), absentDiskRefusal)
		w.startInTurn(0)
		w.must(b.admin().Reopen(w.ctx, "t", 0, false))
		w.wantContinued(p, "old", "stored", "later")
	})
}

func TestRecoveryNamesAnInterruptedUploadThatItCannotRead(t *testing.T) {
	singleNode.eachInterruption(t, func(w *world, suffix string) {
		m := w.machines[0]
		p := w.createOn("t", nil, m)
		w.produce(p, "stored")
		w.crashDuringUpload(p, suffix)
		stem := strings.TrimSuffix(w.bucket.Keys(remote.TopicsPrefix)[0], ".log")
		w.bucket.Add(memory.Fault{Ops: memory.OpRead, Key: stem, Sticky: true, Err: remote.ErrDenied})
		plan := w.applyRecover(recoverOn(m, nil))
		w.equal(plan.Action, "start")
		w.must(containing(plan.Unknown, "t/0, offsets [0,1), unless a disk has them"))
	})
}

// An outage is no evidence that the upload has stored nothing.
func TestLeaderWaitsForTheBucketBeforeItGivesUpAnUpload(t *testing.T) {
	cluster.eachInterruption(t, func(w *world, suffix string) {
		a := w.machines[0]
		p := w.createOn("t", nil, a)
		w.produce(p, "stored")
		w.crashDuringUpload(p, suffix)
		w.wipeNodes(a)
		w.bucket.Add(memory.Fault{Key: suffix, Sticky: true, Err: remote.ErrUnavailable})
		w.startInTurn(0, 1, 2)
		w.require(a.electIn("t") != nil, "the leader has opened without the bucket")
		w.equal(w.offer(p), []string(nil))
		w.bucket.Clear()
		w.wantContinued(p, "stored")
	})
}

// rollBackIntoUpload restores the stores of a moment during the upload of "stored", which the disk has evicted since.
// The followers stop before that.
func (w *world) rollBackIntoUpload(m *machine, suffix string, followers ...*machine) *partition {
	p := w.createOld(settings{}, append([]*machine{m}, followers...)...)
	w.produce(p, "stored")
	release := make(chan struct{})
	w.holdUpload(suffix, release, func() { w.must(m.configure(p, settings{"segment.ms": "1000"})) })
	older := w.stores().clone()
	w.stopNodes(followers...)
	close(release)
	w.must(m.configure(p, settings{"local.retention.ms": "1"}))
	w.await("the eviction", func() bool { return !m.stores("stored") })
	w.restoreSharedStores(older)
	return p
}

func TestRollbackKeepsAnUploadThatWasUnfinished(t *testing.T) {
	cluster.eachInterruption(t, func(w *world, suffix string) {
		p := w.rollBackIntoUpload(w.machines[0], suffix)
		w.startInTurn(0, 1, 2)
		w.wantContinued(p, "old", "stored")
	})
}

func TestDamagedUploadInsideALogStaysUntilItsOffsetsAreGivenUp(t *testing.T) {
	for name, giveUp := range map[string]func(w *world, p *partition){
		"accepted": (*world).acceptDamage,
		"trimmed":  func(w *world, p *partition) { checked(w.awaitLeader(p).DeleteRecords(w.ctx, 2))(w) },
	} {
		t.Run(name, func(t *testing.T) {
			directed(t, func(w *world, a, _, _ *machine) {
				p := w.rollBackIntoUpload(a, ".log")
				key := w.bucket.Keys(remote.TopicsPrefix)[2]
				w.corruptObject(key, "stored")
				w.startInTurn(0, 1, 2)
				w.produce(p, "next")
				w.sleep(5 * time.Minute)
				w.equal(w.bucket.Keys(key), []string{key})
				giveUp(w, p)
				w.awaitEqual("the damaged upload", func() any { return w.bucket.Keys(key) }, "[]")
			})
		})
	}
}

func TestVerifyReplacesADamagedUploadInsideALog(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := w.rollBackIntoUpload(a, ".log", b)
		key := w.bucket.Keys(remote.TopicsPrefix)[2]
		w.corruptObject(key, "stored")
		w.startInTurn(0, 1, 2)
		w.equal(w.leaderOf(p).name, a.name)
		checked(w.awaitLeader(p).Verify(w.ctx, 0, false))(w)
		w.wantContinued(p, "old", "stored")
		w.equal(w.bucket.Keys(key), []string(nil))
	})
}

func TestInterruptedUploadOfACompactedTopicIsFinished(t *testing.T) {
	cluster.eachInterruption(t, func(w *world, suffix string) {
		a := w.machines[0]
		p := w.createOn("t", settings{"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0"}, a)
		w.connect(p).write(keyed("replaced", "old"))
		w.uploadAll(p, 1)
		w.connect(p).write(keyed("replaced", "stored"), keyed("kept", "stored"))
		w.crashDuringUpload(p, suffix)
		w.wipeNodes(a)
		w.startInTurn(0, 1, 2)
		w.must(a.electIn("t"))
		w.connect(p).write(keyed("next", "next"))
		w.awaitEqual("the compacted log", func() any { return w.committedKeys("t") }, "map[1:replaced 2:kept 3:next]")
	})
}

// The leader's own log is complete, so it needs nothing from the bucket to open.
func TestLeaderRepeatsAnInterruptedUploadFromItsDisk(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("t", nil, a)
		w.produce(p, "stored")
		w.crashDuringUpload(p, ".meta")
		w.bucket.Add(memory.Fault{Key: remote.TopicsPrefix, Sticky: true, Err: remote.ErrUnavailable})
		w.startNodes(a, b, c)
		w.produce(p, "during")
		w.bucket.Clear()
		w.wantContinued(p, "stored", "during")
	})
}
