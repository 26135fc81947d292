package simulation

// Followers on days without a failure.

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
)

// slowConn receives 20 kB per second.
type slowConn struct{ net.Conn }

func (c slowConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), 2000)])
	time.Sleep(time.Duration(n) * time.Second / 20_000)
	return n, err
}

// The follower's first response takes 25 s.
func TestFollowerCatchesUpOverASlowLink(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := w.createOn("t", settings{"min.insync.replicas": "1", "remote.storage.enable": "false"}, a, b)
		w.stopNodes(b)
		w.awaitInSync(p, a)
		w.produce(p, strings.Repeat("x", 500_000))
		w.intercept = func(_ *machine, d *gateway.Deps) {
			dial := d.Dial
			d.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				conn, err := dial(ctx, address)
				if err != nil {
					return nil, err
				}
				return slowConn{conn}, nil
			}
		}
		w.startNodes(b)
		w.awaitInSync(p, a, b)
	})
}

func TestExpiredRecordsLeaveEveryDisk(t *testing.T) {
	for name, configs := range map[string]settings{
		"untiered": {"remote.storage.enable": "false"}, "tiered": {}, "object-first": {"diskless.enable": "true"},
	} {
		t.Run(name, func(t *testing.T) {
			directed(t, func(w *world, a, b, c *machine) {
				configs["file.delete.delay.ms"] = "0"
				p := w.createOn("t", configs, a, b, c)
				w.produce(p, anaRecord)
				stored := func() any { return fmt.Sprint(a.stores(anaRecord), b.stores(anaRecord), c.stores(anaRecord)) }
				w.awaitEqual("the copies", stored, "true true true")
				w.must(a.configure(p, settings{"retention.ms": "1000"}))
				w.sleep(2 * time.Second)
				w.must(w.awaitLeader(p).Retain(w.ctx))
				w.sleep(2 * a.config().RetentionCheck)
				w.equal(stored(), "false false false")
			})
		})
	}
}

func TestFollowersDoNotWarnOfTopicsThatComeAndGo(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		for i := range 6 {
			name := fmt.Sprint("t", i)
			w.produce(w.createOn(name, settings{"strandline.undo.ms": "0"}, a, b, c), "v")
			w.must(b.admin().DeleteTopic(w.ctx, name))
		}
		w.sleep(lease)
		w.equal(w.log.tail(3, "failed to replicate"), "")
	})
}
