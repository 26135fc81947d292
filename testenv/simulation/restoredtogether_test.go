package simulation

// Stores that are restored together, as from a snapshot of the machines, diverge from every later copy (N14).

import (
	"bytes"
	"fmt"
	"path"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

const (
	divergedRefusal   = "has run on an older backup or copy"
	unknownDivergence = "it is unknown whether they have diverged"
)

// restoreTogether saves all stores after "first", and restores them after lost has run. The nodes are then down.
func (w *world) restoreTogether(lost func(f *fork, saved *stores)) *fork {
	w.start()
	f := &fork{world: w, classic: w.createOn("classic", nil, w.machines...)}
	f.wal = w.createOn("wal", settings{"diskless.enable": "true"}, w.machines...)
	f.upload("first", 1)
	f.older = w.firstRound(w.machines[0])
	w.sleep(lease)
	saved := w.stores().clone()
	lost(f, &saved)
	f.newer, f.original = w.round(), w.bucket.Clone()
	w.rollBackAllBut(nil, saved)
	w.sleep(lease)
	return f
}

func writeOthers(f *fork, _ *stores) {
	f.upload("other", 2)
	f.upload("another", 3)
}

func writeOtherClassic(f *fork, _ *stores) {
	f.produce(f.classic, "other")
	f.uploadAll(f.classic, 2)
}

// writeOwn adds "evicted" and "last" to both partitions.
func (f *fork) writeOwn() {
	f.upload("evicted", 2)
	for _, p := range []*partition{f.classic, f.wal} {
		f.evictUploaded(p.topic.name)
		f.produce(p, "last")
	}
	f.sleep(lease) // for the replicas
}

func (f *fork) refusalFor(bucket, backup *memory.Bucket) error {
	f.bucket = bucket
	run := recoverOn(f.machines[0], backup)
	_, err := f.recoverOnce(run)
	f.require(run.previous == nil, "the command has gone on: %v", err)
	return err
}

func TestRestoredStoresDivergeFromALaterCopy(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		for _, promoted := range []bool{false, true} {
			t.Run(fmt.Sprint("promoted=", promoted), func(t *testing.T) {
				size.play(t, func(w *world) {
					f := w.restoreTogether(writeOthers)
					if promoted { // the database is outdated, but nothing shows that
						w.bucket = memory.New()
						f.recoverAndStart(f.older.Clone())
						w.retry("the end of the suspension", w.resumeDeletion)
					} else {
						w.startNodes(w.machines...)
					}
					f.writeOwn()
					own, live := w.firstRound(w.machines[0]), w.bucket
					w.stopNodes(w.machines...)
					w.rejected(f.refusalFor(memory.New(), f.newer), divergedRefusal)
					if !promoted || w.single() { // the claim of a cluster's promotion shows it already
						w.rejected(f.refusalFor(f.original, nil), divergedRefusal)
					}
					w.must(f.refusalFor(live, nil))

					w.bucket = memory.New()
					f.recoverAndStart(own)
					f.wantBoth("first", "evicted", "last")
				})
			})
		}
	})
}

func TestRestoredStoresContinueAnEarlierBackup(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		size.play(t, func(w *world) {
			f := w.restoreTogether(writeOthers)
			w.startNodes(w.machines...)
			f.upload("own", 2)
			w.stopNodes(w.machines...)
			w.bucket = memory.New()
			f.recoverAndStart(f.older)
			f.wantBoth("first", "own")
		})
	})
}

// The write-ahead logs are equal, so other evidence must show it.
func TestRestoredNodeDivergesFromLaterClassicRecords(t *testing.T) {
	for name, lost := range map[string]func(*fork, *stores){
		"in an earlier epoch": writeOtherClassic,
		"in the same epoch": func(f *fork, saved *stores) {
			f.stopNodes(f.machines...)
			*saved = f.stores().clone()
			f.startNodes(f.machines...)
			writeOtherClassic(f, saved)
		},
	} {
		t.Run(name, func(t *testing.T) {
			singleNode.play(t, func(w *world) {
				f, m := w.restoreTogether(lost), w.machines[0]
				w.startNodes(m)
				f.writeOwn()
				w.loseDatabase(memory.New())
				w.rejected(f.refusalFor(w.bucket, f.newer), divergedRefusal)
				deps := gateway.RebuildDeps{InPlace: true, TakeOver: true, FS: m.currentDisk(), Bucket: f.original}
				_, err := gateway.Rebuild(w.ctx, m.config(), deps)
				w.rejected(err, divergedRefusal)
			})
		})
	}
}

