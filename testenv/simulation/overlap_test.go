package simulation

// Faults while the syncs of a leader and its followers overlap.

import (
	"fmt"
	"io/fs"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	owner "github.com/strandline-io/strandline/tiers/partition"
)

// slowDisk delays each sync of records by a random time. Other disks take no simulated time.
type slowDisk struct {
	fsys.FS
	of      *machine
	longest time.Duration
}

func (d slowDisk) OpenFile(name string, flag int, perm fs.FileMode) (fsys.File, error) {
	f, err := d.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return slowFile{f, d}, nil
}

type slowFile struct {
	fsys.File
	disk slowDisk
}

func (f slowFile) SyncData() error {
	f.disk.of.w.sleep(f.disk.of.dice.between(0, f.disk.longest))
	return f.File.SyncData()
}

// mixed prepares a world with these disks, in which the given node, if any, replicates as release 0.6.0 does.
func (f *failingDisks) mixed(released int) func(*world) {
	return func(w *world) {
		w.intercept = f.intercept
		if released > 0 {
			w.machines[released-1].noOverlap = true
		}
	}
}

// heldWrite is an acks=all write of "x" whose sync hangs on one replica.
type heldWrite struct {
	release func() // lets the sync return
	result  chan error
}

// holdWrite starts such a write, and gives the other replicas time for it. The sync then returns failure.
func (f *failingDisks) holdWrite(m *machine, p *partition, failure error) heldWrite {
	w, hold := m.w, make(chan struct{})
	h := heldWrite{sync.OnceFunc(func() { close(hold) }), make(chan error, 1)}
	w.tasks.Go(func() { <-w.ctx.Done(); h.release() })
	dir := broker.PartitionDir(m.config().DataDir, p.id())
	hits := f[m.id-1].Load().Add(fsys.Fault{Kinds: fsys.OpSyncData, Name: dir, Hold: hold, Err: failure})
	leader := w.awaitLeader(p)
	committed := leader.View().HighWatermark
	w.tasks.Go(func() {
		_, err := leader.Append(w.ctx, owner.AppendRequest{Batch: batchOf("x"), All: true})
		h.result <- err
	})
	w.sleep(time.Second)
	w.equal(hits(), 1)
	w.require(len(h.result) == 0, "the write has ended before the sync of %s", m.name)
	w.equal(leader.View().HighWatermark, committed)
	return h
}

func (w *world) awaitFailover(p *partition, from *machine) {
	w.awaitRow("a failover", p, func(row control.Partition) bool { return row.Leader != from.nodeID() })
}

// eachMix runs a scenario without a node of release 0.6.0, and with such a node 1 and node 2.
func eachMix(t *testing.T, name string, play func(w *world, disks *failingDisks, a, b, c *machine)) {
	t.Helper()
	for released, mix := range []string{"one release", "older leader", "older follower"} {
		t.Run(name+", "+mix, func(t *testing.T) {
			var disks failingDisks
			directedAfter(t, disks.mixed(released), func(w *world, a, b, c *machine) { play(w, &disks, a, b, c) })
		})
	}
}

func TestFaultsWhileTheLeaderSyncs(t *testing.T) {
	begin := func(w *world, disks *failingDisks, failure error, a, b, c *machine) (*partition, heldWrite) {
		p := w.createOn("t", settings{"min.insync.replicas": "1"}, a, b, c)
		w.produce(p, "a")
		x := disks.holdWrite(a, p, failure)
		for _, m := range []*machine{b, c} {
			if a.noOverlap || m.noOverlap {
				w.awaitLog(m, p, "{0:0} [0,1)")
			} else {
				w.awaitLog(m, p, "{0:0} [0,2)")
			}
		}
		w.wantValues(p, "a")
		return p, x
	}
	eachMix(t, "none", func(w *world, disks *failingDisks, a, b, c *machine) {
		p, x := begin(w, disks, nil, a, b, c)
		x.release()
		w.must(<-x.result)
		w.wantOnReplicas(p, []*machine{b, c, a}, "a", "x")
	})
	eachMix(t, "failed sync", func(w *world, disks *failingDisks, a, b, c *machine) {
		p, x := begin(w, disks, syscall.EIO, a, b, c)
		b.muted.Store(true) // so that it next fetches from a log of the same length
		x.release()
		w.require(<-x.result != nil, "the write was acknowledged")
		w.must(a.broker().Reopen(w.ctx, "t", 0, false))
		checked(w.produceOn(a, p, acksLeader, "y"))(w)
		w.wantOnReplicas(p, []*machine{b, c, a}, "a", "y")
	})
	eachMix(t, "power failure and return", func(w *world, disks *failingDisks, a, b, c *machine) {
		p, _ := begin(w, disks, nil, a, b, c)
		w.killNodes((*mem.FS).SyncedCopy, a, b, c)
		w.startNodes(a)
		w.awaitInSync(p, a)
		w.produce(p, "y")
		w.startNodes(b, c)
		w.wantOnReplicas(p, []*machine{b, c, a}, "a", "y")
	})
	eachMix(t, "power failure and failover", func(w *world, disks *failingDisks, a, b, c *machine) {
		p, _ := begin(w, disks, nil, a, b, c)
		w.killNodes((*mem.FS).SyncedCopy, a)
		w.awaitFailover(p, a)
		w.equal(p.row().Leader, b.id)
		w.produce(p, "y")
		w.startNodes(a)
		want := []string{"a", "x", "y"}
		if a.noOverlap || b.noOverlap {
			want = []string{"a", "y"}
		}
		w.wantOnReplicas(p, []*machine{c, a, b}, want...)
	})
}

