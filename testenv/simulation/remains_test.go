package simulation

// What remains of a lost or damaged segment is served, and a plan names only the rest as lost.

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// eachRecovery plays a test with each way to continue after the loss of all disks. recovered does so without
// accepting a loss, and returns the offsets that were reported as missing.
func eachRecovery(t *testing.T, play func(w *world, a *machine, recovered func() (lost string))) {
	t.Helper()
	lostIn := func(plan *gateway.RecoveryPlan) (lost []string) {
		for _, l := range slices.Concat(plan.Lost, plan.Unconfirmed) {
			lost = append(lost, fmt.Sprintf("[%d,%d)", l.Start, l.End))
		}
		return lost
	}
	byPlan := func(w *world) []string {
		dry, database, objects := recoverOn(w.machines[0], nil), w.database.Load(), w.bucket.Keys("")
		dry.dryRun = true
		predicted := lostIn(w.applyRecover(dry))
		w.equal(w.bucket.Keys(""), objects)
		w.database.Store(database) // the command may have asked for a new one
		w.equal(lostIn(w.applyRecover(recoverOn(w.machines[0], nil))), predicted)
		w.own.setLost(false)
		w.startNodes(w.machines...)
		return predicted
	}
	for name, lose := range map[string]func(*world) []string{
		"with the database":    byPlan,
		"without the database": func(w *world) []string { w.dropDatabase(); return byPlan(w) },
		"in a rebuild": func(w *world) (lost []string) {
			report := w.rebuildEverything(gateway.RebuildDeps{})
			for _, g := range report.Partitions[0].Gaps {
				lost = append(lost, fmt.Sprintf("[%d,%d)", g.Start, g.End))
			}
			w.require(report.Whole() == (lost == nil), "%q, with the gaps %s", report.Faults(), lost)
			return lost
		},
	} {
		t.Run(name, func(t *testing.T) {
			directed(t, func(w *world, a, _, _ *machine) {
				play(w, a, func() string {
					w.wipeNodes(w.machines...)
					return strings.Join(lose(w), " ")
				})
			})
		})
	}
}

// uploadInThrees uploads three segments of three batches, and returns the values.
func (w *world) uploadInThrees(p *partition) []string {
	values := numbered("value", 9)
	for i := 0; i < len(values); i += 3 {
		w.produce(p, values[i:i+3]...)
		w.leaderOf(p).upload(p)
	}
	return values
}

// acceptLossOf follows the advice of the status, and checks that only one offset is missing.
func (w *world) acceptLossOf(p *partition, values []string, lost int) {
	w.passStatus(func(string) bool { return true })
	w.wantRecords(p, atOffsets(0, values[:lost]...), atOffsets(int64(lost+1), values[lost+1:]...))
}

func TestRecoveryKeepsTheIntactBatchesOfASegmentWithoutMetadata(t *testing.T) {
	for _, diskless := range []string{"false", "true"} {
		for _, lost := range []int{3, 5, 7} {
			t.Run(fmt.Sprintf("diskless=%s,lost=%d", diskless, lost), func(t *testing.T) {
				eachRecovery(t, func(w *world, a *machine, recovered func() string) {
					p := w.createOn("t", settings{"diskless.enable": diskless, "strandline.merge": "never"}, a)
					values := w.uploadInThrees(p)
					w.await("the release of the WAL", func() bool { return len(w.bucket.Keys("wal/data/")) == 0 })
					w.crashRunning()
					w.corruptObject("topics/", values[lost])
					w.must(w.bucket.Delete(w.ctx, remote.MetaKey(w.rowEndingAt(p, tiers.Offset(lost/3*3+3)))))
					// A database that lacks only its last upload continues, and that plan reads no records.
					if got := recovered(); got != "" || lost < 6 {
						w.equal(got, fmt.Sprintf("[%d,%d)", lost, lost+1))
					}
					w.acceptLossOf(p, values, lost)
				})
			})
		}
	}
}

