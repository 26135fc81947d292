package simulation

// A mark that is lost, or could not be written, does not hide a restore (N14).

import (
	"regexp"
	"testing"

	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

var marksEntry = regexp.MustCompile(`starts:[^"\s]+`)

// startWithoutClaim deletes the claim of nodes that are down, and starts them as their refusals advise.
func (f *fork) startWithoutClaim() {
	f.must(f.bucket.Delete(f.ctx, control.ClaimKey))
	if f.single() {
		f.startNodes(f.machines...)
	} else {
		f.recoverAndStart(nil)
	}
}

func TestNewClaimKeepsTheMarksThatTheDatabaseRemembers(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		for name, startedBefore := range map[string]bool{"before the restored start": false, "after it": true} {
			t.Run(name, func(t *testing.T) {
				size.play(t, func(w *world) {
					f := w.restoreTogether(writeOtherClassic)
					if startedBefore {
						w.startNodes(w.machines...)
						f.writeOwn()
						w.stopNodes(w.machines...)
					}
					f.startWithoutClaim()
					w.produce(f.classic, "own")
					w.must(w.machines[0].broker().Snapshot(w.ctx))
					w.rejected(w.roundTo(f.newer), continuedRefusal)
					w.must(w.roundTo(f.older))
				})
			})
		}
	})
}

func TestRecoverJudgesALostClaimByTheRememberedMarks(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		size.play(t, func(w *world) {
			f := w.restoreTogether(writeOtherClassic)
			w.startNodes(w.machines...)
			f.writeOwn()
			w.stopNodes(w.machines...)
			w.must(w.bucket.Delete(w.ctx, control.ClaimKey))
			w.rejected(f.refusalFor(w.bucket, f.newer), twoHistories)
			plan := w.applyRecover(recoverOn(w.machines[0], f.older))
			w.equal(plan.Found[2].Detail, "it has lost its claim")
			w.require(containing(plan.Notes, unknownRollbackNote) != nil, "the plan has the notes %q", plan.Notes)
			w.require(containing(plan.Next, "start a new backup") != nil, "the plan has the steps %q", plan.Next)
			w.startNodes(w.machines...)
			w.must(w.roundTo(f.older))
		})
	})
}

// The database has returned to the restored state again, so it lacks the mark that the claim had.
func TestRecoverTrustsNoMarksOfAnOlderDatabase(t *testing.T) {
	cluster.play(t, func(w *world) {
		var restored stores
		f := w.restoreTogether(func(f *fork, saved *stores) {
			restored = saved.clone()
			writeOtherClassic(f, saved)
		})
		w.startNodes(w.machines...)
		f.upload("own", 2)
		restored.bucket = w.bucket
		w.rollBackAllBut(nil, restored)
		w.sleep(2 * lease)
		w.must(w.bucket.Delete(w.ctx, control.ClaimKey))
		plan := w.applyRecover(recoverOn(w.machines[0], f.newer))
		w.must(containing(plan.Notes, unknownRollbackNote))
		w.must(containing(plan.Next, "start a new backup"))
	})
}

func TestBackupKeepsItsRoundIfNothingRemembersTheMarks(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		size.play(t, func(w *world) {
			f := w.restoreTogether(writeOtherClassic)
			w.startNodes(w.machines...)
			f.writeOwn()
			own := w.firstRound(w.machines[0])
			w.loseDatabase(w.bucket)
			w.must(w.bucket.Delete(w.ctx, control.ClaimKey))
			f.recoverAndStart(nil)
			w.rejected(w.roundTo(f.newer), unknownRollback)
			w.must(w.roundTo(own)) // the source has its newest records
		})
	})
}

// The rebuild's mark is lost with the claim, and the directory's marks end before it.
func TestDirectoryRestoresNoMarksAcrossARebuild(t *testing.T) {
	singleNode.play(t, func(w *world) {
		f := w.restoreTogether(writeOtherClassic)
		w.dropDatabase()
		f.applyRecover(recoverOn(w.machines[0], nil))
		f.own.setLost(false)
		f.startWithoutClaim()
		f.writeOwn()
		w.rejected(w.roundTo(f.newer), unknownRollback)
	})
}

// unmarkDatabase leaves a cluster's database as release 0.6.0 would, apart from how long the nodes have run.
func (w *world) unmarkDatabase() {
	record := checked(w.database.Load().ReadCluster(w.ctx))(w)
	unmarked := marksEntry.ReplaceAll(record.Body, nil)
	w.require(checked(w.database.Load().SwapCluster(w.ctx, record, unmarked, true))(w), "the record has changed")
}

func (w *world) marksOfDatabase() string {
	return string(marksEntry.Find(checked(w.database.Load().ReadCluster(w.ctx))(w).Body))
}

// Such a database gets the mark last, so other nodes could run past its time without having seen it.
func TestMarkOfADatabaseWithoutMarksHasNoRunningTime(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		w.createOn("classic", nil, a, b, c)
		w.sleep(lease)
		lastHasTime := regexp.MustCompile(`\d+(/\d+){7}$`).MatchString
		w.stopNodes(a, b, c)
		w.startNodes(a)
		w.require(lastHasTime(w.marksOfDatabase()), "an ordinary mark has no time: %s", w.marksOfDatabase())
		w.stopNodes(a)
		w.unmarkDatabase()
		w.startNodes(a)
		marks := w.marksOfDatabase()
		w.require(marks != "" && !lastHasTime(marks), "the marks are %q", marks)
	})
}

