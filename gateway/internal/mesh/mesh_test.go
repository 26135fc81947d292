package mesh

import (
	"context"
	"fmt"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway/internal/stall"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
)

func TestScatter(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const self, other, older, silent, offline = 1, 2, 3, 4, 5
		meshes := map[tiers.NodeID]*Mesh{}
		dial := func(_ context.Context, id tiers.NodeID) (net.Conn, error) {
			near, far := net.Pipe()
			if id == silent {
				go func() { _, _ = io.Copy(io.Discard, far) }()
			} else {
				go meshes[id].Serve(t.Context(), far)
			}
			return near, nil
		}
		var method Method[int, string]
		for _, id := range []tiers.NodeID{older, other, self} {
			meshes[id] = New(Options{Self: id, Dial: dial, Online: func(id tiers.NodeID) bool { return id != offline }, Timeout: time.Second, Log: hclog.NewNullLogger()})
			if id == older {
				continue
			}
			method = Register(meshes[id], "m", func(_ context.Context, n int) (string, error) {
				time.Sleep(time.Minute) // a slow method is not a silent connection
				if n%10 == 9 {
					return "part", tiers.E(tiers.Conflict, "op", "", "no")
				}
				return fmt.Sprint(n, "@", id), nil
			})
		}
		outs, errs := method.Scatter(t.Context(), []int{20, 10, 29, 21, 30, 40, 50}, func(n int) tiers.NodeID { return tiers.NodeID(n / 10) })
		if got := fmt.Sprint(outs[:4], errs[:4]); got != "[20@2 10@1 part 21@2] [<nil> <nil> op: conflict: no <nil>]" {
			t.Error(got)
		}
		for i, want := range map[int]tiers.Kind{2: tiers.Conflict, 4: tiers.UnsupportedVersion, 5: tiers.TimedOut, 6: tiers.NotLeader} {
			if tiers.KindOf(errs[i]) != want {
				t.Errorf("argument %d: got %v, want %v", i, errs[i], want)
			}
		}
		meshes[self].Close()
		synctest.Wait()
	})
}

// slowConn receives 10 kB per second.
type slowConn struct{ net.Conn }

func (c slowConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), 1000)])
	time.Sleep(time.Duration(n) * time.Second / 10_000)
	return n, err
}

func TestResponseThatKeepsArrivingIsNoStall(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		o := Options{Online: func(tiers.NodeID) bool { return true }, Timeout: time.Minute, Log: hclog.NewNullLogger()}
		server := New(o)
		o.Self, o.Dial = 1, func(context.Context, tiers.NodeID) (net.Conn, error) {
			near, far := net.Pipe()
			go server.Serve(t.Context(), far)
			return slowConn{near}, nil
		}
		caller := New(o)
		zeros := func(_ context.Context, n int) ([]byte, error) { return make([]byte, n), nil }
		Register(server, "m", zeros)
		ctx, cancel := stall.After(t.Context(), 5*time.Second)
		defer cancel()
		if got, err := Register(caller, "m", zeros).Call(ctx, 0, 200_000); err != nil || len(got) != 200_000 {
			t.Errorf("got %d bytes, %v", len(got), err)
		}
		caller.Close()
		time.Sleep(time.Minute) // the reader of the connection ends
	})
}