// eachLostWrite runs a test of a cluster for each kind of write that can be the only one in the other history.
// classic is what that history has in the classic partition.
func eachLostWrite(t *testing.T, test func(f *fork, classic []string)) {
	t.Helper()
	for name, lost := range map[string]func(*fork, *stores){
		"commit":   func(f *fork, _ *stores) { f.produce(f.wal, "other") },
		"upload":   writeOtherClassic,
		"snapshot": func(f *fork, _ *stores) { f.must(f.machines[0].broker().Snapshot(f.ctx)) },
		"change": func(f *fork, _ *stores) {
			f.must(f.machines[0].configure(f.classic, settings{"retention.ms": "-1"}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			cluster.play(t, func(w *world) {
				f := w.restoreTogether(lost)
				w.startNodes(w.machines...)
				f.writeOwn()
				test(f, map[bool][]string{false: {"first"}, true: {"first", "other"}}[name == "upload"])
			})
		})
	}
}

func TestRestoredDatabaseDivergesFromALaterBackup(t *testing.T) {
	eachLostWrite(t, func(f *fork, _ []string) {
		f.firstRound(f.machines[0])
		f.stopNodes(f.machines...)
		f.bucket = memory.New()
		_, err := f.recoverOnce(f.newRecoverRun(f.newer))
		f.must(containing(err, "the control database "+divergedRefusal, "move the data directory of every node"))
	})
}

// The classic records of the disks would replace the backup's, because their leader epoch is later.
func TestRestoredDisksOfAClusterJoinNoLaterBackup(t *testing.T) {
	eachLostWrite(t, func(f *fork, classic []string) {
		f.loseDatabase(memory.New())
		f.rejected(f.refusalFor(f.bucket, f.newer), "/data "+divergedRefusal)
		f.applyRecover(f.newRecoverRun(f.newer)) // on a machine that is no node
		for _, m := range f.machines {
			f.rejected(f.refusalOf(m), divergedRefusal)
		}
		f.wipeNodes(f.machines...)
		f.startNodes(f.machines...)
		f.wantValues(f.classic, classic...)
	})
}

// A promotion is often tried beside the original, which then writes after the start of the copy.
func TestRestoredClusterDivergesFromAnOriginalThatKeptRunning(t *testing.T) {
	cluster.play(t, func(w *world) {
		var original stores
		f := w.restoreTogether(func(f *fork, _ *stores) { original = f.stores().clone() })
		w.startNodes(w.machines...)
		f.writeOwn()
		restored := w.stores().clone()
		w.rollBackAllBut(nil, original)
		w.startNodes(w.machines...)
		writeOthers(f, nil)
		later := w.firstRound(w.machines[0])
		w.rollBackAllBut(nil, restored)
		w.startNodes(w.machines...)
		w.loseDatabase(memory.New())
		w.rejected(f.refusalFor(w.bucket, later), divergedRefusal)
	})
}

func TestBackupThatOverlapsAStartContinuesItsHistory(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		size.play(t, func(w *world) {
			f := w.restoreTogether(writeOthers)
			listing := make(chan struct{})
			held := w.bucket.Add(memory.Fault{Ops: memory.OpList, Hold: listing})
			own, ended := memory.New(), make(chan error)
			copier := backup.NewCopier(w.bucket, own, backup.Options{})
			go func() {
				_, err := copier.Round(w.ctx)
				copier.Close()
				ended <- err
			}()
			w.await("the listing", func() bool { return held() > 0 })
			w.startNodes(w.machines...)
			f.writeOwn()
			close(listing)
			w.must(<-ended)
			w.loseDatabase(memory.New())
			f.recoverAndStart(own)
			f.wantBoth("first", "evicted", "last")
		})
	})
}

