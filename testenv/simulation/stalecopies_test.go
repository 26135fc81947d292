package simulation

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func (m *machine) restoreDisk(snapshot *mem.FS) { m.crash(func(*mem.FS) *mem.FS { return snapshot }) }

func (m *machine) awaitLogged(text string) {
	m.w.await(m.name+" to log "+text, func() bool { return strings.Contains(m.logged(), text) })
}

// refusesToStart tries to start a node that is down, and leaves it down.
func (m *machine) refusesToStart(text string) {
	m.release()
	m.supervise()
	m.release = m.hold()
	m.awaitLogged(text)
	m.crash((*mem.FS).KillCopy)
}

func TestNodeWithADiskSnapshotIsNotElected(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("t", nil, a, b, c)
		w.produce(p, "before")
		snapshot := a.currentDisk().SyncedCopy()
		w.produce(p, "after")
		w.sleep(lease * 2 / 3)
		w.crashNodes(a, b, c)
		a.restoreDisk(snapshot)
		w.startNodes(a)
		w.awaitInSync(p, b, c)
		w.startNodes(b, c)
		w.elect(p, a)
		w.wantValues(p, "before", "after")

		// The directory is current again.
		alone := w.createOn("alone", nil, a)
		w.crashNodes(a)
		w.startNodes(a)
		w.awaitLeader(alone)
	})
}

func TestOnlyReplicaWithADiskSnapshotWaitsForTheOperator(t *testing.T) {
	directed(t, func(w *world, a, _, _ *machine) {
		p := w.createOn("t", nil, a)
		w.produce(p, "before")
		snapshot := a.currentDisk().SyncedCopy()
		w.produce(p, "uploaded")
		w.uploadAll(p, 2)
		w.stopNodes(a)
		a.restoreDisk(snapshot)
		w.startNodes(a)
		w.rejected(a.broker().Reopen(w.ctx, "t", 0, false), "outdated copy")
		w.must(a.broker().Reopen(w.ctx, "t", 0, true))
		w.produce(p, "later")
		w.wantValues(p, "before", "uploaded", "later")
	})
}

func TestDiskSnapshotOfAnUntieredCompactedReplicaIsCopiedAgain(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := w.createOn("t", settings{"remote.storage.enable": "false"}, a, b)
		w.produce(p, "kept")
		w.must(a.admin().AlterConfigs(w.ctx, "t", map[string]*string{"cleanup.policy": new("compact")}))
		snapshot := a.currentDisk().SyncedCopy()
		w.stopNodes(a)
		a.restoreDisk(snapshot)
		w.startNodes(a)
		a.awaitLogged("renamed an outdated replica")
		w.elect(p, a)
		w.wantValues(p, "kept")
	})
}

// bucketAt is the bucket setting of the nodes that start from now on.
type bucketAt struct {
	*memory.Bucket
	url      string
	takeOver bool
}

func (b bucketAt) String() string { return b.url }

// withBuckets is directed without periodic snapshots, and with a function that changes the bucket setting.
func withBuckets(t *testing.T, play func(w *world, use func(*bucketAt), a, b, c *machine)) {
	t.Helper()
	var setting atomic.Pointer[bucketAt]
	directedAfter(t, func(w *world) {
		w.tune = func(c *gateway.Config) { manual(c); c.SnapshotInterval = time.Hour }
		w.intercept = func(_ *machine, d *gateway.Deps) {
			if at := setting.Load(); at != nil {
				d.Bucket, d.TakeOver = bucketClient{at, d.Bucket.(bucketClient).p}, at.takeOver
			}
		}
	}, func(w *world, a, b, c *machine) { play(w, setting.Store, a, b, c) })
}

func TestClusterRefusesAnOutdatedBucket(t *testing.T) {
	for name, tc := range map[string]struct{ objectFirst, url, evidence string }{
		"restored in place": {"false", "memory:", "the most recent upload"},
		"at another URL":    {"false", "copy:", "lacks 1 of 2 uploaded segments"},
		"object-first":      {"true", "memory:", "its commit are missing"},
	} {
		t.Run(name, func(t *testing.T) {
			withBuckets(t, func(w *world, use func(*bucketAt), a, b, c *machine) {
				p := w.createOn("t", settings{"diskless.enable": tc.objectFirst}, b, c)
				w.produce(p, "before")
				w.uploadAll(p, 1)
				older := w.bucket.Clone()
				w.produce(p, "after")
				if tc.objectFirst == "false" {
					w.uploadAll(p, 2)
				}
				w.sleep(lease) // both replicas consolidate
				w.crashNodes(a, b, c)
				use(&bucketAt{older, tc.url, false})
				a.refusesToStart(tc.evidence)

				// The take-over survives a crash, and reaches the partitions of other nodes.
				use(&bucketAt{older, tc.url, true})
				w.startNodes(a)
				w.crashNodes(a)
				use(&bucketAt{older, tc.url, false})
				w.startNodes(a, b, c)
				a.awaitLogged("the bucket has every uploaded segment")
				w.stopNodes(b, c)
				w.wipeNodes(b, c)
				w.startNodes(b, c)
				w.retry("the election", func() error { return w.leaderOf(p).broker().Reopen(w.ctx, "t", 0, true) })
				w.wantValues(p, "before", "after")
			})
		})
	}
}

func TestNodesNeverUseTwoBuckets(t *testing.T) {
	withBuckets(t, func(w *world, use func(*bucketAt), a, b, c *machine) {
		p := w.createOn("t", nil, a, b, c)
		w.produce(p, "kept")
		w.uploadAll(p, 1)
		for _, m := range w.machines { // one of them is the controller
			w.crashNodes(m)
			use(&bucketAt{w.bucket.Clone(), "copy:", m == b})
			m.refusesToStart("the running nodes write to another bucket")
			use(&bucketAt{w.bucket, "alias:", false})
			w.startNodes(m)
		}

		w.stopNodes(a, b, c)
		use(&bucketAt{w.bucket.Clone(), "copy:", false})
		w.startNodes(a, b, c)
		w.wantValues(p, "kept")
		w.stopNodes(a, b, c)
		use(nil)
		a.refusesToStart("the bucket is older than the control database")
	})
}

func TestCopyWithoutAnOlderWALObjectIsRefused(t *testing.T) {
	withBuckets(t, func(w *world, use func(*bucketAt), a, b, c *machine) {
		w.produce(w.createOn("t", settings{"diskless.enable": "true"}, a), "first", "second")
		w.crashNodes(a, b, c)
		copied := w.bucket.Clone()
		w.must(copied.Delete(w.ctx, copied.Keys("wal/data/")[0]))
		use(&bucketAt{copied, "copy:", false})
		a.refusesToStart("lacks part of the write-ahead log")
	})
}

func TestMissingObjectsDoNotStopARollingRestart(t *testing.T) {
	withBuckets(t, func(w *world, use func(*bucketAt), a, b, _ *machine) {
		p := w.createOn("t", nil, a)
		w.produce(p, "kept")
		w.uploadAll(p, 1)
		for o, err := range w.bucket.List(w.ctx, remote.ListOptions{Prefix: remote.TopicsPrefix}) {
			w.must(err)
			w.must(w.bucket.Delete(w.ctx, o.Key))
		}
		for _, url := range []string{"memory:", "alias:"} {
			w.stopNodes(b)
			use(&bucketAt{w.bucket, url, false})
			w.startNodes(b)
		}
		w.wantValues(p, "kept")
	})
}
