package simulation

// Gaps in the WAL that a rebuild in place has accepted, while some disks still have the records.

import (
	"testing"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/control/model"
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

	m, empty := newMachine(w, 0), model.New(model.Options{})
	command, disk := m.newCommand()
	defer command.kill()
	deps := gateway.RebuildDeps{InPlace: true, AcceptLoss: true, Store: empty.Through(command.transact)}
	deps.FS, deps.Log, deps.Bucket = disk, m.logger(command), bucketClient{w.bucket, command}
	w.equal(checked(gateway.Rebuild(w.ctx, m.config(), deps))(w).Partitions[0].Gaps, "[{2 5}]")
	w.database.Store(empty)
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