// The previous owner writes until it is fenced, so the rebuild amends a mark that the round has already copied.
func TestBackupThatOverlapsARebuildContinuesItsHistory(t *testing.T) {
	cluster.play(t, func(w *world) {
		f := w.restoreTogether(writeOthers)
		w.startNodes(w.machines...)
		claim, fence, ended := make(chan struct{}), make(chan struct{}), make(chan struct{})
		claiming := w.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: control.ClaimKey, Hold: claim})
		go func() {
			w.rebuild(true)
			close(ended)
		}()
		w.await("the claim", func() bool { return claiming() > 0 })
		f.produce(f.wal, "late")
		w.crashNodes(w.machines...)
		fencing := w.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: remote.WALPrefix, Hold: fence})
		close(claim)
		w.await("the fence", func() bool { return fencing() > 0 })
		w.must(w.roundTo(f.older))
		close(fence)
		<-ended
		w.startNodes(w.machines...)
		f.uploadAll(f.wal, 2)
		w.sleep(time.Minute) // for the WAL to release the round's objects
		w.must(w.roundTo(f.older))
	})
}

// The source has caught up with every counter of the backup, which has the only copy of the lost records.
func TestBackupKeepsItsRoundOnceRestoredStoresHaveGoneOn(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		for name, lost := range map[string]func(*fork, *stores){
			"commit": func(f *fork, _ *stores) { f.produce(f.wal, "other") }, "upload": writeOtherClassic,
		} {
			t.Run(name, func(t *testing.T) {
				size.play(t, func(w *world) {
					f := w.restoreTogether(lost)
					w.startNodes(w.machines...)
					f.writeOwn()
					w.must(w.machines[0].broker().Snapshot(w.ctx))
					w.rejected(w.roundTo(f.newer), continuedRefusal)
					w.must(w.roundTo(f.older))
				})
			})
		}
	})
}

// The operator was wrong to delete the evidence.
func TestRestoredNodeWithoutItsClaimServesOneHistory(t *testing.T) {
	singleNode.play(t, func(w *world) {
		f, m := w.restoreTogether(writeOthers), w.machines[0]
		w.startNodes(m)
		w.produce(f.wal, "own")
		w.awaitCopies("own", m)
		w.loseDatabase(memory.New())
		w.forgetClaim(m)
		f.recoverAndStart(f.newer)
		w.wantValues(f.wal, "first", "other", "another")
		w.require(m.shows("logs-set-aside") && m.stores("own"), "the node has no copy of its own record")
	})
}

func TestRecoveryReportsThatADivergenceIsUnknown(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		size.play(t, func(w *world) {
			f := w.restoreTogether(writeOthers)
			w.startNodes(w.machines...)
			w.must(f.original.Delete(w.ctx, control.ClaimKey))
			w.loseDatabase(f.original)
			plan := checked(w.recoverOnce(recoverOn(w.machines[0], nil)))(w)
			w.must(containing(plan.Notes, unknownDivergence))
		})
	})
}

func TestRebuildInPlaceReportsThatADivergenceIsUnknown(t *testing.T) {
	singleNode.play(t, func(w *world) {
		f, m := w.restoreTogether(writeOthers), w.machines[0]
		w.startNodes(m)
		w.must(f.original.Delete(w.ctx, control.ClaimKey))
		w.loseDatabase(f.original)
		deps := gateway.RebuildDeps{InPlace: true, FS: m.currentDisk(), Bucket: w.bucket}
		for _, deps.DryRun = range []bool{true, false} {
			w.must(containing(checked(gateway.Rebuild(w.ctx, m.config(), deps))(w).Notes, unknownDivergence))
		}
	})
}

