package simulation

// The evidence of a restore depends on no clock (N14).

import (
	"fmt"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

const (
	continuedRefusal    = "nodes have continued from there"
	twoHistories        = "may each have changes that the other lacks"
	unknownRollback     = "no longer shows whether it was rolled back"
	unknownRollbackNote = "unknown whether the bucket was rolled back and used"
)

var markWithProgress = regexp.MustCompile(`,\d+(/\d+)+$`)

// roundTo copies the bucket's present state.
func (w *world) roundTo(target *memory.Bucket) error {
	copier := backup.NewCopier(w.bucket.Clone(), target, backup.Options{})
	defer copier.Close()
	_, err := copier.Round(w.ctx)
	return err
}

func (w *world) crashAndStart(times int) {
	for range times {
		w.crashNodes(w.machines...)
		w.sleep(lease)
		w.startNodes(w.machines...)
	}
}

// Each case has its own event before the state that is restored. The other history then only uploads a classic segment.
func TestLaterClassicRecordsAlwaysShowARestore(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		for name, before := range map[string]func(*world, *partition, *calendar){
			"nothing": func(*world, *partition, *calendar) {},
			"an upload from the future": func(w *world, p *partition, clock *calendar) {
				clock.skipped.Store(int64(time.Minute))
				w.produce(p, "early")
				w.uploadAll(p, 1)
				clock.skipped.Store(0)
			},
			"an upload and a new leader epoch": func(w *world, p *partition, _ *calendar) {
				w.produce(p, "one", "two")
				w.uploadAll(p, 2)
				if w.single() {
					w.crashAndStart(1)
				} else {
					w.elect(p, w.machines[1])
				}
			},
			"a trim": func(w *world, p *partition, _ *calendar) {
				w.produce(p, "one", "two")
				w.uploadAll(p, 2)
				checked(w.awaitLeader(p).DeleteRecords(w.ctx, 2))(w)
			},
			"an unfinished upload": func(w *world, p *partition, _ *calendar) {
				w.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: remote.TopicPrefix(p.id().Topic), Hold: make(chan struct{})})
				w.produce(p, "one", "two", "three")
				w.must(w.awaitLeader(p).Roll(w.ctx))
			},
			"a failed snapshot": func(w *world, _ *partition, _ *calendar) {
				w.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "cluster/snapshot/", Sticky: true})
				w.require(w.machines[0].broker().Snapshot(w.ctx) != nil, "the snapshot was written")
				w.bucket.Clear()
			},
		} {
			t.Run(name, func(t *testing.T) {
				size.play(t, func(w *world) {
					clock := &calendar{}
					w.intercept = func(_ *machine, d *gateway.Deps) { d.Now = clock.now }
					f := w.restoreTogether(func(f *fork, saved *stores) {
						before(w, w.createOn("second", nil, w.machines...), clock)
						w.sleep(lease)
						*saved = w.stores().clone()
						writeOtherClassic(f, saved)
					})
					w.bucket.Clear()
					w.startNodes(w.machines...)
					w.produce(f.classic, "own")
					w.must(w.machines[0].broker().Snapshot(w.ctx))
					w.rejected(w.roundTo(f.newer.Clone()), continuedRefusal)
					w.crashNodes(w.machines...)
					w.sleep(lease)
					live := w.bucket
					w.rejected(f.refusalFor(live, f.newer), twoHistories)
					w.rejected(f.refusalFor(f.original, nil), divergedRefusal)

					w.bucket = live
					w.startNodes(w.machines...)
					w.loseDatabase(memory.New())
					w.rejected(f.refusalFor(w.bucket, f.newer), divergedRefusal)
				})
			})
		}
	})
}

// No start has run on the restored database, so only the rebuild can leave the evidence.
func TestRebuildFromARestoredBucketDivergesFromALaterBackup(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		for name, lost := range map[string]func(*fork, *stores){
			"commit": func(f *fork, _ *stores) { f.produce(f.wal, "other") }, "upload": writeOtherClassic,
			"restart": func(f *fork, saved *stores) {
				f.crashAndStart(1)
				writeOtherClassic(f, saved)
			},
		} {
			t.Run(name, func(t *testing.T) {
				size.play(t, func(w *world) {
					f := w.restoreTogether(lost)
					w.dropDatabase()
					f.recoverAndStart(nil)
					f.upload("own", 2)
					w.rejected(w.roundTo(f.newer.Clone()), "keeps its last complete round")
					w.must(w.roundTo(f.older.Clone()))
					w.stopNodes(w.machines...)
					w.bucket = memory.New()
					_, err := w.recoverOnce(recoverOn(w.machines[0], f.newer))
					w.rejected(err, divergedRefusal)
					f.recoverAndStart(f.older)
					f.wantBoth("first", "own")
				})
			})
		}
	})
}

