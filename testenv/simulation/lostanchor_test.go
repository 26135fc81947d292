package simulation

// Take-overs of a bucket that lacks the segment after which an object-first log would be rebuilt.

import (
	"testing"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
)

// takeOverWithoutAnchor starts only first, on a bucket with "before". Only the disk of holder has "uploaded".
// Both disks have the shared values, which are in the same segment.
func (w *world) takeOverWithoutAnchor(use func(*bucketAt), p *partition, first, holder *machine, shared ...string) {
	w.produce(p, "before")
	w.uploadAll(p, 1)
	older := w.bucket.Clone()
	for _, v := range shared {
		w.produce(p, v)
		w.await("consolidation", func() bool { return first.stores(v) })
	}
	w.writeWithout(p, first, holder, "uploaded")
	w.uploadAll(p, w.awaitLeader(p).View().LogEnd)
	w.sleep(lease) // the WAL is pruned
	w.produce(p, "last")
	w.await("consolidation", func() bool { return holder.stores("last") })
	w.crashNodes(w.machines[1:]...)
	use(&bucketAt{older, "memory:", true})
	w.startNodes(first)
	use(&bucketAt{older, "memory:", false})
	first.awaitLogged("partition is offline; fix the cause")
}

func TestTakeOverElectsTheReplicaThatHasALostSegment(t *testing.T) {
	for name, replicas := range map[string]int{"temporary leader": 1, "lagging leader": 2} {
		t.Run(name, func(t *testing.T) {
			withBuckets(t, func(w *world, use func(*bucketAt), a, b, c *machine) {
				p := w.createOn("t", settings{"diskless.enable": "true"}, []*machine{b, a}[:replicas]...)
				w.takeOverWithoutAnchor(use, p, a, b)
				w.startNodes(b, c)
				a.awaitLogged("the bucket has every uploaded segment")
				w.elect(p, b)
				w.replaceAllDisks()
				w.wantValues(p, "before", "uploaded", "last")
			})
		})
	}
}

func TestLostSegmentThatNoDiskHasCanBeSkipped(t *testing.T) {
	for name, replicas := range map[string]int{"temporary leader": 1, "lagging leader": 2} {
		t.Run(name, func(t *testing.T) {
			withBuckets(t, func(w *world, use func(*bucketAt), a, b, c *machine) {
				p := w.createOn("t", settings{"diskless.enable": "true"}, []*machine{b, a}[:replicas]...)
				w.takeOverWithoutAnchor(use, p, a, b)
				w.wipeNodes(b)
				w.startNodes(b, c)
				epoch := p.row().Epoch
				w.sleep(lease)
				w.equal(p.row().Epoch, epoch)
				w.rejected(a.admin().Reopen(w.ctx, "t", 0, false), "--accept-loss")
				if err := a.admin().Reopen(w.ctx, "t", 0, true); err != nil {
					w.rejected(err, "repeat this command")
					w.retry("the next leader", func() error { return a.admin().Reopen(w.ctx, "t", 0, true) })
				}
				a.awaitLogged("finished the take-over")

				// The WAL object with the last record is missing too.
				w.elect(p, b)
				checked(b.admin().Verify(w.ctx, "t", 0, admin.Verify{}))(w)
				w.must(b.admin().Reopen(w.ctx, "t", 0, true))
				w.produce(p, "later")
				w.replaceAllDisks()
				w.wantRecords(p, atOffsets(0, "before"), atOffsets(3, "later"))
			})
		})
	}
}

func TestAcceptedLossKeepsThePartOfASegmentThatTheLeaderHas(t *testing.T) {
	withBuckets(t, func(w *world, use func(*bucketAt), a, b, _ *machine) {
		p := w.createOn("t", settings{"diskless.enable": "true"}, b, a)
		w.takeOverWithoutAnchor(use, p, a, b, "shared")
		w.require(a.stores("shared"), "the replica was deleted")
		w.must(a.admin().Reopen(w.ctx, "t", 0, true))
		w.acceptDamage(p) // the WAL object with the last record is missing too
		w.produce(p, "later")
		w.wantRecords(p, atOffsets(0, "before", "shared"), atOffsets(4, "later"))
	})
}
