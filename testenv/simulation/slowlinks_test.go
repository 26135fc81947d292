package simulation

// A transfer fails only when it stops making progress.

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers/remote"
)

// narrowListener accepts connections that each carry a number of bytes per second. A write blocks meanwhile, as it does
// once a socket's buffer is full.
type narrowListener struct {
	net.Listener
	rate int
}

func (l narrowListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return narrowConn{conn, l.rate}, nil
}

type narrowConn struct {
	net.Conn
	rate int
}

func (c narrowConn) carry(n int) { time.Sleep(time.Duration(n) * time.Second / time.Duration(c.rate)) }

func (c narrowConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), c.rate/10)])
	c.carry(n)
	return n, err
}

func (c narrowConn) Write(b []byte) (written int, _ error) {
	for piece := range slices.Chunk(b, c.rate/10) {
		c.carry(len(piece))
		n, err := c.Conn.Write(piece)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// narrowing limits the connections that the first node accepts on one of its addresses.
func narrowing(rate int, address func(gateway.Config) string) func(*world) {
	return intercepting(func(m *machine, d *gateway.Deps) {
		bind := d.Bind
		d.Bind = func(ctx context.Context, at string) (net.Listener, error) {
			l, err := bind(ctx, at)
			if err != nil || m.id != 1 || at != address(m.config()) {
				return l, err
			}
			return narrowListener{l, rate}, nil
		}
	})
}

func peerAddress(c gateway.Config) string { return c.Cluster.Listen }

var largeValue = strings.Repeat("x", 800_000)

// The leader takes 40 s to send one batch.
func TestLeaderKeepsSendingToASlowFollower(t *testing.T) {
	directedAfter(t, narrowing(20_000, peerAddress), func(w *world, a, b, _ *machine) {
		p := w.createOn("t", settings{"remote.storage.enable": "false"}, a)
		w.produce(p, largeValue)
		w.must(a.reassign(p, a.id, b.id))
		w.awaitInSync(p, a, b)
	})
}

// The link needs 6 s for the moving partitions.
func TestReassignmentOverASlowLinkLeavesRoomForWrites(t *testing.T) {
	directedAfter(t, narrowing(800_000, peerAddress), func(w *world, a, b, _ *machine) {
		w.createOn("busy", nil, a, b)
		onA := slices.Repeat([][]*machine{{a}}, 6)
		moving := w.createAssigned("t", settings{"remote.storage.enable": "false"}, onA...)
		for _, p := range moving {
			w.produce(p, slices.Repeat([]string{largeValue[:50_000]}, 16)...)
		}
		began := time.Now()
		for _, p := range moving {
			w.must(a.reassign(p, a.id, b.id))
		}
		for slices.ContainsFunc(moving, func(p *partition) bool { return !b.inSync(p.row()) }) {
			sent := time.Now()
			w.must(w.produceTo(a, "busy", acksAll))
			w.require(time.Since(sent) < 1500*ms, "a write took %s", time.Since(sent))
			w.require(time.Since(began) < 12*time.Second, "the reassignment has less than half of the link")
			w.sleep(50 * ms)
		}
	})
}

// The batch takes 4 s, which is much longer than the fetch waits.
func TestFetchIsRelayedOverASlowLink(t *testing.T) {
	inOneRack := func(w *world) {
		narrowing(200_000, peerAddress)(w)
		w.tune = func(c *gateway.Config) { c.NodeRack = "rack" } // so that the records come from the leader
	}
	directedAfter(t, inOneRack, func(w *world, a, _, c *machine) {
		p := w.createOn("t", settings{"diskless.enable": "true"}, a)
		w.produce(p, largeValue)
		consumer := w.connect(p).through(c)
		w.equal(len(valuesIn(consumer.read(0, 1))[0]), len(largeValue))
	})
}

// The follower takes 100 s to send the page.
func TestRepairReadsAReplicaOverASlowLink(t *testing.T) {
	directedAfter(t, narrowing(10_000, peerAddress), func(w *world, a, b, _ *machine) {
		p := w.createOn("t", nil, b, a)
		b.uploadEach(p, largeValue)
		b.evictAll(p)
		w.require(!b.stores(largeValue) && a.stores(largeValue), "only the follower must have the record")
		w.removeObjects("topics/")
		got := checked(b.adminWithin(time.Hour).Verify(w.ctx, "t", 0, admin.Verify{}))(w)
		w.require(len(got.Repairs) == 1 && len(got.Unreadable) == 0, "verify found %+v", got)
	})
}

// slowUploads takes 610 s for the records of a segment, and reports its progress as a driver does.
type slowUploads struct{ remote.Bucket }

func (b slowUploads) Put(ctx context.Context, key string, in remote.Body, o remote.PutOptions) (remote.Object, error) {
	for i := 0; in.Size() >= int64(len(largeValue)) && i < 122 && sleep(ctx, 5*time.Second); i++ {
		remote.ReportProgress(ctx)
	}
	return b.Bucket.Put(ctx, key, in, o)
}

func TestTakeOverOutlastsASlowUpload(t *testing.T) {
	withBuckets(t, func(w *world, use func(*bucketAt), a, b, c *machine) {
		w.shrinkToTwo(a, b, c)
		p := w.createOn("t", nil, a)
		older := w.bucket.Clone()
		a.uploadEach(p, "lost")
		w.produce(p, largeValue)
		w.stopNodes(a, b)
		atBucket := w.intercept
		w.intercept = func(m *machine, d *gateway.Deps) {
			atBucket(m, d)
			d.Bucket = slowUploads{d.Bucket}
		}
		use(&bucketAt{older, "memory:", true})
		w.startNodes(a)
		began := time.Now()
		for !strings.Contains(a.logged(), "the bucket has every uploaded segment") {
			failures := a.failures()
			w.require(!strings.Contains(failures, "no progress") && time.Since(began) < 11*time.Minute, "%s", failures)
			w.sleep(5 * time.Second)
		}
		w.require(time.Since(began) > 10*time.Minute, "the take-over has not waited for the upload")
		use(&bucketAt{older, "memory:", false})
		w.startNodes(b)
	})
}

// Each body takes 40 s. The node serves the first partition itself, and forwards the requests for the second.
func TestAdminRequestsTakeAsLongAsTheyProgress(t *testing.T) {
	adminAddress := func(c gateway.Config) string { return c.Admin.Listen }
	directedAfter(t, narrowing(20_000, adminAddress), func(w *world, a, b, _ *machine) {
		api := a.adminWithin(time.Minute)
		for _, p := range w.createAssigned("t", nil, []*machine{a}, []*machine{b}) {
			checked(api.ProduceTo(w.ctx, "t", p.index, admin.Record{Value: []byte(largeValue)}))(w)
			got := checked(api.Poll(w.ctx, "t", p.index, admin.Poll{Strategy: "first"}))(w)
			w.equal(len(got.Records[0].Value), len(largeValue))
		}
	})
}

// slowSnapshots takes the given time for each snapshot, and reports its progress as a driver does.
type slowSnapshots struct {
	seconds atomic.Int64
	writing atomic.Int64 // the number of slow snapshots in progress
	written atomic.Int64
	alone   atomic.Bool // no change reaches the bucket during a slow snapshot, as with a controller of release 0.6.0
}

// slowBucket is the access of one process to the bucket.
type slowBucket struct {
	remote.Bucket
	*slowSnapshots
}

func (b slowBucket) Put(ctx context.Context, key string, body remote.Body, o remote.PutOptions) (remote.Object, error) {
	if strings.HasPrefix(key, "cluster/snapshot/") && b.seconds.Load() > 0 {
		b.writing.Add(1)
		defer b.writing.Add(-1)
		defer b.written.Add(1)
		for i := int64(0); i < b.seconds.Load() && sleep(ctx, time.Second); i++ {
			remote.ReportProgress(ctx)
		}
	}
	if strings.HasPrefix(key, "cluster/change/") && b.alone.Load() && b.writing.Load() > 0 {
		return remote.Object{}, remote.ErrUnavailable
	}
	return b.Bucket.Put(ctx, key, body, o)
}

func withSlowSnapshots(t *testing.T, play func(w *world, slow *slowSnapshots, a, b, c *machine)) {
	t.Helper()
	var slow slowSnapshots
	directedAfter(t, func(w *world) {
		w.tune = defaults
		w.intercept = func(_ *machine, d *gateway.Deps) { d.Bucket = slowBucket{d.Bucket, &slow} }
	}, func(w *world, a, b, c *machine) {
		defer slow.seconds.Store(0)
		play(w, &slow, a, b, c)
	})
}

// Each attempt at one of these requests needs a snapshot that begins after it, and that outlasts its time limit.
func TestRequestOutlastsASlowSnapshot(t *testing.T) {
	for name, request := range map[string]func(*world, *admin.Client) error{
		"deletion": func(w *world, api *admin.Client) error { return api.DeleteTopic(w.ctx, "t") },
		"trim": func(w *world, api *admin.Client) error {
			_, err := api.Trim(w.ctx, "t", 0, admin.Trim{To: new(admin.Position(1)), Confirm: true})
			return err
		},
		"purge": func(w *world, api *admin.Client) error {
			plan := checked(api.Purge(w.ctx, "t", admin.Purge{DryRun: true}))(w)
			histories := []admin.History{plan.Partitions[0].History}
			_, err := api.Purge(w.ctx, "t", admin.Purge{Confirm: true, Partitions: histories})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			withSlowSnapshots(t, func(w *world, slow *slowSnapshots, a, _, _ *machine) {
				w.produce(w.createOn("t", nil, a), "v")
				slow.seconds.Store(130)
				w.must(request(w, a.adminWithin(5*time.Minute)))
			})
		})
	}
}

func TestTopicChangeOvertakesOrOutlastsASlowSnapshot(t *testing.T) {
	withSlowSnapshots(t, func(w *world, slow *slowSnapshots, a, b, _ *machine) {
		w.createOn("t", nil, a)
		w.createOn("deleted", nil, a)
		slow.seconds.Store(70)
		deleted := make(chan error, 1)
		go func() { deleted <- a.adminWithin(time.Hour).DeleteTopic(w.ctx, "deleted") }()
		w.await("the snapshot", func() bool { return slow.writing.Load() > 0 })
		change := func(size string) {
			w.must(b.adminWithin(time.Hour).AlterConfigs(w.ctx, "t", map[string]*string{"max.message.bytes": &size}))
		}
		change("500000")
		w.equal(slow.written.Load(), 0)
		slow.alone.Store(true)
		change("600000")
		w.equal(slow.written.Load(), 1)
		slow.seconds.Store(0)
		w.must(<-deleted)
	})
}

// A node that has another URL for the bucket waits for a snapshot, which shows that it is the same one.
func TestJoinOutlastsASlowSnapshot(t *testing.T) {
	withSlowSnapshots(t, func(w *world, slow *slowSnapshots, a, _, c *machine) {
		w.createOn("t", nil, a)
		w.stopNodes(c)
		w.intercept = func(_ *machine, d *gateway.Deps) {
			d.Bucket = slowBucket{bucketClient{&bucketAt{w.bucket, "alias:", false}, d.Bucket.(bucketClient).p}, slow}
		}
		slow.seconds.Store(70)
		w.startNodes(c)
		w.require(slow.written.Load() > 0, "the node has not waited")
		w.require(!strings.Contains(c.logged(), "have not confirmed"), "the first start has failed")
	})
}

// The first snapshot outlasts the time after which the controller gives up a restore without a topic. The second one is
// due when it ends, so the topic is created during that one.
func TestRestoreOutlastsASlowSnapshot(t *testing.T) {
	withSlowSnapshots(t, func(w *world, slow *slowSnapshots, a, _, _ *machine) {
		w.produce(w.createOn("t", nil, a), "v")
		w.must(a.admin().DeleteTopic(w.ctx, "t"))
		w.awaitDeletions()
		slow.seconds.Store(620)
		checked(a.adminWithin(11*time.Minute).RestoreTopic(w.ctx, admin.NewRestore{Topic: "t"}))(w)
		w.equal(w.restored()[0], "v")
		w.require(slow.written.Load() == 1 && slow.writing.Load() == 1, "the second snapshot is not in progress")
	})
}

// The second change of settings is not in the topic's document, so the expiry needs a snapshot.
func TestExpiryOutlastsASlowSnapshot(t *testing.T) {
	withSlowSnapshots(t, func(w *world, slow *slowSnapshots, a, _, _ *machine) {
		p := w.createOn("t", nil, a)
		w.produce(p, "v")
		w.uploadAll(p, 1)
		w.must(a.configure(p, settings{"retention.ms": "30000"}))
		w.must(a.configure(p, settings{"max.message.bytes": "500000"}))
		slow.seconds.Store(130)
		w.sleep(30 * time.Second)
		w.must(a.adminWithin(3*time.Minute).Retain(w.ctx, "t", 0, true))
		w.equal(w.awaitLeader(p).View().LogStart, 1)
	})
}

func TestElectionTakesEffectWhileAChangeOfSettingsAwaitsASnapshot(t *testing.T) {
	withSlowSnapshots(t, func(w *world, slow *slowSnapshots, a, b, c *machine) {
		w.createOn("t", nil, a)
		p := w.createOn("other", settings{"min.insync.replicas": "1"}, c, b)
		slow.seconds.Store(3600)
		changed := make(chan error, 1)
		shorter := map[string]*string{"retention.ms": new("60000")}
		go func() { changed <- b.adminWithin(time.Hour).AlterConfigs(w.ctx, "t", shorter) }()
		w.await("the snapshot", func() bool { return slow.writing.Load() > 0 })
		w.crashNodes(c)
		w.await("the election", func() bool { return p.row().Leader == b.nodeID() })
		w.awaitLeader(p)
		w.equal(len(changed), 0)
		slow.seconds.Store(0)
		w.must(<-changed)
		w.startNodes(c)
	})
}