// The rebuild assigns no offset again, and only the backup can restore what is lost.
func TestRebuildOfADamagedBucketContinuesItsBackup(t *testing.T) {
	for name, c := range map[string]struct {
		listed bool // the newest snapshot has the segment
		damage func(w *world)
	}{
		"a listed segment": {true, func(w *world) {
			for _, key := range w.bucket.Keys(remote.TopicsPrefix) {
				w.must(w.bucket.Delete(w.ctx, key))
			}
		}},
		"the records of a later segment": {false, func(w *world) {
			w.must(w.bucket.Delete(w.ctx, w.bucket.Keys(remote.TopicsPrefix)[0]))
		}},
		"the newest snapshot": {true, func(w *world) {
			key := slices.Max(w.bucket.Keys("cluster/snapshot/"))
			checked(w.bucket.Put(w.ctx, key, remote.BytesBody([]byte("corrupt")), remote.PutOptions{}))(w)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			singleNode.play(t, func(w *world) {
				w.start()
				p := w.createOn("classic", nil, w.machines...)
				w.produce(p, "lost")
				w.uploadAll(p, 1)
				if c.listed {
					w.must(w.machines[0].broker().Snapshot(w.ctx))
				}
				own := w.round()
				w.loseDatabase(w.bucket)
				c.damage(w)
				(&fork{world: w}).recoverAndStart(nil)
				w.must(w.roundTo(own))
			})
		})
	}
}

// This is the advice of a round that has found its source damaged.
func TestRecoverBeforeTheRestoredStartKeepsTheBackupsRecords(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		size.play(t, func(w *world) {
			f := w.restoreTogether(writeOtherClassic)
			copier := backup.NewCopier(w.bucket.Clone(), f.newer, backup.Options{})
			w.require(len(checked(copier.Round(w.ctx))(w).Lost) > 0, "the round has found no damage")
			copier.Close()
			f.recoverAndStart(f.newer)
			w.produce(f.classic, "own")
			w.wantValues(f.classic, "first", "other", "own")
		})
	})
}

// The backup is ahead in every counter, but only the bucket has the restored cluster's record.
func TestRecoverPrefersNoLongerHistory(t *testing.T) {
	cluster.play(t, func(w *world) {
		f := w.restoreTogether(func(f *fork, _ *stores) {
			for i := range 30 {
				w.must(w.machines[0].configure(f.classic, settings{"retention.ms": fmt.Sprint(999_999_999 + i)}))
				w.must(w.machines[0].broker().Snapshot(w.ctx))
				w.produce(f.wal, "other")
			}
		})
		w.startNodes(w.machines...)
		w.produce(f.wal, "own")
		w.loseDatabase(w.bucket)
		w.wipeNodes(w.machines...)
		live := w.bucket
		w.rejected(f.refusalFor(live, f.newer), twoHistories)
		w.bucket = live.Clone()
		w.must(w.bucket.Delete(w.ctx, control.ClaimKey))
		w.must(containing(checked(w.recoverOnce(recoverOn(w.machines[0], f.newer)))(w).Notes, unknownRollbackNote))

		w.bucket = live
		w.dropDatabase()
		f.recoverAndStart(nil)
		w.wantValues(f.wal, "first", "own")
	})
}

// beforeClaim runs between the two passes of a rebuild.
type beforeClaim func()

func (f beforeClaim) ConfirmRebuild(rebuild.Report) error {
	f()
	return nil
}

func TestRebuildContinuesARoundThatFollowedItsFirstPass(t *testing.T) {
	singleNode.play(t, func(w *world) {
		w.start()
		m, p := w.machines[0], w.createOn("classic", nil, w.machines...)
		var own *memory.Bucket
		deps := gateway.RebuildDeps{FS: mem.New(), Bucket: w.bucket, Confirm: beforeClaim(func() {
			w.produce(p, "late")
			w.uploadAll(p, 1)
			own = w.round()
			w.crashNodes(m)
		})}
		checked(gateway.Rebuild(w.ctx, m.config(), deps))(w)
		w.must(w.roundTo(own))
	})
}

// A round could otherwise have the first writes of the restored cluster, and a mark that shows nothing.
func TestClusterMarksItsProgressBeforeItServes(t *testing.T) {
	cluster.play(t, func(w *world) {
		w.restoreTogether(writeOtherClassic)
		session := func() int64 {
			nodes, err := w.database.Load().Nodes(w.ctx)
			if err != nil {
				return -1
			}
			return nodes[0].Epoch
		}
		before, slow, atSecondWrite := session(), make(chan struct{}), make(chan int64, 1)
		held := w.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: control.ClaimKey, Skip: 1, Hold: slow})
		go func() {
			defer close(slow)
			for running := true; running && held() == 0; {
				running = w.sleep(10 * time.Millisecond)
			}
			atSecondWrite <- session()
		}()
		w.startNodes(w.machines[0])
		w.await("the second write", func() bool { return len(atSecondWrite) > 0 })
		w.equal(<-atSecondWrite, before)
		w.require(session() > before, "the node has opened no session")
		claim, _, err := control.ReadClaim(w.ctx, w.bucket.Clone())
		w.must(err)
		w.require(markWithProgress.MatchString(claim.Earlier), "the claim has %q", claim.Earlier)
	})
}
