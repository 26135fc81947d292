package simulation

// Which history survives when the bucket holds several.

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// electTwiceUncleanly returns a partition whose log has 20 records of a's first epoch. The bucket also has
// five records of a later epoch from offset 10, which a's second election has discarded. b is down.
func (w *world) electTwiceUncleanly(a, b *machine) (p *partition, values []string) {
	p, values = w.createOn("t", settings{"min.insync.replicas": "1"}, a, b), numbered("a", 20)
	w.produce(p, values[:10]...)
	w.uploadAll(p, 10)
	w.stopNodes(b)
	w.awaitInSync(p, a)
	w.produce(p, values[10:]...)
	w.failOver(p, b, a)
	w.produce(p, numbered("b", 5)...)
	w.uploadAll(p, 15)
	w.failOver(p, a, b)
	w.uploadAll(p, 20)
	w.wantValues(p, values...)
	return p, values
}

// rebuildEverything replaces the disks and the database of a stopped cluster, and starts its nodes.
func (w *world) rebuildEverything(deps gateway.RebuildDeps) rebuild.Report {
	w.wipeNodes(w.machines...)
	m, empty := newMachine(w, 0), model.New(model.Options{})
	command, disk := m.newCommand()
	defer command.kill()
	deps.FS, deps.Log, deps.Bucket = disk, m.logger(command), bucketClient{w.bucket, command}
	deps.Store = empty.Through(command.transact)
	report := checked(gateway.Rebuild(w.ctx, m.config(), deps))(w)
	w.database.Store(empty)
	w.startNodes(w.machines...)
	return report
}

func TestRecordsThatAnUncleanElectionRestoredSurviveEveryDisk(t *testing.T) {
	wantWhole := func(w *world, report rebuild.Report) {
		w.require(report.Whole() && report.Partitions[0].LogEnd == 20, "%q in %+v", report.Faults(), report.Partitions)
	}
	for name, lose := range map[string]func(w *world, a *machine){
		"with the database": func(w *world, a *machine) {
			w.wipeNodes(w.machines...)
			w.startNodes(w.machines...)
			w.retry("accepting the loss of the disk", func() error { return a.admin().Reopen(w.ctx, "t", 0, true) })
		},
		"without the database": func(w *world, _ *machine) {
			wantWhole(w, w.rebuildEverything(gateway.RebuildDeps{}))
		},
		"with only a backup": func(w *world, _ *machine) {
			target := memory.New()
			copier := backup.NewCopier(w.bucket, target, backup.Options{})
			checked(copier.Round(w.ctx))(w)
			copier.Close()
			w.bucket = target
			wantWhole(w, w.rebuildEverything(gateway.RebuildDeps{Promote: true}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			directed(t, func(w *world, a, b, c *machine) {
				p, values := w.electTwiceUncleanly(a, b)
				w.stopNodes(a, c)
				lose(w, a)
				w.awaitInSync(p, a, b)
				w.produce(p, "next")
				w.wantValues(p, append(values, "next")...)
			})
		})
	}
}

// loseUpload deletes both objects of a segment.
func (w *world) loseUpload(base tiers.Offset, epoch tiers.LeaderEpoch) {
	lost := slices.DeleteFunc(w.bucket.Keys(remote.TopicsPrefix), func(key string) bool {
		return !strings.Contains(key, fmt.Sprintf("/%020d-%010d-", base, epoch))
	})
	w.require(len(lost) == 2, "%q among %q", lost, w.bucket.Keys(remote.TopicsPrefix))
	w.must(w.bucket.Delete(w.ctx, lost...))
}

// The row of a lost segment still shows that its uploader discarded the records of an earlier one.
func TestDiscardedRecordsDoNotReplaceALostSegment(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p, values := w.electTwiceUncleanly(a, b)
		epoch := p.row().Epoch
		w.stopNodes(a, c)
		w.loseUpload(10, epoch)

		report := w.rebuildEverything(gateway.RebuildDeps{AcceptLoss: true})
		w.equal(report.Partitions[0].Gaps, []rebuild.Gap{{Start: 10, End: 20}})
		w.awaitInSync(p, a, b)
		w.produce(p, "next")
		w.wantRecords(p, atOffsets(0, values[:10]...), atOffsets(20, "next"))
	})
}

// The bucket has the restored records and the discarded ones, and b's disk has the discarded ones too.
func TestRecoverKeepsDiscardedRecordsDiscarded(t *testing.T) {
	for _, c := range []struct {
		disks      string // the machines whose disks are intact
		lostUpload bool   // of the restored records
		served     int
	}{
		{"", false, 20},
		{"b", false, 20},
		{"ab", false, 20},
		{"", true, 10},
		{"b", true, 10},
		{"a", true, 20},
		{"ab", true, 20},
	} {
		t.Run(fmt.Sprintf("disks=%s,lost upload=%t", c.disks, c.lostUpload), func(t *testing.T) {
			directed(t, func(w *world, a, b, third *machine) {
				p, values := w.electTwiceUncleanly(a, b)
				epoch := p.row().Epoch
				w.stopNodes(a, third)
				if c.lostUpload {
					w.loseUpload(10, epoch)
				}
				for name, m := range map[string]*machine{"a": a, "b": b} {
					if !strings.Contains(c.disks, name) {
						w.wipeNodes(m)
					}
				}
				w.recoverWithoutDatabase()
				w.wantAfterRecovery(p, a, values[:c.served], 20)
				w.equal(len(b.glob("*-0.before-*/h1/*.log")) > 0, strings.Contains(c.disks, "b"))
			})
		})
	}
}