func TestClusterRebuildInPlaceReportsOnTheLocalDirectory(t *testing.T) {
	cluster.play(t, func(w *world) {
		f, m := w.restoreTogether(writeOthers), w.machines[0]
		w.startNodes(w.machines...)
		own := w.bucket
		w.loseDatabase(own)
		notesOn := func(b *memory.Bucket) []string {
			w.dropDatabase()
			deps := gateway.RebuildDeps{InPlace: true, FS: m.currentDisk(), Store: w.database.Load(), Bucket: b}
			return checked(gateway.Rebuild(w.ctx, m.config(), deps))(w).Notes
		}
		notes := notesOn(own)
		w.require(containing(notes, "diverged") != nil, "the directory's own bucket has the notes %q", notes)
		unclaimed := f.original.Clone()
		w.must(unclaimed.Delete(w.ctx, control.ClaimKey))
		w.must(containing(notesOn(unclaimed), unknownDivergence))

		w.must(containing(notesOn(f.original), "start its node with an empty one"))
		w.bucket = f.original
		w.wipeNodes(w.machines...)
		f.recoverAndStart(nil)
		f.wantBoth("first", "other", "another")
	})
}

// The node has written more than the other history, so the bucket seems merely older than its database.
func TestTakeOverReportsThatADivergenceIsUnknown(t *testing.T) {
	singleNode.play(t, func(w *world) {
		f, m := w.restoreTogether(func(f *fork, _ *stores) { f.produce(f.wal, "other") }), w.machines[0]
		w.startNodes(m)
		w.produce(f.wal, "own")
		w.produce(f.wal, "last")
		w.must(m.configure(f.classic, settings{"retention.ms": "-1"}))
		w.crashNodes(m)
		w.bucket = f.original
		w.must(w.bucket.Delete(w.ctx, control.ClaimKey))
		plan := checked(w.recoverOnce(recoverOn(m, nil)))(w)
		w.equal(string(plan.Action), "take-over")
		w.must(containing(plan.Notes, unknownDivergence))
	})
}

// The database has higher stamps than the disks, because the other history has run for longer.
func TestRestoredDisksAreLateReplicasOfALaterDatabase(t *testing.T) {
	cluster.play(t, func(w *world) {
		var later stores
		f := w.restoreTogether(func(f *fork, _ *stores) {
			w.produce(f.wal, "other", "another")
			w.sleep(5 * time.Minute)
			later = w.stores().clone()
		})
		w.startNodes(w.machines...)
		w.produce(f.wal, "own")
		w.awaitCopies("own", w.machines...)
		w.stopNodes(w.machines...)
		w.bucket = later.bucket
		w.database.Store(later.database)
		w.startNodes(w.machines...)
		w.wantValues(f.wal, "first", "other", "another")
		for _, m := range w.machines {
			w.await("the copy on "+m.name, func() bool { return m.shows("logs-set-aside") && m.stores("own") })
		}
	})
}

// Only the leader epochs on the disks show that the bucket's record was discarded.
func TestDiscardedSegmentDoesNotReplaceAnEvictedOne(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		size.play(t, func(w *world) {
			f := w.restoreTogether(writeOtherClassic)
			w.startNodes(w.machines...)
			w.produce(f.classic, "evicted")
			w.awaitCopies("evicted", w.machines...)
			w.uploadAll(f.classic, 2)
			for _, m := range w.machines {
				w.must(checked(m.broker().ReplicaByID(f.classic.id().Topic, 0))(w).Roll(w.ctx))
			}
			w.produce(f.classic, "last")
			w.must(w.machines[0].configure(f.classic, settings{"local.retention.bytes": "1"}))
			w.sleep(w.machines[0].config().RetentionCheck) // for the followers
			for _, m := range w.machines {
				w.awaitEqual("the eviction on "+m.name, func() any { return m.localStart(f.classic) }, 2)
			}
			w.loseDatabase(f.original)
			for _, m := range w.machines {
				w.forgetClaim(m)
			}
			f.recoverAndStart(nil)
			for range 2 {
				w.awaitEqual("the readable offsets", func() any { return w.keys("classic") }, "map[0: 2:]")
				w.await("the condition", func() bool { return w.leaderOf(f.classic).shows("records-unreadable") })
				w.stopNodes(w.machines...)
				w.startNodes(w.machines...)
			}
		})
	})
}

