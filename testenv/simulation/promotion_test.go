package simulation

// Promotions in place, after the loss of only a cluster's bucket.

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// firstRound returns a new backup of the bucket.
func (w *world) firstRound(via *machine) *memory.Bucket {
	w.must(via.broker().Snapshot(w.ctx))
	return w.round()
}

// round is firstRound without a new metadata snapshot.
func (w *world) round() *memory.Bucket { return w.roundOf(w.bucket.Clone()) }

// promoteSurvivor stops the nodes, and replaces the bucket with a backup and the database with a new one.
func (w *world) promoteSurvivor(target *memory.Bucket, keep bool) rebuild.Report {
	w.stopNodes(w.machines...)
	empty := model.New(model.Options{})
	deps := gateway.RebuildDeps{
		InPlace: true, Promote: true, KeepDatabase: keep,
		FS: mem.New(), Store: empty, PreviousStore: w.database.Load(), Bucket: target,
	}
	report := checked(gateway.Rebuild(w.ctx, w.machines[0].config(), deps))(w)
	if keep {
		repeated := checked(gateway.Rebuild(w.ctx, w.machines[0].config(), deps))(w)
		w.equal(*repeated.Kept, *report.Kept)
	}
	checked(report.WriteTo(w.log))(w)
	w.bucket = target
	w.database.Store(empty)
	return report
}

// movedAfterARound returns a partition that has moved from a to b since the round, and its 30 records.
func (w *world) movedAfterARound(a, b *machine) (p *partition, values []string, target *memory.Bucket) {
	p, values = w.createOn("t", nil, a), numbered("v", 30)
	w.produce(p, values[:10]...)
	w.uploadAll(p, 10)
	target = w.firstRound(a)
	w.must(a.reassign(p, b.id))
	w.awaitEqual("the old replica", func() any { return a.glob("*-0") }, "[]")
	w.produce(p, values[10:]...)
	return p, values, target
}

func TestPromotionSetsAMovedPartitionAside(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p, values, target := w.movedAfterARound(a, b)
		report := w.promoteSurvivor(target, false)
		w.must(containing(report.Notes, "t-0 moved to nodes [2]", "strandline recover"))
		w.startNodes(a, b, c)
		w.wantValues(p, values[:10]...)
		aside := b.glob("*-0.before-*")
		w.require(len(aside) == 1 && b.stores(values[29]), "the only copy is lost: %q", aside)
		shown := func() bool { return strings.Contains(fmt.Sprint(checked(a.conditions())(w)), aside[0]) }
		w.await("the condition", shown)

		checked(a.admin().StartErase(w.ctx, "t", strings.NewReader("key"), admin.EraseOptions{}))(w)
		w.retry("a result that names the directory", func() error {
			return containing(checked(a.admin().Erases(w.ctx, "t"))(w)[0].Remaining, aside[0])
		})

		w.must(b.currentDisk().RemoveAll(aside[0]))
		w.await("the end of the condition", func() bool { return !shown() })
	})
}

func TestKeptDatabaseServesWhatTheDisksOfAClusterHave(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		diskless := settings{"diskless.enable": "true"}
		wal := w.createOn("wal", diskless, c, b)
		w.produce(wal, numbered("v", 5)...)
		moved, values, target := w.movedAfterARound(a, b)
		late, lateWAL := w.createOn("late", nil, a, b, c), w.createOn("late-wal", diskless, b, c)
		w.produce(wal, values[5:20]...)
		w.produce(late, values[:20]...)
		w.uploadAll(wal, 20)
		w.uploadAll(late, 20)
		w.produce(wal, values[20:]...)
		w.produce(late, values[20:]...)
		w.produce(lateWAL, values...)
		for _, p := range []*partition{wal, lateWAL} {
			w.await("consolidation", func() bool { return w.awaitLeader(p).View().LocalLogEnd == 30 })
		}

		report := w.promoteSurvivor(target, true)
		i := slices.IndexFunc(report.Partitions, func(p rebuild.PartitionReport) bool { return p.Topic == "wal" })
		w.equal(report.Partitions[i].Unconfirmed, []rebuild.Gap{{Start: 5, End: 30}})
		w.equal(report.Kept.AwaitedNodes, "[1 2 3]")
		w.startNodes(a) // alone, it takes over the object-first partitions without having their records
		w.startNodes(b, c)
		for _, p := range []*partition{moved, wal, late, lateWAL} {
			w.wantValues(p, values...)
			w.awaitRow("the recovery", p, func(row control.Partition) bool {
				return row.Placement.IsZero() && len(row.InSync) == len(row.Replicas)
			})
			w.retry("the upload", func() error {
				_, err := w.leaderOf(p).admin().Verify(w.ctx, p.topic.name, 0, admin.Verify{})
				return err
			})
			w.produce(p, "next")
			w.uploadAll(p, 31)
			w.wantValues(p, append(values[:30:30], "next")...)
		}
		w.awaitEqual("the check", func() any { return a.failures() }, "[]")
	})
}

func TestKeptDatabaseKeepsItsFormatLevel(t *testing.T) {
	scenarioFrom(t, upgradedSeed, manual, nil, func(w *world) {
		a := w.machines[0]
		p, values := w.createOn("wal", settings{"diskless.enable": "true"}, a), numbered("v", 4)
		w.produce(p, values[:2]...)
		target := w.firstRound(a)
		level := checked(a.admin().RaiseFormatLevel(w.ctx, 4))(w).FormatLevel
		w.produce(p, values[2:]...)
		w.await("consolidation", func() bool { return w.awaitLeader(p).View().LocalLogEnd == 4 })

		w.promoteSurvivor(target, true)
		held, _, err := control.ReadClaim(w.ctx, target)
		w.must(err)
		w.equal(held.FormatLevel, level)
		w.startNodes(w.machines...)
		w.equal(checked(a.admin().Cluster(w.ctx))(w).FormatLevel, level)
		w.wantValues(p, values...)
	})
}

func TestKeptDatabaseOfAClusterAssignsNoOffsetAgain(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p, values := w.createOn("t", nil, a, b), numbered("v", 4)
		w.produce(p, values[:2]...)
		w.uploadAll(p, 2)
		target := w.firstRound(a)
		w.produce(p, values[2:]...)
		w.uploadAll(p, 4)
		w.promoteSurvivor(target, true)
		w.wipeNodes(a, b)
		w.startNodes(a, b, c)
		w.retry("the advice", func() error { return w.leaderOf(p).broker().Reopen(w.ctx, "t", 0, true) })
		w.produce(p, "next")
		w.wantRecords(p, atOffsets(0, values[:2]...), atOffsets(4, "next"))
	})
}