// The winner of an unclean election returns with an older disk, which must not let the loser's longer log lead.
func TestRecoverPrefersALaterLeadersUploadToTheDisks(t *testing.T) {
	directed(t, func(w *world, a, b, third *machine) {
		p, values := w.createOn("t", settings{"min.insync.replicas": "1"}, a, b), numbered("a", 20)
		w.produce(p, values[:10]...)
		w.uploadAll(p, 10)
		w.stopNodes(b)
		older := b.currentDisk().KillCopy()
		w.awaitInSync(p, a)
		w.produce(p, values[10:]...)
		w.failOver(p, b, a)
		w.produce(p, numbered("b", 5)...)
		w.uploadAll(p, 15)
		w.killNodes(func(*mem.FS) *mem.FS { return older }, b)
		w.stopNodes(third)
		w.recoverWithoutDatabase()
		w.wantAfterRecovery(p, a, append(values[:10:10], numbered("b", 5)...), 15)
	})
}

// A follower's disk is all that is left of the start of a lost upload.
func TestLeaderBehindALostUploadKeepsItsRecords(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p, values := w.createOn("t", settings{"min.insync.replicas": "1"}, a, b), numbered("a", 20)
		w.produce(p, values[:15]...)
		w.stopNodes(b)
		w.awaitInSync(p, a)
		w.produce(p, values[15:]...)
		w.uploadAll(p, 20)
		epoch := p.row().Epoch
		w.crashNodes(a)
		w.loseUpload(0, epoch)
		w.startNodes(b)
		w.wantAfterRecovery(p, b, values[:15], 20)
		w.uploadAll(p, 21)
		b.evictAll(p)
		w.wantRecords(p, atOffsets(0, values[:15]...), atOffsets(20, "next"))
	})
}

// Here that disk has a discarded history, of which the first part has been replaced by an intact upload.
func TestLeaderBehindALostUploadKeepsNoDiscardedRecords(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p, values := w.createOn("t", settings{"min.insync.replicas": "1"}, b, a), numbered("a", 20)
		w.produce(p, values[:5]...)
		w.uploadAll(p, 5)
		w.stopNodes(a)
		w.awaitInSync(p, b)
		w.produce(p, numbered("b", 10)...)
		w.failOver(p, a, b)
		w.produce(p, values[5:10]...)
		w.uploadAll(p, 10)
		w.produce(p, values[10:]...)
		w.uploadAll(p, 20)
		epoch := p.row().Epoch
		w.crashNodes(a)
		w.loseUpload(10, epoch)
		w.startNodes(b)
		w.sleep(2 * lease)
		// The stopped replica has the gap, so this only opens the partition, and the next request gives it up.
		w.retry("the opening", func() error { return b.admin().Reopen(w.ctx, "t", 0, true) })
		w.await("the report of the gap", func() bool { return b.shows("records-unreadable") })
		w.wantAfterRecovery(p, b, values[:10], 20)
	})
}

func (w *world) recoverWithoutDatabase() {
	w.database.Store(model.New(model.Options{}))
	w.applyRecover(w.newRecoverRun(nil))
	w.startNodes(w.machines...)
}

// wantAfterRecovery checks that p has the values and continues at end. It accepts the loss of the offsets between.
func (w *world) wantAfterRecovery(p *partition, m *machine, values []string, end int) {
	if len(values) < end {
		w.sleep(2 * lease) // an election that needs no consent takes place first
		w.retry("accepting the loss", func() error { return m.admin().Reopen(w.ctx, "t", 0, true) })
	}
	w.produce(p, "next")
	w.wantRecords(p, atOffsets(0, values...), atOffsets(int64(end), "next"))
}

// The segment with the highest base offset is a discarded one, and both copies have it.
func TestBackupSuppliesTheNewestSegmentAfterAnUncleanElection(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("t", settings{"min.insync.replicas": "1"}, a, b)
		w.produce(p, "first")
		w.uploadAll(p, 1)
		w.stopNodes(b)
		w.awaitInSync(p, a)
		w.produce(p, "second", "third", "fourth")
		w.failOver(p, b, a)
		for end := range tiers.Offset(2) {
			w.produce(p, "discarded")
			w.uploadAll(p, end+2)
		}
		w.failOver(p, a, b)
		w.must(a.broker().Snapshot(w.ctx))
		w.uploadAll(p, 4)
		own, epoch := w.round(), p.row().Epoch
		w.crashNodes(a, c)
		w.dropDatabase()
		w.wipeNodes(w.machines...)
		w.loseUpload(1, epoch)
		w.equal(w.applyRecover(recoverOn(a, own)).Bucket, backupURL)
		w.startNodes(w.machines...)
		w.wantValues(p, "first", "second", "third", "fourth")
	})
}