// A follower confirms "x" while the leader syncs the next record, which it then loses.
func TestWriteIsAcknowledgedDuringTheLeadersNextSync(t *testing.T) {
	for name, failure := range map[string]error{"power failure": nil, "failed sync": syscall.EIO} {
		t.Run(name, func(t *testing.T) {
			var disks failingDisks
			directedAfter(t, disks.mixed(0), func(w *world, a, b, c *machine) {
				p := w.createOn("t", settings{"min.insync.replicas": "1"}, a, b, c)
				x := disks.holdWrite(b, p, nil)
				next := disks.holdWrite(a, p, failure)
				x.release()
				w.wantValues(p, "x")
				w.must(<-x.result)
				w.awaitLog(b, p, "{0:0} [0,2)")
				w.sleep(time.Second)
				w.wantValues(p, "x")
				if failure == nil {
					w.killNodes((*mem.FS).SyncedCopy, a, b, c)
					w.startNodes(a)
					w.awaitInSync(p, a)
					w.startNodes(b, c)
				} else {
					next.release()
					w.require(<-next.result != nil, "the write was acknowledged")
				}
				w.produce(p, "y")
				w.wantOnReplicas(p, []*machine{b, c, a}, "x", "y")
			})
		})
	}
}

// The leader returns with an empty log, which has no epoch in common with those of its followers.
func TestPowerFailureWhileTheLeaderSyncsItsFirstRecord(t *testing.T) {
	var disks failingDisks
	directedAfter(t, disks.mixed(0), func(w *world, a, b, c *machine) {
		p := w.createOn("t", settings{"min.insync.replicas": "1"}, a, b, c)
		disks.holdWrite(a, p, nil)
		w.awaitLog(b, p, "{0:0} [0,1)")
		w.killNodes((*mem.FS).SyncedCopy, a, b, c)
		w.startNodes(a)
		w.awaitInSync(p, a)
		w.produce(p, "y")
		w.startNodes(b, c)
		w.wantOnReplicas(p, []*machine{b, c, a}, "y")
	})
}

// The former leader is eligible, and is later elected without the record that it was syncing.
func TestPromotedFollowerCommitsOnlyWhatItsLeaderSynced(t *testing.T) {
	eachMix(t, "power failure", func(w *world, disks *failingDisks, a, b, c *machine) {
		p := w.createOn("t", settings{"min.insync.replicas": "1"}, a, b)
		w.produce(p, "a")
		disks.holdWrite(a, p, nil)
		w.killNodes((*mem.FS).SyncedCopy, a)
		w.must(c.configure(p, settings{"min.insync.replicas": "2"}))
		w.awaitFailover(p, a)
		w.equal(p.row().Placement.Eligible, nodeIDs([]*machine{a}))
		w.equal(p.row().Epoch, 1)
		w.wantValues(p, "a")
		w.crashNodes(b)
		w.startNodes(a)
		w.awaitFailover(p, b)
		w.awaitLeader(p)
		w.startNodes(b)
		w.wantOnReplicas(p, []*machine{b, a}, "a")
	})
}

// The only follower must be able to serve every acknowledged record while its former leader is offline.
func TestLastFollowerGetsOnlySyncedRecords(t *testing.T) {
	var disks failingDisks
	directedAfter(t, disks.mixed(0), func(w *world, a, b, _ *machine) {
		p := w.createOn("t", settings{"min.insync.replicas": "2"}, a, b)
		x := disks.holdWrite(a, p, nil)
		x.release()
		w.must(<-x.result)
		w.killNodes((*mem.FS).SyncedCopy, a)
		w.awaitFailover(p, a)
		w.wantValues(p, "x")
		w.startNodes(a)
	})
}

