package simulation

// The disks return to copies that end before the bucket's log, and the bucket has lost a segment (R25).

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
)

// outdateDisks uploads five segments of two records, and returns the keys of each. It leaves the nodes down, with disks
// that end at offset 5.
func (w *world) outdateDisks(configs settings, replicas ...*machine) (*partition, [][]string) {
	configs = maps.Clone(configs)
	configs["strandline.merge"] = "never"
	p, copies := w.createOn("t", configs, replicas...), map[*machine]*mem.FS{}
	for o := range tiers.Offset(10) {
		w.connect(p).write(keyed(fmt.Sprint("k", o), fmt.Sprint("v", o)))
		w.awaitCopies(fmt.Sprint("v", o), replicas...)
		if o%2 == 1 {
			w.uploadAll(p, o+1)
		}
		if o == 4 {
			for _, m := range w.machines {
				copies[m] = m.currentDisk().KillCopy()
			}
		}
	}
	w.sleep(2 * time.Minute) // for the WAL to release the records
	var objects [][]string
	for _, s := range checked(w.awaitLeader(p).Segments(w.ctx))(w) {
		if name, ok := strings.CutSuffix(s.Key, ".log"); ok && s.State == "copy-finished" {
			objects = append(objects, w.bucket.Keys(name))
		}
	}
	w.require(len(objects) == 5, "the segments are %q", objects)
	w.stopNodes(w.machines...)
	for m, disk := range copies {
		m.crash(func(*mem.FS) *mem.FS { return disk })
	}
	return p, objects
}

// wantAllBut checks that the topic has the values of outdateDisks, except at some offsets.
func (w *world) wantAllBut(p *partition, lost ...int64) {
	var want []string
	for o := range int64(10) {
		if !slices.Contains(lost, o) {
			want = append(want, atOffsets(o, fmt.Sprint("v", o))...)
		}
	}
	w.wantRecords(p, want)
}

func TestOutdatedDiskSuppliesWhatTheBucketHasLost(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		for name, test := range map[string]struct {
			segments []int
			lost     []int64
		}{
			"on the disk":        {segments: []int{0, 1}},
			"partly on the disk": {segments: []int{2}, lost: []int64{5}},
			"and a later one":    {segments: []int{1, 3}, lost: []int64{6, 7}},
		} {
			for _, losesDatabase := range []bool{false, true} {
				t.Run(fmt.Sprint(name, ",losesDatabase=", losesDatabase), func(t *testing.T) {
					size.playEachStorage(t, func(w *world, configs settings) {
						w.start()
						p, objects := w.outdateDisks(configs, w.machines...)
						for _, i := range test.segments {
							w.must(w.bucket.Delete(w.ctx, objects[i]...))
						}
						if losesDatabase {
							w.dropDatabase()
						}
						w.recoverAndStartAll(w.machines[0])
						w.passStatus(func(string) bool { return len(test.lost) > 0 })
						w.wantAllBut(p, test.lost...)
						w.wantNothingSetAside()

						w.crashNodes(w.machines...)
						w.dropDatabase()
						w.wipeNodes(w.machines...)
						w.recoverAndStartAll(w.machines[0])
						w.passStatus(func(string) bool { return false })
						w.wantAllBut(p, test.lost...)
					})
				})
			}
		}
	})
}

// The disk is from before a compaction, whose result is lost. Uploading it would bring back a removed value.
func TestOutdatedDiskDoesNotUndoALostRewrite(t *testing.T) {
	cluster.playEachStorage(t, func(w *world, configs settings) {
		w.start()
		m := w.machines[0]
		configs["cleanup.policy"] = "compact"
		p := w.createOn("t", configs, m)
		w.connect(p).write(keyed("cold", "only copy"))
		w.connect(p).write(keyed("hot", "removed"))
		w.uploadAll(p, 2)
		disk := m.currentDisk().KillCopy()
		w.connect(p).write(keyed("hot", "newer"))
		w.uploadAll(p, 3)
		w.await("the compaction", func() bool { return m.compact(p) == nil && !m.stores("removed") })
		rewritten := w.bucket.Keys(remote.TopicsPrefix)
		w.connect(p).write(keyed("last", "last"))
		w.must(m.configure(p, settings{"min.cleanable.dirty.ratio": "1"}))
		w.uploadAll(p, 4)
		w.sleep(2 * time.Minute) // for the WAL to release the records
		w.stopNodes(w.machines...)
		m.crash(func(*mem.FS) *mem.FS { return disk })
		w.must(w.bucket.Delete(w.ctx, rewritten...))
		w.recoverAndStartAll(m)
		w.await("the refusal", func() bool {
			all, _ := m.conditions()
			return containing(all, "has a complete and current copy") == nil
		})
		w.passStatus(func(string) bool { return true })
		w.equal(w.keys("t"), map[tiers.Offset]string{3: "last"})
		w.require(m.stores("only copy"), "the log was not set aside")
	})
}

// The longest log is behind the bucket, and has evicted the lost offsets. Only the shorter ones have them.
func TestSealedLeaderOpensAfterAHoleThatAFollowerFills(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("t", settings{"diskless.enable": "true", "strandline.merge": "never"}, a, b, c)
		write := func(o tiers.Offset) {
			w.produce(p, fmt.Sprint("v", o))
			w.awaitCopies(fmt.Sprint("v", o), a, b, c)
		}
		write(0)
		w.uploadAll(p, 1)
		lost := w.bucket.Keys(remote.TopicsPrefix)
		copies := map[*machine]*mem.FS{b: b.currentDisk().KillCopy(), c: c.currentDisk().KillCopy()}
		w.evictUploaded("t")
		write(1)
		copies[a] = a.currentDisk().KillCopy()
		write(2)
		w.uploadAll(p, 3)
		w.sleep(2 * time.Minute) // for the WAL to release the records
		w.stopNodes(a, b, c)
		for m, disk := range copies {
			m.crash(func(*mem.FS) *mem.FS { return disk })
		}
		w.must(w.bucket.Delete(w.ctx, lost...))
		w.dropDatabase()
		w.recoverAndStartAll(a)
		w.passStatus(func(string) bool { return false })
		w.wantValues(p, "v0", "v1", "v2")
	})
}

// The lost segment has the offsets and the size of one that an unclean election has discarded from the returning disk.
func TestOutdatedDiskUploadsNoDiscardedRecords(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := w.createOn("t", settings{"min.insync.replicas": "1", "strandline.merge": "never"}, a, b)
		w.produce(p, "shared")
		a.upload(p)
		w.must(checked(b.broker().Owner("t", 0))(w).Roll(w.ctx))
		w.stopNodes(b)
		w.produce(p, "old")
		w.must(w.awaitLeader(p).Roll(w.ctx))
		w.failOver(p, b, a)
		for _, value := range []string{"new", "last"} {
			w.produce(p, value)
			b.upload(p)
		}
		for _, row := range checked(w.database.Load().Segments(w.ctx, p.id(), 1))(w) {
			if row.Base == 1 {
				w.must(w.bucket.Delete(w.ctx, remote.SegmentKey(row), remote.MetaKey(row)))
			}
		}
		w.failOver(p, a, b)
		w.acceptDamage(p)
		w.wantRecords(p, atOffsets(0, "shared"), atOffsets(2, "last"))
	})
}