func TestFollowerCopiesALogWhoseEpochsAreUnconfirmed(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("classic", nil, a, b, c)
		w.produce(p, "first", "second")
		w.uploadAll(p, 2)
		w.elect(p, b)
		w.produce(p, "third")
		w.awaitCopies("third", w.machines...)
		w.uploadAll(p, 3)
		w.must(checked(c.broker().ReplicaByID(p.id().Topic, 0))(w).Roll(w.ctx))
		w.produce(p, "last")
		w.must(b.configure(p, settings{"local.retention.bytes": "1"}))
		w.sleep(c.config().RetentionCheck)
		w.awaitEqual("the eviction", func() any { return c.localStart(p) }, 3)
		w.stopNodes(c)

		disk, dir := c.currentDisk(), broker.PartitionDir(c.config().DataDir, p.id())
		w.must(disk.Remove(c.glob(path.Base(dir) + "/*/integrity-checkpoint")[0]))
		epochs := c.glob(path.Base(dir) + "/*/leader-epoch-checkpoint")[0]
		later := bytes.Replace(checked(fsys.ReadFile(disk, epochs))(w), []byte(" 2\n"), []byte(" 1\n"), 1)
		w.must(fsys.WriteFileAtomic(disk, epochs, later, 0o600))
		w.startNodes(c)
		w.await("the advice", func() bool {
			conditions, _ := c.conditions()
			return containing(conditions, "stop this node and move that directory away") == nil
		})
		w.stopNodes(c)
		w.must(c.currentDisk().Rename(dir, "/moved"))
		w.startNodes(c)
		w.elect(p, c)
		w.wantValues(p, "first", "second", "third", "last")
	})
}

// The switch has begun the leader epoch in which the other directory has written.
func TestReturningDiskYieldsInAnEpochOfItsSwitch(t *testing.T) {
	singleNode.play(t, func(w *world) {
		w.start()
		m := w.machines[0]
		p := w.createOn("classic", nil, m)
		w.produce(p, "first")
		w.uploadAll(p, 1)
		w.must(m.broker().Snapshot(w.ctx))
		copied := w.bucket.Clone()
		w.must(m.broker().Switch(w.ctx, "classic", broker.SwitchOptions{}))
		w.awaitEqual("the phase", func() any { return p.row().Seal.Phase }, seal.Phase2)
		w.produce(p, "switched")
		w.await("the record", func() bool { return m.stores("switched") })
		original := m.currentDisk().KillCopy()

		w.loseDatabase(copied)
		w.wipeNodes(m)
		(&fork{world: w}).recoverAndStart(nil)
		w.produce(p, "other", "another")
		w.uploadAll(p, tiers.Offset(3))
		w.stopNodes(m)

		m.crash(func(*mem.FS) *mem.FS { return original })
		deps := gateway.RebuildDeps{InPlace: true, TakeOver: true, FS: m.currentDisk(), Bucket: w.bucket}
		w.must(containing(checked(gateway.Rebuild(w.ctx, m.config(), deps))(w).Notes, "classic/0 are set aside"))
		w.startNodes(m)
		w.wantValues(p, "first", "other", "another")
		w.wantSetAside(m, "switched")
	})
}

// The disk has run too briefly after the snapshot to notice the restore, which has undone the upload of "second".
func TestVerifyRepairsWhatAnUnnoticedDiskHasEvicted(t *testing.T) {
	cluster.play(t, func(w *world) {
		var late *mem.FS
		m := w.machines[0]
		f := w.restoreTogether(func(f *fork, saved *stores) {
			f.produce(f.classic, "second")
			w.awaitCopies("second", w.machines...)
			*saved = w.stores().clone()
			f.uploadAll(f.classic, 2)
			w.evictUploaded("classic")
			late = m.currentDisk().KillCopy()
		})
		w.startNodes(w.machines...)
		w.sleep(time.Minute)
		w.stopNodes(m)
		m.crash(func(*mem.FS) *mem.FS { return late })
		w.startNodes(m)
		w.elect(f.classic, m)
		w.equal(len(w.keys("classic")), 1)
		w.equal(len(w.keysAfterRepair(f.classic)), 2)
	})
}