func TestFaultsWhileAFollowerSyncs(t *testing.T) {
	begin := func(w *world, disks *failingDisks, failure error, a, b, c *machine) (*partition, heldWrite) {
		p, other := w.createOn("t", nil, a, b, c), w.createOn("other", nil, a, b, c)
		w.produce(p, "a")
		w.produce(other, "a")
		x := disks.holdWrite(b, p, failure)
		_, err := w.produceOn(a, other, acksAll, "b")
		w.require((err != nil) == (a.noOverlap || b.noOverlap), "a write to another partition returned %v", err)
		w.require(len(x.result) == 0, "the write has ended before the follower's sync")
		w.wantValues(p, "a")
		return p, x
	}
	eachMix(t, "none", func(w *world, disks *failingDisks, a, b, c *machine) {
		p, x := begin(w, disks, nil, a, b, c)
		x.release()
		w.must(<-x.result)
		w.killNodes((*mem.FS).SyncedCopy, a, b, c)
		w.startNodes(b)
		w.awaitInSync(p, b)
		w.startNodes(a, c)
		w.wantOnReplicas(p, []*machine{a, c, b}, "a", "x")
	})
	eachMix(t, "failed sync", func(w *world, disks *failingDisks, a, b, c *machine) {
		p, x := begin(w, disks, syscall.EIO, a, b, c)
		x.release()
		w.must(<-x.result)
		w.wantOnReplicas(p, []*machine{b, c, a}, "a", "x")
	})
	eachMix(t, "power failure", func(w *world, disks *failingDisks, a, b, c *machine) {
		p, _ := begin(w, disks, nil, a, b, c)
		w.killNodes((*mem.FS).SyncedCopy, b)
		w.startNodes(b)
		w.wantOnReplicas(p, []*machine{b, c, a}, "a", "x")
	})
	eachMix(t, "promotion and power failure", func(w *world, disks *failingDisks, a, b, c *machine) {
		p, x := begin(w, disks, nil, a, b, c)
		w.must(w.storeElection(p, b, false))
		w.sleep(time.Second)
		x.release()
		w.wantValues(p, "a", "x")
		w.killNodes((*mem.FS).SyncedCopy, a, b, c)
		w.startNodes(b)
		w.awaitInSync(p, b)
		w.startNodes(a, c)
		w.wantOnReplicas(p, []*machine{a, c, b}, "a", "x")
	})
}

// The follower's request is waiting at the leader when its sync ends, and the acknowledgement must not wait for it.
func TestFollowerReportsASyncAtOnce(t *testing.T) {
	var disks failingDisks
	directedAfter(t, disks.mixed(0), func(w *world, a, b, c *machine) {
		p := w.createOn("t", nil, a, b, c)
		w.produce(w.createOn("idle", nil, a, b, c), "a")
		for i := range 5 {
			x := disks.holdWrite(b, p, nil)
			w.sleep(time.Duration(i) * 10 * ms)
			began := time.Now()
			x.release()
			w.must(<-x.result)
			w.require(time.Since(began) < 15*ms, "the write was acknowledged %s after the sync", time.Since(began))
		}
	})
}

// Producers keep slow disks busy, so that each fault meets syncs in progress on every node.
func TestFaultsOnSlowDisks(t *testing.T) {
	for released, mix := range []string{"one release", "one older node"} {
		t.Run(mix, func(t *testing.T) {
			var disks failingDisks
			prepare := func(w *world) {
				disks.mixed(released)(w)
				w.tune = manual
				w.intercept = func(m *machine, d *gateway.Deps) {
					d.FS = slowDisk{d.FS, m, 200 * ms}
					disks.intercept(m, d)
				}
			}
			var topics []*topic
			for i := range 4 {
				topics = append(topics, quorumTopic(fmt.Sprint("t", i), ""))
			}
			scenarioAfter(t, max(*firstSeed, 1)*5, prepare, topics, func(w *world) {
				for _, p := range w.partitions {
					w.repeat(200*ms, w.newProducer(p, "first").step)
					w.repeat(200*ms, w.newProducer(p, "second").step)
				}
				w.awaitService("the first records", w.partitions)
				for _, m := range w.machines {
					// After a failed write of the commit journal, the logs sync their own segments.
					for _, name := range []string{".journal", ".log"} {
						hits := disks[m.id-1].Load().Add(fsys.Fault{Kinds: fsys.OpSyncData, Name: name, Err: syscall.EIO})
						w.await("a failed sync", func() bool { return hits() > 0 })
					}
					w.recover(episode{})
					powerFailure(w, m)()
					w.recover(episode{})
				}
				everywhere(powerFailure)(w, nil)()
				w.recover(episode{})
				for _, m := range w.machines {
					for _, p := range w.partitions {
						w.elect(p, m)
					}
					w.readAll()
				}
			})
		})
	}
}
