package simulation

// Replicas that reopen their logs after a failed sync or a power failure.

import (
	"fmt"
	"os"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// failingDisks holds the file system of each machine's current process.
type failingDisks [nodes]atomic.Pointer[fsys.Faulty]

func (f *failingDisks) intercept(m *machine, d *gateway.Deps) {
	tapFetches(m, d)
	faulty := fsys.NewFaulty(d.FS)
	f[m.id-1].Store(faulty)
	d.FS = faulty
}

// failSync takes m's replica offline with a roll whose sync fails.
func (f *failingDisks) failSync(m *machine, p *partition) {
	f[m.id-1].Load().Add(fsys.Fault{Kinds: fsys.OpSyncData, Name: ".log", Err: syscall.EIO})
	o := checked(m.broker().Owner(p.topic.name, p.index))(m.w)
	m.w.equal(tiers.KindOf(o.Roll(m.w.ctx)), tiers.StorageFailed)
}

// dropTail shortens m's segment to the batches of some values. The kernel may evict the pages that it failed to write.
func (w *world) dropTail(m *machine, kept ...string) {
	size := 0
	for _, value := range kept {
		size += len(batchOf(value))
	}
	segment := checked(m.currentDisk().OpenFile(m.glob("*-0/h1/*.log")[0], os.O_RDWR, 0))(w)
	w.must(segment.Truncate(int64(size)))
	w.must(segment.Close())
}

// withUncommittedTail returns a partition in which "a" is committed, and the first two replicas also have "x".
// Nothing is synced, and both followers are muted.
func (w *world) withUncommittedTail(a, b, c *machine) *partition {
	p := w.createOn("t", settings{"strandline.ack": "os"}, a, b, c)
	w.produce(p, "a")
	c.muted.Store(true)
	checked(w.produceOn(a, p, acksLeader, "x"))(w)
	w.awaitLog(b, p, "{0:0} [0,2)")
	b.muted.Store(true)
	return p
}

// wantOnReplicas elects each replica in turn, and checks that it serves the values.
func (w *world) wantOnReplicas(p *partition, replicas []*machine, values ...string) {
	for _, m := range replicas {
		m.muted.Store(false)
	}
	for _, m := range replicas {
		w.wantValues(p, values...) // which waits until they are committed
		w.elect(p, m)
	}
	w.wantValues(p, values...)
}

// A follower has a record that the leader has not synced, and fetches again only after the next append. A leader
// that has lost the record gives way to that follower.
func TestReplicasAgreeAfterTheLeadersSyncFails(t *testing.T) {
	for name, dropped := range map[string]bool{"tail is readable": false, "tail is dropped": true} {
		t.Run(name, func(t *testing.T) {
			var disks failingDisks
			directedAfter(t, intercepting(disks.intercept), func(w *world, a, b, c *machine) {
				p, leader := w.withUncommittedTail(a, b, c), a
				if dropped {
					w.dropTail(a, "a")
					leader = b
				}
				disks.failSync(a, p)
				w.equal(w.awaitLeader(p).Identity().Node, leader.id)
				checked(w.produceOn(leader, p, acksLeader, "y"))(w)
				w.wantOnReplicas(p, []*machine{b, c, a}, "a", "x", "y")
			})
		})
	}
}

// The follower has confirmed a record, but has not learned that it is committed.
func TestFollowerThatDropsConfirmedRecordsLeavesTheISR(t *testing.T) {
	var disks failingDisks
	directedAfter(t, intercepting(disks.intercept), func(w *world, a, b, c *machine) {
		var p *partition
		for attempt := 0; !b.muted.Load(); attempt++ { // b can learn the high watermark before the producer does
			p = w.createOn(fmt.Sprint("t", attempt), settings{"strandline.ack": "os"}, a, b, c)
			w.produce(p, "a")
			b.muted.Store(checked(b.broker().Owner(p.topic.name, 0))(w).View().HighWatermark == 0)
		}
		w.dropTail(b)
		disks.failSync(b, p)
		w.awaitLog(b, p, "{} [0,0)")
		w.crashNodes(a)
		w.awaitRow("a failover", p, func(row control.Partition) bool { return row.Leader != a.nodeID() })
		w.startNodes(a)
		w.wantOnReplicas(p, []*machine{a, b, c}, "a")
	})
}

// No other replica can take over, and no operator acts.
func TestOnlyInSyncReplicaReopensInANewEpoch(t *testing.T) {
	var disks failingDisks
	directedAfter(t, intercepting(disks.intercept), func(w *world, a, b, _ *machine) {
		p := w.createOn("t", settings{"strandline.ack": "os", "min.insync.replicas": "1"}, a, b)
		w.stopNodes(b)
		w.awaitInSync(p, a)
		for _, value := range []string{"a", "b"} {
			w.produce(p, value)
			epoch := p.row().Epoch
			disks.failSync(a, p)
			w.equal(w.awaitLeader(p).Identity().Epoch, epoch+1)
		}
		w.wantLogged("retry_in=500ms high_watermark=2") // the backoff continues in the new epoch
		w.startNodes(b)
		w.wantOnReplicas(p, []*machine{b, a}, "a", "b")
	})
}

// The follower stays in sync, and its leader may have committed more than the follower knows.
func TestFollowerKeepsConfirmedRecordsAfterAFailedSync(t *testing.T) {
	var disks failingDisks
	directedAfter(t, intercepting(disks.intercept), func(w *world, a, b, c *machine) {
		p := w.withUncommittedTail(a, b, c)
		disks.failSync(b, p)
		w.awaitLog(b, p, "{0:0} [0,2)")
		w.wantOnReplicas(p, []*machine{b, c, a}, "a", "x")
	})
}

// A purge that the bucket lacks hides the epoch that the start has begun, so the node still appears to lead.
func TestRestartedLeaderDoesNotResumeItsEpoch(t *testing.T) {
	for name, deleted := range map[string]bool{"directory is kept": false, "directory is deleted": true} {
		t.Run(name, func(t *testing.T) {
			directed(t, func(w *world, a, b, c *machine) {
				p := w.createOn("t", settings{"strandline.ack": "os"}, a, b, c)
				w.produce(p, "a")
				w.bucketRefuses.Add(1)
				checked(w.database.Load().Purge(w.ctx, w.sessionOf(a), p.id().Topic, map[int32]tiers.HistoryGen{0: 2}))(w)
				w.killNodes((*mem.FS).SyncedCopy, a)
				if deleted {
					w.must(a.currentDisk().RemoveAll(broker.PartitionDir(a.config().DataDir, p.id())))
				}
				w.startNodes(a)
				offset, err := w.produceOn(a, p, acksLeader, "x")
				w.require(err != nil, "the node assigned offset %d in an epoch that has ended", offset)
				w.bucketRefuses.Add(-1)
				w.awaitInSync(p, a, b, c)
				w.produce(p, "b")
				w.wantOnReplicas(p, []*machine{a, b, c}, "b")
			})
		})
	}
}