// The last batch of the second segment seems to be in the third, at its end, beyond the log, or of a later leader.
func TestCorruptLastHeaderReplacesNoSegment(t *testing.T) {
	for _, policy := range []string{"delete", "compact"} {
		for _, wrong := range []batch.Header{
			{BaseOffset: 6}, {BaseOffset: 8}, {BaseOffset: 1 << 24}, {BaseOffset: 5, LeaderEpoch: 256},
		} {
			directed(t, func(w *world, a, _, _ *machine) {
				p := w.createOn("t", settings{"cleanup.policy": policy, "strandline.merge": "never"}, a)
				for i := range 9 {
					w.connect(p).write(keyed(fmt.Sprint(i), "v"))
					if i%3 == 2 {
						a.upload(p)
					}
				}
				w.crashRunning()
				row := w.rowEndingAt(p, 6)
				content, _ := w.bucket.Bytes(remote.SegmentKey(row))
				content = bytes.Clone(content)
				batch.Stamp(content[endOfBatch(w, content, 4):], wrong.BaseOffset, wrong.LeaderEpoch)
				w.putObject(remote.SegmentKey(row), content)
				w.loseMetadata(p, 6, 9)
				w.wantGapsAfterRebuild("[{5 6}]")
				w.passStatus(func(string) bool { return true })
				w.wantCommitted(0, 1, 2, 3, 4, 6, 7, 8)
			})
		}
	}
}

// loseMetadata deletes the metadata objects of the segments that end at the given offsets.
func (w *world) loseMetadata(p *partition, ends ...tiers.Offset) {
	for _, end := range ends {
		w.must(w.bucket.Delete(w.ctx, remote.MetaKey(w.rowEndingAt(p, end))))
	}
}

// cutAt truncates a segment within the batch of a value.
func (w *world) cutAt(row tiers.RemoteSegment, value string) {
	content, _ := w.bucket.Bytes(remote.SegmentKey(row))
	w.putObject(remote.SegmentKey(row), content[:bytes.Index(content, []byte(value))])
}

func (w *world) putObject(key string, content []byte) {
	checked(w.bucket.Put(w.ctx, key, remote.BytesBody(content), remote.PutOptions{}))(w)
}

// putBackFrom stores the objects of an earlier state of the bucket again.
func (w *world) putBackFrom(earlier *memory.Bucket, prefix string) {
	for _, key := range earlier.Keys(prefix) {
		content, _ := earlier.Bytes(key)
		w.putObject(key, content)
	}
}

// stopWithRows stops the nodes, whose last snapshot then lists every segment.
func (w *world) stopWithRows() {
	w.sleep(6 * time.Minute)
	w.crashRunning()
}

func (w *world) wantGapsAfterRebuild(want string) {
	w.equal(fmt.Sprint(w.rebuildEverything(gateway.RebuildDeps{}).Partitions[0].Gaps), want)
}

func TestRebuildKeepsTheIntactBatchesOfATruncatedSegment(t *testing.T) {
	directed(t, func(w *world, a, _, _ *machine) {
		p := w.createOn("t", settings{"strandline.merge": "never"}, a)
		values := w.uploadInThrees(p)
		w.cutAt(w.rowEndingAt(p, 9), values[8])
		for range 2 { // the second finds what the first has stored
			w.crashRunning()
			w.wantGapsAfterRebuild("[{8 9}]")
			w.equal(len(w.bucket.Keys("topics/")), 8)
		}
		w.acceptLossOf(p, values, 8)
	})
}

func TestPlanNamesATruncatedSegment(t *testing.T) {
	directed(t, func(w *world, a, _, _ *machine) {
		p := w.createOn("t", settings{"strandline.merge": "never"}, a)
		values := w.uploadInThrees(p)
		w.stopWithRows()
		w.cutAt(w.rowEndingAt(p, 6), values[5])
		w.wipeNodes(w.machines...)
		plan := w.applyRecover(recoverOn(a, nil))
		w.must(containing(plan.Unknown, "[3,6), unless a disk has them, because their segment is truncated"))
	})
}