// After release 0.6.0, a node that finds a mark in the database may leave none.
func TestFailedStartLeavesADatabaseWithoutMarks(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		w.stopNodes(a, b, c)
		w.unmarkDatabase()
		w.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: control.ClaimKey, Skip: 1, Sticky: true})
		w.rejected(w.refusalOf(a), "put "+control.ClaimKey)
		w.equal(w.marksOfDatabase(), "")
	})
}

// skip is the number of the claim's writes that succeed. After one, the mark lacks only its progress.
func TestClusterDoesNotStartWithoutItsMark(t *testing.T) {
	for skip, name := range []string{"no mark", "no progress"} {
		t.Run(name, func(t *testing.T) {
			cluster.play(t, func(w *world) {
				f := w.restoreTogether(writeOtherClassic)
				w.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: control.ClaimKey, Skip: skip, Sticky: true})
				w.rejected(w.refusalOf(w.machines[0]), "put "+control.ClaimKey)
				if skip > 0 {
					w.rejected(w.roundTo(f.newer), "have not finished their start")
				} else {
					w.must(w.roundTo(f.newer)) // it keeps the segment, as for any source that has lost one
				}
				w.must(w.roundTo(f.older))

				w.bucket.Clear()
				w.startNodes(w.machines...)
				f.writeOwn()
				own := w.firstRound(w.machines[0])
				w.rejected(w.roundTo(f.newer), continuedRefusal)
				w.must(w.roundTo(f.older))
				w.loseDatabase(memory.New())
				f.recoverAndStart(own)
				f.wantBoth("first", "evicted", "last")
			})
		})
	}
}

// The promotion raises the counters with which the nodes then start, so only its own mark shows what they lacked.
func TestPromotionWithARestoredDatabaseDivergesFromALaterBackup(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		size.play(t, func(w *world) {
			f := w.restoreTogether(writeOtherClassic)
			w.bucket = memory.New()
			f.recoverAndStart(f.older.Clone())
			w.produce(f.classic, "own")
			w.rejected(w.roundTo(f.newer.Clone()), "keeps its last complete round")
			w.loseDatabase(memory.New())
			w.rejected(f.refusalFor(w.bucket, f.newer), divergedRefusal)
		})
	})
}

func TestBackupWithoutItsClaimIsNotWhole(t *testing.T) {
	singleNode.play(t, func(w *world) {
		w.start()
		w.createOn("classic", nil, w.machines...)
		own := w.firstRound(w.machines[0])
		w.stopNodes(w.machines...)
		w.must(own.Delete(w.ctx, control.ClaimKey))
		w.must(containing(checked(new(backup.Checker).Check(w.ctx, own))(w).Faults, "copy to a new prefix"))
		w.equal(checked(w.recoverOnce(recoverOn(w.machines[0], own)))(w).Found[3].Detail, "it has lost its claim")
	})
}

// The older bucket lacks the mark of the start that followed the restore.
func TestTakeOverOfAnOlderBucketKeepsTheMarks(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		size.play(t, func(w *world) {
			f := w.restoreTogether(writeOtherClassic)
			older := w.bucket.Clone()
			w.startNodes(w.machines...)
			w.produce(f.classic, "own")
			w.uploadAll(f.classic, 2)
			w.stopNodes(w.machines...)
			w.bucket = older
			f.recoverAndStart(nil)
			w.must(w.machines[0].broker().Snapshot(w.ctx))
			w.rejected(w.roundTo(f.newer), continuedRefusal)
			w.must(w.roundTo(f.older))
		})
	})
}

// The bucket is ahead in every counter, and only the disks still know that the backup is of another history.
func TestBucketWithoutMarksTakesNoRecordsOfTheOtherHistory(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		size.play(t, func(w *world) {
			f := w.restoreTogether(writeOtherClassic)
			w.startNodes(w.machines...)
			w.produce(f.wal, "own")
			own := w.firstRound(w.machines[0])
			w.loseDatabase(w.bucket)
			w.must(w.bucket.Delete(w.ctx, control.ClaimKey))
			w.rejected(f.refusalFor(w.bucket, f.newer), twoHistories)
			f.recoverAndStart(own)
			w.wantValues(f.classic, "first")
			w.wantValues(f.wal, "first", "own")
		})
	})
}

// The disks keep the holders of a rebuild when the claim is lost, but not the mark that has followed the restore.
func TestCommonHolderDoesNotStandForLostMarks(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		size.play(t, func(w *world) {
			f := w.restoreTogether(func(f *fork, saved *stores) {
				w.loseDatabase(w.bucket)
				f.recoverAndStart(nil)
				w.retry("the end of the suspension", w.resumeDeletion)
				w.sleep(lease)
				*saved = w.stores().clone()
				writeOtherClassic(f, saved)
			})
			w.startNodes(w.machines...)
			f.writeOwn()
			w.must(w.machines[0].broker().Snapshot(w.ctx))
			w.loseDatabase(w.bucket)
			w.must(w.bucket.Delete(w.ctx, control.ClaimKey))
			f.recoverAndStart(nil)
			w.crashAndStart(1)
			w.loseDatabase(memory.New())
			w.rejected(f.refusalFor(w.bucket, f.newer), forgottenRefusal)
		})
	})
}
