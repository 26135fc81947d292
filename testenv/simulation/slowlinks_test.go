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

// slowSnapshots takes a minute for each snapshot while slow is set, and reports its progress as a driver does.
type slowSnapshots struct {
	remote.Bucket
	slow *atomic.Bool
}

func (b slowSnapshots) Put(
	ctx context.Context, key string, body remote.Body, o remote.PutOptions,
) (remote.Object, error) {
	for range 60 {
		if b.slow.Load() && strings.HasPrefix(key, "cluster/snapshot/") && sleep(ctx, time.Second) {
			remote.ReportProgress(ctx)
		}
	}
	return b.Bucket.Put(ctx, key, body, o)
}

// Each attempt at a deletion needs a snapshot that begins after it.
func TestRequestOutlastsASlowSnapshot(t *testing.T) {
	var slow atomic.Bool
	directedAfter(t, func(w *world) {
		w.tune = defaults
		w.intercept = func(_ *machine, d *gateway.Deps) { d.Bucket = slowSnapshots{d.Bucket, &slow} }
	}, func(w *world, a, _, _ *machine) {
		w.produce(w.createOn("t", nil, a), "v")
		slow.Store(true)
		defer slow.Store(false)
		w.must(a.adminWithin(patience).DeleteTopic(w.ctx, "t"))
	})
}