func TestTruncatedMergedSegmentKeepsItsOffsets(t *testing.T) {
	directed(t, func(w *world, a, _, _ *machine) {
		p := w.createOn("t", settings{}, a)
		values := w.uploadInThrees(p)
		w.equal(checked(w.admin().Merge(w.ctx, "t", 0))(w).SegmentsWritten, 1)
		w.stopWithRows()
		w.cutAt(w.rowEndingAt(p, 9), values[8])
		w.wantGapsAfterRebuild("[{8 9}]")
		w.equal(w.awaitLeader(p).View().LogEnd, 9)
		w.acceptLossOf(p, values, 8)
	})
}

func TestRebuildFinishesAPartWithoutMetadata(t *testing.T) {
	directed(t, func(w *world, a, _, _ *machine) {
		p := w.createOn("t", settings{"strandline.merge": "never"}, a)
		values := w.uploadInThrees(p)
		w.stopWithRows()
		w.cutAt(w.rowEndingAt(p, 6), values[5])
		before := w.bucket.Clone()
		w.wantGapsAfterRebuild("[{5 6}]")
		w.crashRunning()
		part := remote.SegmentKey(w.rowEndingAt(p, 5)) // a kill has left only this object
		content, _ := w.bucket.Bytes(part)
		w.bucket = before
		w.putObject(part, content)
		w.wantGapsAfterRebuild("[{5 6}]")
		w.acceptLossOf(p, values, 5)
	})
}

// Only the row of the damaged segment shows that the other one's record at offset 1 is discarded.
func TestDiscardedRecordFillsNoGapBetweenIntactBatches(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p, _ := w.uploadHalfDiscardedSegment(a, b)
		w.stopWithRows()
		w.corruptObject("topics/", "new 0")
		w.must(w.bucket.Delete(w.ctx, remote.MetaKey(w.rowEndingAt(p, 4))))
		w.wantGapsAfterRebuild("[{1 2}]")
		w.acceptLossOf(p, []string{"kept", "new 0", "new 1", "new 2"}, 1)
	})
}

func TestLaterRebuildsRespectAnAcceptedLoss(t *testing.T) {
	for _, name := range []string{"truncated", "without metadata", "put back"} {
		t.Run(name, func(t *testing.T) {
			directed(t, func(w *world, a, _, _ *machine) {
				p := w.createOn("t", settings{"strandline.merge": "never"}, a)
				values := w.uploadInThrees(p)
				w.crashRunning()
				row, intact := w.rowEndingAt(p, 6), w.bucket.Clone()
				w.cutAt(row, values[5])
				if name == "without metadata" {
					w.must(w.bucket.Delete(w.ctx, remote.MetaKey(row)))
				}
				w.wantGapsAfterRebuild("[{5 6}]")
				w.acceptLossOf(p, values, 5)
				w.crashRunning()
				if name == "put back" {
					w.putBackFrom(intact, "topics/")
				}
				report := w.rebuildEverything(gateway.RebuildDeps{})
				w.require(report.Whole(), "%q", report.Faults())
				w.acceptLossOf(p, values, 5)
			})
		})
	}
}

// Only the original shows that the transaction at offset 1 is committed.
func TestRebuildKeepsOriginalMetadataThatWasPutBack(t *testing.T) {
	directed(t, func(w *world, a, _, _ *machine) {
		p, pr := w.beginAtOffset1(true, a)
		a.rollOwn()
		w.endAt(p, pr, true, 2)
		w.uploadAll(p, 3)
		w.crashRunning()
		key := remote.MetaKey(w.rowEndingAt(p, 2))
		original, _ := w.bucket.Bytes(key)
		w.must(w.bucket.Delete(w.ctx, key))
		w.wantGapsAfterRebuild("[]")
		w.crashRunning()
		w.putObject(key, original)
		w.wantGapsAfterRebuild("[]")
		stored, _ := w.bucket.Bytes(key)
		w.require(bytes.Equal(stored, original), "the original was overwritten")
		w.awaitLeader(p)
		w.wantCommitted(0, 1)
	})
}

