package simulation

// Gaps in the WAL that a rebuild in place has accepted, while some disks still have the records.

import (
	"slices"
	"testing"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers/remote"
)

// rebuildWithWALGap loses the WAL objects of offsets [2,5) and the database, and accepts that in place. Only the disk
// of holder is left with any of those records. It has the first two. All nodes are down afterwards.
func (w *world) rebuildWithWALGap(p *partition, holder, other *machine, values []string) {
	w.produce(p, values[:2]...)
	w.uploadAll(p, 2)
	w.produce(p, values[2:4]...)
	w.await("consolidation", func() bool { return holder.stores(values[3]) })
	w.stopNodes(holder)
	w.produce(p, values[4])
	lost := w.bucket.Keys(remote.WALPrefix + "data/")
	w.produce(p, values[5:]...)
	w.sleep(lease)
	w.crashNodes(other, w.machines[2])
	w.must(w.bucket.Delete(w.ctx, lost...))
	w.wipeNodes(other)
	w.equal(w.acceptInPlace().Partitions[0].Gaps, "[{2 5}]")
}

// acceptInPlace is `rebuild --in-place --accept-loss` into an empty database.
func (w *world) acceptInPlace() rebuild.Report {
	m, empty := newMachine(w, 0), model.New(model.Options{})
	command, disk := m.newCommand()
	defer command.kill()
	deps := gateway.RebuildDeps{InPlace: true, AcceptLoss: true, Store: empty.Through(command.transact)}
	deps.FS, deps.Log, deps.Bucket = disk, m.logger(command), bucketClient{w.bucket, command}
	report := checked(gateway.Rebuild(w.ctx, m.config(), deps))(w)
	w.database.Store(empty)
	return report
}

func TestEveryReplicaServesWhatADiskHasOfAGapInTheWAL(t *testing.T) {
	for name, first := range map[string]int{"the holder is preferred": 0, "the other one is": 1} {
		t.Run(name, func(t *testing.T) {
			twoReplicas := func(w *world, a, b, c *machine) {
				replicas, values := []*machine{a, b}, numbered("value", 6)
				holder, other := replicas[first], replicas[1-first]
				p := w.createOn("t", settings{"diskless.enable": "true"}, a, b)
				w.rebuildWithWALGap(p, holder, other, values)
				w.startNodes(other, c)
				w.sleep(2 * lease) // it must not give up the records meanwhile
				w.startNodes(holder)
				served := func() { w.wantRecords(p, atOffsets(0, values[:4]...), atOffsets(5, values[5])) }
				served()
				w.await("the other replica's copy", func() bool { return other.stores(values[3]) })
				for _, absent := range replicas {
					w.stopNodes(absent)
					served()
					w.startNodes(absent)
				}
			}
			directedAfter(t, func(w *world) { w.tune = noUploadOnStop }, twoReplicas)
		})
	}
}

func TestDiskThatReturnsTooLateServesNothingOfAGapInTheWAL(t *testing.T) {
	directedAfter(t, func(w *world) { w.tune = noUploadOnStop }, func(w *world, a, b, c *machine) {
		p, values := w.createOn("t", settings{"diskless.enable": "true"}, a, b), numbered("value", 6)
		w.rebuildWithWALGap(p, b, a, values)
		w.startNodes(a, c)
		w.retry("the election", func() error { return a.run(a.lastResort()) })
		w.wantRecords(p, atOffsets(0, values[:2]...), atOffsets(5, values[5]))
		w.startNodes(b)
		w.elect(p, b)
		w.wantRecords(p, atOffsets(0, values[:2]...), atOffsets(5, values[5]))
		w.require(b.stores(values[3]), "b has deleted the last copy")
		b.awaitCondition("warning logs-set-aside")
	})
}

// Without the commits, the rebuild does not know where the log ended, and skips more offsets than any disk has.
func TestEveryReplicaServesWhatADiskHasOfLostCommits(t *testing.T) {
	directedAfter(t, func(w *world) { w.tune = noUploadOnStop }, func(w *world, a, b, c *machine) {
		const commits = remote.WALPrefix + "index/"
		objectFirst, values := settings{"diskless.enable": "true"}, numbered("value", 4)
		p, later := w.createOn("t", objectFirst, a, b), w.createOn("later", objectFirst, a)
		w.produce(p, values[:2]...)
		w.sleep(lease)
		w.stopNodes(a)
		kept := w.bucket.Keys(commits)
		w.produce(p, values[2:]...)
		w.await("consolidation", func() bool { return b.stores(values[3]) })
		lost := slices.DeleteFunc(w.bucket.Keys(commits), func(key string) bool { return slices.Contains(kept, key) })
		w.produce(later, "shows that commits are missing")
		w.crashNodes(b, c)
		w.must(w.bucket.Delete(w.ctx, lost...))
		report := w.acceptInPlace()
		w.require(report.CommitLogIncomplete, "the rebuild has missed the loss: %+v", report)

		w.startNodes(a, b, c)
		w.await("the other replica's copy", func() bool { return a.stores(values[3]) })
		for _, absent := range []*machine{b, a} {
			w.stopNodes(absent)
			w.wantValues(p, values...)
			w.startNodes(absent)
		}
	})
}