// The corrupt batch is the abort marker at offset 2, and the producer commits its next transaction.
func TestIntactBatchesOfAnAbortedTransactionStayHidden(t *testing.T) {
	eachRecovery(t, func(w *world, a *machine, recovered func() string) {
		p, pr := w.beginAtOffset1(false, a)
		w.endAt(p, pr, false, 2)
		pr.begin(true, p)
		w.endAt(p, pr, true, 4)
		w.uploadAll(p, 5)
		w.produce(p, "v5")
		w.uploadAll(p, 6)
		w.crashRunning()
		row := w.rowEndingAt(p, 5)
		content, _ := w.bucket.Bytes(remote.SegmentKey(row))
		w.must(w.bucket.FlipBit(remote.SegmentKey(row), endOfBatch(w, content, 2)-1))
		w.must(w.bucket.Delete(w.ctx, remote.MetaKey(row)))
		w.equal(recovered(), "[2,3)")
		w.passStatus(func(string) bool { return true })
		w.wantCommitted(0, 3, 5)
		w.wantRestored(0, 3, 5)
	})
}

func endOfBatch(w *world, records []byte, at tiers.Offset) (end int64) {
	for b, err := range batch.Split(records) {
		w.must(err)
		end += b.Size()
		if b.BaseOffset == at {
			break
		}
	}
	return end
}

// loseReleased stops the nodes once the WAL has released a partition's records, and then loses the segments that end
// at the given offsets.
func (w *world) loseReleased(p *partition, ends ...tiers.Offset) {
	w.await("the release", func() bool { v := w.awaitLeader(p).View(); return v.WAL.Start == v.LogEnd })
	w.sleep(2 * time.Second) // for the commit log
	w.crashRunning()
	for _, end := range ends {
		w.loseSegment(w.rowEndingAt(p, end))
	}
}

func TestRecoveryRestoresALostSegmentFromReleasedWALObjects(t *testing.T) {
	for _, ends := range [][]tiers.Offset{{6}, {9}, {3, 6, 9}} {
		t.Run(fmt.Sprint(ends), func(t *testing.T) {
			eachRecovery(t, func(w *world, a *machine, recovered func() string) {
				p := w.createOn("t", settings{"diskless.enable": "true"}, a)
				values := w.uploadInThrees(p)
				w.loseReleased(p, ends...)
				w.equal(recovered(), "")
				w.passStatus(func(string) bool { return false })
				w.await("the deletion of the objects", func() bool { return len(w.bucket.Keys("wal/data/")) == 0 })
				w.wantValues(p, values...)
			})
		})
	}
}

func TestRecoveryCompletesATruncatedSegmentFromReleasedWALObjects(t *testing.T) {
	eachRecovery(t, func(w *world, a *machine, recovered func() string) {
		p := w.createOn("t", settings{"diskless.enable": "true"}, a)
		values := w.uploadInThrees(p)
		w.loseReleased(p)
		w.cutAt(w.rowEndingAt(p, 6), values[4])
		w.equal(recovered(), "")
		w.passStatus(func(string) bool { return false })
		w.wantValues(p, values...)
	})
}

func TestRecoveryNamesTheReleasedWALObjectsThatItSkips(t *testing.T) {
	directed(t, func(w *world, a, _, _ *machine) {
		p := w.createOn("t", settings{"diskless.enable": "true"}, a)
		w.uploadInThrees(p)
		w.corruptAcceptedLosses()
		w.stopWithRows()
		w.loseSegment(w.rowEndingAt(p, 6))
		w.wipeNodes(w.machines...)
		const advice = "copy wal/data/ before you start the nodes"
		dry := recoverOn(a, nil)
		dry.dryRun = true
		w.must(containing(w.applyRecover(dry).Unknown, advice))
		w.dropDatabase()
		w.must(containing(w.applyRecover(dry).Notes, advice))
	})
}

func TestCorruptReleasedWALObjectCostsOnlyItsRecords(t *testing.T) {
	eachRecovery(t, func(w *world, a *machine, recovered func() string) {
		p := w.createOn("t", settings{"diskless.enable": "true"}, a)
		values := w.uploadInThrees(p)
		w.loseReleased(p, 6)
		w.corruptObject("wal/data/", values[4])
		w.equal(recovered(), "[4,5)")
		w.acceptLossOf(p, values, 4)
	})
}

// Both transactions begin in an intact segment. The first is aborted in the lost one, and the second after it.
func TestReleasedWALObjectsKeepTheirTransactions(t *testing.T) {
	eachRecovery(t, func(w *world, a *machine, recovered func() string) {
		p := w.createOn("t", settings{"diskless.enable": "true"}, a)
		first, second := w.patientProducerOf("first"), w.patientProducerOf("second")
		first.begin(false, p)
		a.rollOwn()
		w.endAt(p, first, false, 1)
		first.begin(true, p)
		w.endAt(p, first, true, 3)
		second.begin(false, p)
		w.await("the consolidation", func() bool { return w.awaitLeader(p).View().LocalLogEnd == 5 })
		a.rollOwn()
		w.endAt(p, second, false, 5)
		w.produce(p, "v6")
		a.upload(p)
		w.loseReleased(p, 5)
		w.equal(recovered(), "")
		w.passStatus(func(string) bool { return false })
		w.wantCommitted(2, 6)
		w.wantRestored(2, 6)
	})
}

// The request has rewritten the segment, and waits for the deletion of the WAL objects.
func TestReleasedWALObjectsDoNotUndoAnErasure(t *testing.T) {
	directed(t, func(w *world, a, _, _ *machine) {
		p := w.createOn("t", settings{"diskless.enable": "true"}, a)
		w.produce(p, bobRecord, anaRecord, bobRecord)
		eraseAna(w, a)
		w.await("the rewrite", func() bool {
			rows := checked(w.database.Load().Segments(w.ctx, p.id(), 1))(w)
			return slices.ContainsFunc(rows, func(row tiers.RemoteSegment) bool {
				return row.Generation > 0 && row.State == tiers.CopyFinished
			})
		})
		w.loseReleased(p)
		w.require(len(w.bucket.Keys("wal/data/")) > 0, "the WAL objects are deleted")
		w.removeObjects("topics/")
		w.wantGapsAfterRebuild("[{0 3}]")
	})
}

// The first transaction is aborted in the second segment, and the other one is committed in the third.
func TestUndoRestoresSegmentsWithoutMetadata(t *testing.T) {
	for _, ends := range [][]tiers.Offset{{2}, {4}, {2, 4, 6}} {
		directed(t, func(w *world, a, _, _ *machine) {
			p, pr := w.beginAtOffset1(false, a)
			a.rollOwn()
			w.endAt(p, pr, false, 2)
			pr.begin(true, p)
			a.rollOwn()
			w.endAt(p, pr, true, 4)
			w.produce(p, "v5")
			w.uploadAll(p, 6)
			var keys []string
			for _, end := range ends {
				keys = append(keys, remote.MetaKey(w.rowEndingAt(p, end)))
			}
			w.must(a.broker().DeleteTopic(w.ctx, p.id().Topic))
			w.sleep(time.Minute)
			w.must(w.bucket.Delete(w.ctx, keys...))
			checked(a.admin().RestoreTopic(w.ctx, admin.NewRestore{Topic: "t", As: "back"}))(w)
			w.equal(slices.Sorted(maps.Keys(w.restored())), []int64{0, 3, 5})
		})
	}
}
